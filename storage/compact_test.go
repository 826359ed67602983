package storage

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// keyedBatch builds records from "key=value", "key" (a tombstone) and "=value" (no key).
func keyedBatch(t testing.TB, o wire.BuilderOptions, records ...string) wire.Batch {
	o.Topic, o.Partition = orders3.Topic, orders3.Partition
	b := wire.NewBuilder(o)
	for i, r := range records {
		key, value, _ := bytes.Cut([]byte(r), []byte("="))
		if len(key) == 0 {
			key = nil
		}
		_, err := b.Add(int64(1000+i), key, value, nil)
		noError(t, err)
	}
	buf, err := b.Build()
	noError(t, err)
	defer buf.Release()
	return bytes.Clone(buf.B)
}

func appendKeyed(t testing.TB, l *Log, records ...string) {
	mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{}, records...))
}

// committedRecords returns what a read_committed consumer sees, as "offset:record".
func committedRecords(t testing.TB, v *View) (all []string) {
	var d wire.Decoder
	defer d.Release()
	for b := range wire.Batches(mustContents(t, v)) {
		if b.Control() || slices.ContainsFunc(v.Aborted(nil, 0, v.End()), func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
			continue
		}
		if b.Validate(&d) != nil {
			all = append(all, fmt.Sprint(b.BaseOffset(), ":malformed"))
			continue
		}
		noError(t, b.Records(&d, func(r *wire.Record) error {
			all = append(all, strings.TrimSuffix(fmt.Sprintf("%d:%s=%s", r.Offset, r.Key, r.Value), "="))
			return nil
		}))
	}
	return all
}

func wantRecords(t *testing.T, l *Log, want string) {
	t.Helper()
	if got := strings.Join(committedRecords(t, l.View()), " "); got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func runPass(c *Compaction, now int64) error {
	defer c.Close()
	for {
		ready, err := c.Step(1000)
		done := false
		if ready && err == nil {
			done, err = c.Apply(at(now))
		}
		if done || err != nil {
			return err
		}
	}
}

// compactAll rolls and runs passes until none is due.
func compactAll(t *testing.T, l *Log, o CompactOptions, now int64) {
	t.Helper()
	noError(t, l.Roll())
	mustPoint(t, l)
	o.Stable = l.Stable(l.View().End())
	passes := 0
	for c := l.PlanCompaction(o, at(now)); c != nil; c = l.PlanCompaction(o, at(now)) {
		noError(t, runPass(c, now))
		if passes++; passes > 1000 {
			t.Fatal("compaction does not end")
		}
	}
}

func TestCompactTombstones(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	appendKeyed(t, l, "a=1", "b=1", "=x", "c=1")
	mustAppend(t, l, 1, malformed(t))
	appendKeyed(t, l, "a=2", "=y", "c", "b")
	o := CompactOptions{TombstoneRetention: time.Second, CleanedByAll: 8}
	compactAll(t, l, o, 5000)
	l = reopen(t, m.Crash(vfs.CrashNone), l.o, &l.point)
	compactAll(t, l, o, 5999)
	wantRecords(t, l, "2:=x 4:malformed 5:a=2 6:=y 7:c 8:b")
	compactAll(t, l, o, 6000)
	wantRecords(t, l, "2:=x 4:malformed 5:a=2 6:=y 8:b") // a replica has not compacted offset 8
	o.CleanedByAll = 9
	compactAll(t, l, o, 6000)
	wantRecords(t, l, "2:=x 4:malformed 5:a=2 6:=y")
	if offset, time, err := l.View().FindGreatest(9, nil); offset != 2 || time != 1002 || err != nil {
		t.Fatalf("greatest time: %d at offset %d, %v", time, offset, err)
	}
	if r, err := l.View().Find(8, 9, 1); err != nil || r.Next != 9 {
		t.Fatalf("a read in a removed tail continues at %d, %v", r.Next, err)
	}
}

func TestCompactionDue(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{})
	appendKeyed(t, l, "a="+strings.Repeat("x", 1000))
	compactAll(t, l, CompactOptions{}, 1)
	appendKeyed(t, l, "a=2")
	noError(t, l.Roll())
	f := func(o CompactOptions, want bool) {
		t.Helper()
		if got := l.PlanCompaction(o, at(2000)) != nil; got != want {
			t.Errorf("%+v: due = %v", o, got)
		}
	}
	f(CompactOptions{Stable: 2}, false) // not below the recovery point yet
	mustPoint(t, l)
	f(CompactOptions{Stable: 2}, true)
	f(CompactOptions{Stable: 1}, false)
	f(CompactOptions{Stable: 2, MinLag: time.Minute}, false)
	f(CompactOptions{Stable: 2, DirtyRatio: 0.5, MaxLag: time.Minute}, false)
	f(CompactOptions{Stable: 2, DirtyRatio: 0.5, MaxLag: time.Second}, true)
}

