package storage

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var byKey = keyindex.Spec{Keys: true}

func indexAll(t *testing.T, v *View, spec keyindex.Spec) {
	t.Helper()
	var b keyindex.Builder
	for range 1000 {
		if worked, _, err := v.IndexKeys(&b, spec); !worked && err == nil {
			return
		}
	}
	t.Fatal("indexing does not end")
}

// wantNoMiss fails if an index rules out a record of the log.
func wantNoMiss(t *testing.T, v *View) {
	t.Helper()
	var d wire.Decoder
	defer d.Release()
	for b := range wire.Batches(mustContents(t, v)) {
		noError(t, b.Records(&d, func(r *wire.Record) error {
			c := v.KeyCandidates(&wire.Filter{Key: r.Key}, r.Offset)
			if s := c.Next(r.Offset); r.Offset < c.End && (s == nil || s.From > r.Offset) {
				return fmt.Errorf("the index hides key %s at offset %d", r.Key, r.Offset)
			}
			return nil
		}))
	}
}

func keyFileNames(t *testing.T, m *vfs.MemFS) []string {
	return slices.DeleteFunc(names(t, m, logDir), func(name string) bool { return !strings.HasSuffix(name, keysSuffix) })
}

// All batches have one size, so those that replace others take the very same places.
func TestKeyIndexThroughTruncationsAndCrashes(t *testing.T) {
	testenv.Medium(t)
	for seed := range testenv.Cases(uint64(100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runKeyIndex(t, seed) })
	}
}

func runKeyIndex(t *testing.T, seed uint64) {
	rnd, m, o := rand.New(rand.NewPCG(seed, 0)), vfs.NewMemFS(seed), Options{SegmentBytes: 4096}
	l, key := newTestLog(t, m, o), 10000
	var b keyindex.Builder
	for range 60 {
		old := l.View()
		switch rnd.IntN(8) {
		case 0:
			noError(t, l.Truncate(max(old.End()-below(rnd, 30), 0)))
		case 1:
			m = m.Crash(vfs.CrashAny)
			l = reopen(t, m, o, nil)
			old = l.View()
		case 2:
			mustFlush(t, l)
		case 3:
			if files := keyFileNames(t, m); len(files) > 0 {
				name := logDir + "/" + files[rnd.IntN(len(files))]
				if m.FlipBit(name, rnd.Int64N(300), 0) != nil {
					noError(t, m.Remove(name))
				}
			}
		}
		for range rnd.IntN(12) {
			key++
			appendKeyed(t, l, fmt.Sprint(key, "=value"))
		}
		for range rnd.IntN(3) {
			[]*View{old, l.View()}[rnd.IntN(2)].IndexKeys(&b, byKey)
		}
		if rnd.IntN(3) == 0 {
			wantNoMiss(t, l.View())
		}
	}
	wantNoMiss(t, l.View())
	indexAll(t, l.View(), byKey)
	wantNoMiss(t, l.View())
	if _, left := l.View().KeyIndexBytes(byKey); left >= 512 {
		t.Fatalf("%d bytes are not indexed, want only a short tail", left)
	}
}

func TestKeyIndexIsMergedAndKept(t *testing.T) {
	m, o := vfs.NewMemFS(1), Options{SegmentBytes: 64 << 10}
	l := newTestLog(t, m, o)
	for i := 0; i < 3000; i += 500 {
		appendKeys(t, l, i, i+500, "value")
		indexAll(t, l.View(), byKey)
	}
	noError(t, l.Roll())
	indexAll(t, l.View(), byKey)
	l = reopenClean(t, m, o, closeLog(t, l))
	if worked, _, err := l.View().IndexKeys(new(keyindex.Builder), byKey); worked || err != nil {
		t.Fatalf("after a restart: worked %t, %v; want nothing to do", worked, err)
	}
	m.ResetCounts()
	c := l.View().KeyCandidates(&wire.Filter{Key: []byte("7")}, 0)
	if reads := m.Count(vfs.OpRead); reads != 3 || c.End != 3000 {
		t.Fatalf("%d reads up to offset %d, want those of one chunk up to 3000", reads, c.End)
	}
}

// The owner removes a segment just before the indexer creates its file.
func TestKeyIndexDoesNotOutliveItsSegment(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	appendKeyed(t, l, "secret=1")
	noError(t, l.Roll())
	old := l.View()
	noError(t, l.Trim(1))
	mustPoint(t, l)
	old.KeyCandidates(&wire.Filter{}, 0)
	removed := 0
	m.BeforeOp(func(op vfs.Op) error {
		if op.Name == segmentName(logDir, 0, keysSuffix) {
			m.BeforeOp(nil)
			removed, _ = l.Reclaim()
		}
		return nil
	})
	indexAll(t, old, byKey)
	if files := keyFileNames(t, m); removed != 1 || len(files) > 0 {
		t.Fatalf("%d segments removed, and %v remain", removed, files)
	}
}

func TestKeyIndexDoesNotOutliveAShortenedSegment(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	appendKeyed(t, l, "secret=1")
	appendKeyed(t, l, "secret=2")
	noError(t, l.Roll())
	old := l.View()
	old.KeyCandidates(&wire.Filter{}, 0)
	m.BeforeOp(func(op vfs.Op) error {
		if op.Name == segmentName(logDir, 0, keysSuffix) {
			m.BeforeOp(nil)
			noError(t, l.Truncate(1))
			noError(t, l.Reset(10))
		}
		return nil
	})
	indexAll(t, old, byKey)
	if files := keyFileNames(t, m); len(files) > 0 {
		t.Fatalf("%v remain", files)
	}
}

func TestKeyIndexSurvivesAFullDisk(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{SegmentBytes: 64 << 10})
	appendKeys(t, l, 0, 1000, "value")
	indexAll(t, l.View(), byKey)
	before, _ := l.View().KeyIndexBytes(byKey)
	appendKeys(t, l, 1000, 2000, "value")
	m.Fail(vfs.OpWrite, 1, syscall.ENOSPC)
	if _, _, err := l.View().IndexKeys(new(keyindex.Builder), byKey); !Shortage(err) {
		t.Fatalf("got %v, want a full disk", err)
	}
	wantNoMiss(t, l.View())
	if after, _ := l.View().KeyIndexBytes(byKey); after != before {
		t.Fatalf("the index has %d bytes, want the earlier %d", after, before)
	}
}

// A trimmed segment is in no view while it waits for its removal.
func TestKeyIndexOfATrimmedSegmentIsDropped(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	appendKeyed(t, l, "secret=1")
	noError(t, l.Roll())
	indexAll(t, l.View(), byKey)
	mustFlush(t, l)
	noError(t, l.Trim(1))
	indexAll(t, l.View(), keyindex.Spec{})
	mustPoint(t, l)
	removed, err := l.Reclaim()
	noError(t, err)
	if files := keyFileNames(t, m); removed != 1 || len(files) > 0 {
		t.Fatalf("%d segments removed, and %v remain", removed, files)
	}
}
