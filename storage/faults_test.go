package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A flush starts after another caller has taken the kernel's only report of lost
// pages, but before that caller has returned.
func TestWriteErrorReportedOnce(t *testing.T) {
	if got := falseFlushes(t); got != nil {
		t.Errorf("a flush vouched for lost pages beside a failing %v", got)
	}
}

func falseFlushes(t *testing.T) (beside []string) {
	for name, first := range map[string]func(*Log){
		"flush":      func(l *Log) { l.Flush() },
		"checkpoint": func(l *Log) { l.Checkpoint(at(1)).Run() },
		"write-back": func(l *Log) { l.WriteBack(); l.WriteBack() },
	} {
		synctest.Test(t, func(t *testing.T) {
			m := vfs.NewMemFS(1)
			l := newTestLog(t, m, Options{})
			mustAppend(t, l, 1, maker{value: 20_000}.batch(t))
			resume, flushed := make(chan struct{}), make(chan error, 1)
			m.BeforeOp(func(op vfs.Op) error {
				if op.Kind != vfs.OpSync && !op.Wait {
					return nil
				}
				m.BeforeOp(nil)
				return syscall.EIO
			})
			m.AfterOp(func(op vfs.Op) {
				if errors.Is(op.Err, syscall.EIO) {
					<-resume
				}
			})
			go first(l)
			synctest.Wait()
			go func() {
				_, err := l.Flush()
				flushed <- err
			}()
			synctest.Wait()
			close(resume)
			if err := <-flushed; !errors.Is(err, ErrSync) || l.Flushed() != 0 {
				beside = append(beside, name)
			}
		})
	}
	return beside
}

func oneFileOptions() DirOptions {
	return DirOptions{Format: true, Reserve: -1, Files: 1, NewID: func() wire.UUID { return wire.UUID{1} }}
}

// Descriptors or inodes run out at each call that needs one, until the step fails.
// The step must then succeed when repeated.
func TestShortageAtEveryOpen(t *testing.T) {
	for _, errno := range []error{syscall.EMFILE, syscall.ENOSPC} {
		for nth := 0; shortageAt(t, errno, nth); nth++ {
		}
	}
}

func shortageAt(t *testing.T, errno error, nth int) (reached bool) {
	m := vfs.NewMemFS(1)
	d, err := OpenDir(m, "data", oneFileOptions())
	noError(t, err)
	calls := 0
	m.BeforeOp(func(op vfs.Op) error {
		needs := op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir
		if errno == syscall.ENOSPC {
			_, exists := m.Inspect(op.Name)
			needs = op.Kind == vfs.OpMkdir || op.Kind == vfs.OpOpen && !exists
		}
		if needs {
			if calls++; calls > nth {
				return errno
			}
		}
		return nil
	})
	step := func(name string, do func() error) {
		err := do()
		if Shortage(err) {
			m.BeforeOp(nil)
			err = do()
		}
		if err = errors.Join(err, d.Failed()); err != nil {
			t.Fatalf("%v from call %d on: %s: %v", errno, nth, name, err)
		}
	}
	var l *Log
	var p Point
	o := Options{SegmentBytes: 4096}
	step("raise level", func() error { return d.RaiseLevel(MaxLevel) })
	step("create", func() (err error) { l, err = d.Create("orders", orders3, o, at(1)); return err })
	for i := range int32(3) {
		step("append", func() error {
			b := func(seq int32) wire.Batch { return maker{value: 1500, producer: 7, seq: seq}.batch(t) }
			_, err := l.Append([]wire.Batch{b(3 * i), b(3*i + 1), b(3*i + 2)}, 0, at(1))
			return err
		})
		step("flush", func() error { _, err := l.Flush(); return err })
		step("checkpoint", func() (err error) { p, err = l.Checkpoint(at(1)).Run(); return err })
		step("save", func() error { return d.SavePoints([]Point{p}) })
		l.Checkpointed(p)
		step("read", func() error { _, err := contents(l.View(), 0, l.View().End(), 1); return err })
	}
	step("scrub mark", func() error { return d.SaveScrubMark(ScrubMark{}) })
	l.release()
	step("open", func() (err error) { l, err = d.Open("orders", orders3, o, at(1)); return err })
	if l.View().End() != 9 || len(l.View().Damage()) > 0 || l.Producers().Len() != 1 {
		t.Fatalf("%v from call %d on: %v", errno, nth, l.Recovery())
	}
	step("delete", func() error {
		if err := d.Delete(orders3); !notExist(err) { // the first attempt may have moved it
			return err
		}
		return nil
	})
	step("purge", func() error { _, err := d.Purge(); return err })
	return calls > nth
}