func TestCompactTransactions(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{})
	write := func(epoch int16, record string) {
		mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{Producer: 7, ProducerEpoch: epoch, Transactional: true}, record))
	}
	end := func(epoch int16, commit bool) {
		mustAppend(t, l, 1, wire.Marker{Producer: 7, Epoch: epoch + 1, Commit: commit, Number: int64(epoch) + 1}.Batch(orders3, 1))
	}
	wantMarkers := func(want int) {
		t.Helper()
		for b := range wire.Batches(mustContents(t, l.View())) {
			if b.Control() {
				want--
			}
		}
		if want != 0 {
			t.Fatalf("%d markers too few", want)
		}
	}
	for i := range int16(20) {
		write(i, fmt.Sprint("a=", i))
		end(i, i%2 == 0)
	}
	write(20, "a=open")
	appendKeyed(t, l, "b=1", "b=2")
	compactAll(t, l, CompactOptions{}, 1)
	wantRecords(t, l, "36:a=18 40:a=open 41:b=1 42:b=2")
	wantMarkers(20)
	end(20, false)
	compactAll(t, l, CompactOptions{CleanedByAll: math.MaxInt64}, 1)
	wantRecords(t, l, "36:a=18 42:b=2")
	wantMarkers(1) // it fences the producer's older epochs
	if open := copyOfLog(t, l).View().OpenTxns(); len(open) > 0 {
		t.Fatalf("a new replica sees open transactions: %v", open)
	}
}

func copyOfLog(t *testing.T, l *Log) *Log {
	replica := newTestLog(t, vfs.NewMemFS(2), Options{})
	for b := range wire.Batches(mustContents(t, l.View())) {
		_, err := replica.AppendStamped([]wire.Batch{b})
		noError(t, err)
	}
	return replica
}

func TestCompactKeepsSequences(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{})
	batch := func(i int32) wire.Batch {
		return keyedBatch(t, wire.BuilderOptions{Producer: 7, ProducerEpoch: 3, BaseSequence: 2 * i}, "a=1", "b=1")
	}
	for i := range int32(9) {
		mustAppend(t, l, 1, batch(i))
	}
	for range 2 {
		appendKeyed(t, l, "a=2")
		compactAll(t, l, CompactOptions{}, 1)
	}
	p := copyOfLog(t, l).Producers()
	for i := int32(4); i <= 9; i++ {
		dup, isDup, err := p.Stage(batch(i), 20, at(1))
		if err != nil || isDup != (i < 9) || isDup && dup.First != wire.Offset(2*i) {
			t.Fatalf("batch %d on a new replica: %+v, %v, %v", i, dup, isDup, err)
		}
	}
}

func TestCompactStopsAtDamage(t *testing.T) {
	m := vfs.NewMemFS(1)
	l, _ := swapLog(t, m)
	noError(t, m.FlipBit(logName(2), 500, 1))
	var bad *CorruptRange
	if err := runPass(l.PlanCompaction(CompactOptions{Stable: 5}, at(1)), 1); !errors.As(err, &bad) || *bad != (CorruptRange{2, 3}) || l.cleaned.end() != 0 {
		t.Fatalf("cleaned to %d, %v", l.cleaned.end(), err)
	}
}