func TestRecoveryReleasesPreallocation(t *testing.T) {
	m, o := vfs.NewMemFS(1), Options{SegmentBytes: 1 << 20}
	l := newTestLog(t, m, o)
	for range 6 {
		mustAppend(t, l, 1, maker{value: 60_000}.batch(t))
	}
	p := mustPoint(t, l)
	unused := func(m *vfs.MemFS) int64 {
		total, free, _ := m.Space(logDir)
		return total - free - l.View().Bytes()
	}
	for _, after := range []*vfs.MemFS{m.Clone(), m.Crash(vfs.CrashNone)} {
		before := unused(after)
		reopen(t, after, o, &p)
		if got := unused(after); before < 500_000 || got > 32<<10 {
			t.Errorf("%d unused bytes before recovery, %d after", before, got)
		}
	}
}

// malformed returns a batch with valid CRCs whose key length is -2.
func malformed(t *testing.T) wire.Batch {
	b := maker{}.batch(t)
	b[wire.HeaderSize+4] = 3
	binary.LittleEndian.PutUint32(b[12:], crcOf(b[wire.HeaderSize:]))
	return b
}

func TestStoredMalformedBatch(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	understated := maker{times: []int64{2000, 3000}}.batch(t)
	binary.LittleEndian.PutUint64(understated[40:], 2000)
	mustAppend(t, l, 1, maker{times: []int64{5}}.batch(t), malformed(t), understated)

	var bad *CorruptRange
	if _, _, err := l.View().FindTime(EventTime, 1000, 4, nil); !errors.As(err, &bad) || *bad != (CorruptRange{1, 2}) {
		t.Errorf("look-up: %v", err)
	}
	mustContents(t, l.View()) // followers can still copy it

	var out bytes.Buffer
	n, err := VerifyPath(&out, m, logDir)
	if n != 2 || err != nil || !strings.Contains(out.String(), "offsets 1 to 1") || !strings.Contains(out.String(), "offsets 2 to 3") {
		t.Errorf("%d problems, %v:\n%s", n, err, &out)
	}
}

func TestUnreadableSegment(t *testing.T) {
	m, o := vfs.NewMemFS(1), Options{SegmentBytes: 4096}
	l := newTestLog(t, m, o)
	mustAppend(t, l, 1, maker{value: 3000}.batch(t), maker{value: 3000}.batch(t))
	v := reopenClean(t, m, o, closeLog(t, l)).View()
	m.Fail("open:"+logName(0), 0, syscall.EACCES)
	_, err := v.Find(0, 2, 1)
	for _, err := range []error{err, v.Unreadable(), v.RetryUnreadable()} {
		if !errors.Is(err, syscall.EACCES) || wire.CodeOf(err) != wire.CodeStorageError {
			t.Fatalf("without permission: %v", err)
		}
	}
	m.Heal()
	noError(t, v.RetryUnreadable())
	mustContents(t, v)
}

func TestScrubDropsLargePages(t *testing.T) {
	m := vfs.NewMemFS(1)
	f, err := m.Open("f", vfs.Create)
	noError(t, err)
	dropRead(f, []pagecache.Span{{To: 1 << 20}}, 70_000, 64<<10)
	if got := m.CountBytes(vfs.OpDropCache); got != 128<<10 {
		t.Errorf("dropped %d bytes, want two pages of 64 KiB", got)
	}
}

func TestInternalTopics(t *testing.T) {
	m := vfs.NewMemFS(1)
	d, err := OpenDir(m, "data", oneFileOptions())
	noError(t, err)
	if _, err := d.Create("@groups", orders3, Options{}, at(1)); wire.CodeOf(err) != wire.CodeInvalidName {
		t.Fatalf("an internal name with a user's id: %v", err)
	}
	_, err = d.Create("@groups", wire.PartitionID{Topic: 2}, Options{}, at(1))
	noError(t, errors.Join(err, d.RaiseLevel(1)))
	d, err = OpenDir(m.Crash(vfs.CrashNone), "data", oneFileOptions())
	noError(t, err)
	if got := fmt.Sprint(d.Level(), d.Partitions()); got != "6 [{@groups 2-0 data/internal/@groups/partition-0000 <nil>}]" {
		t.Fatal(got)
	}
}

func TestOldDirectoryOpensAndIsRaised(t *testing.T) {
	for level := 1; level < feature.MinLevel; level++ {
		m := vfs.NewMemFS(1)
		d, err := OpenDir(m, "data", oneFileOptions())
		noError(t, err)
		noError(t, d.writeIdentity(level))
		m = m.Crash(vfs.CrashNone)
		if d, err = OpenDir(m, "data", oneFileOptions()); err != nil || d.Level() != level {
			t.Fatalf("open at level %d: %v", level, err)
		}
		noError(t, d.RaiseLevel(feature.MinLevel))
		_, err = readState(statefile.IdentityFile.WithVersion(uint16(level)), m.Crash(vfs.CrashNone), "data/identity")
		if !errors.Is(err, ErrNewer) {
			t.Fatalf("a binary of level %d reads the raised directory: %v", level, err)
		}
	}
}