// Random records, codecs and leader epochs, a key map too small for one pass, and
// power cuts in the middle of passes.
func TestCompactRandom(t *testing.T) {
	for seed := range uint64(6) {
		rnd, m := rand.New(rand.NewPCG(seed, 1)), vfs.NewMemFS(seed)
		l := newTestLog(t, m, Options{SegmentBytes: 4096})
		o := CompactOptions{MapBytes: 400, Stable: math.MaxInt64, CleanedByAll: math.MaxInt64}
		latest := func() map[string]string {
			state := map[string]string{}
			for _, r := range committedRecords(t, l.View()) {
				key, _, set := strings.Cut(r[strings.Index(r, ":"):], "=")
				if state[key] = r; !set {
					delete(state, key)
				}
			}
			return state
		}
		var want map[string]string
		for epoch := range wire.Epoch(8) {
			l.NoteEpoch(epoch)
			for range 20 {
				records := make([]string, 1+rnd.IntN(6))
				for i := range records {
					records[i] = strings.TrimSuffix(fmt.Sprint(rnd.IntN(40), "=", strings.Repeat("v", 30*rnd.IntN(4))), "=")
				}
				mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{Codec: wire.Codec(2 * rnd.IntN(2))}, records...))
			}
			want = latest()
			p := mustPoint(t, l)
			m.StopAfter(1 + rnd.IntN(200))
			for c := l.PlanCompaction(o, at(1)); c != nil && runPass(c, 1) == nil; {
				c = l.PlanCompaction(o, at(1))
			}
			m = m.Crash(vfs.CrashAny)
			if l = reopen(t, m, l.o, &p); !maps.Equal(latest(), want) {
				t.Fatalf("seed %d, epoch %d: the latest values changed", seed, epoch)
			}
		}
		compactAll(t, l, o, 1)
		if n := len(committedRecords(t, l.View())); n != len(want) || !maps.Equal(latest(), want) || l.Stats().Segments > 5 {
			t.Fatalf("seed %d: %d records for %d keys in %d segments", seed, n, len(want), l.Stats().Segments)
		}
		if got := copyOfLog(t, l).epochs.list; !slices.Equal(got, l.epochs.list) {
			t.Fatalf("seed %d: a new replica has epochs %v, not %v", seed, got, l.epochs.list)
		}
		var out bytes.Buffer
		if n, err := VerifyPath(&out, m, logDir); n > 0 || err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, &out)
		}
	}
}

func TestCompactedPast(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{})
	appendKeyed(t, l, "a=1")
	appendKeyed(t, l, "a=2")
	noError(t, l.Roll())
	mustPoint(t, l)
	f := func(when string, to wire.Offset, want bool) {
		t.Helper()
		if got := l.View().CompactedPast(to); got != want {
			t.Errorf("%s, offset %d: got %t", when, to, got)
		}
	}
	c := l.PlanCompaction(CompactOptions{Stable: 2}, at(2000))
	f("during a pass", 1, true)
	c.Close()
	f("after a pass that changed nothing", 1, false)

	c = l.PlanCompaction(CompactOptions{Stable: 2}, at(2000))
	_, err := c.Step(1 << 20)
	noError(t, err)
	_, err = c.Apply(at(2000))
	noError(t, err)
	c.Close()
	f("after an unfinished pass", 1, true)
	l = reopen(t, m.Crash(vfs.CrashNone), l.o, &l.point)
	f("after a crash", 1, true)
	f("after a crash", 2, false)

	noError(t, l.PrepareCopy(mustContents(t, l.View()), 1))
	f("while compacted batches are copied", 2, true)
	noError(t, l.SettleCopies())
	f("after the copy", 2, false)
}
