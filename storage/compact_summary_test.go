package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var incremental = CompactOptions{Incremental: true, Stable: math.MaxInt64, CleanedByAll: math.MaxInt64, TombstoneRetention: time.Second}

// incrementalPass rolls, runs one pass and returns the bytes that it read.
func incrementalPass(t *testing.T, l *Log, now int64) int64 {
	t.Helper()
	noError(t, l.Roll())
	mustPoint(t, l)
	c := l.PlanCompaction(incremental, at(now))
	if c == nil {
		t.Fatal("no pass is due")
	}
	noError(t, runPass(c, now))
	return c.Stats().ReadBytes
}

func TestIncrementalCostFollowsChanges(t *testing.T) {
	const segmentBytes, pages = 1 << 20, 100
	l := newTestLog(t, vfs.NewMemFS(1), Options{SegmentBytes: segmentBytes})
	for page := range pages {
		records := []string{fmt.Sprintf("p%d=<%d>%s", page, page, strings.Repeat("x", 32<<10))}
		for i := range 500 {
			records = append(records, fmt.Sprint("gone", page, "/", i))
		}
		appendKeyed(t, l, records...)
	}
	incrementalPass(t, l, 1)
	large, read := len(l.sealed), int64(0)
	for i := range 200 {
		appendKeyed(t, l, fmt.Sprint("small", i, "=", strings.Repeat("x", 100)), "cursor=1")
		read += incrementalPass(t, l, 1)
	}
	t.Logf("200 passes read %d bytes of a log of %d in %d segments", read, l.View().Bytes(), len(l.sealed))
	if read > segmentBytes || len(l.sealed) > large+8 {
		t.Fatal("too many bytes or segments")
	}
	appendKeyed(t, l, "p30")
	if read := incrementalPass(t, l, 1); read > 2*segmentBytes || bytes.Contains(mustContents(t, l.View()), []byte("<30>")) {
		t.Fatalf("the deleted page stays, or %d bytes were too many to read", read)
	}
	incrementalPass(t, l, 1001)
	if got, want := len(committedRecords(t, l.View())), pages-1+200+1; got != want {
		t.Fatalf("%d records after the tombstones expired, want %d", got, want)
	}
}

func TestIncrementalExpiresSkippedTombstones(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{SegmentBytes: 4096})
	long := strings.Repeat("k", 1000)
	appendKeyed(t, l, "a", long)
	incrementalPass(t, l, 1)
	appendKeyed(t, l, "a=1")
	incrementalPass(t, l, 500)
	wantRecords(t, l, "0:a 1:"+long+" 2:a=1")
	incrementalPass(t, l, 1001)
	wantRecords(t, l, "2:a=1")
}

func TestIncrementalBoundsSummaries(t *testing.T) {
	for _, garbage := range []int{1, 500 << 10} {
		l := newTestLog(t, vfs.NewMemFS(1), Options{})
		appendKeyed(t, l, "0="+strings.Repeat("x", garbage))
		appendKeys(t, l, 0, 500, "v")
		incrementalPass(t, l, 1)
		if s := l.sealed[0].summary.Load(); s != nil {
			t.Fatalf("a summary of %d keys for %d bytes", len(s.keys), l.View().Bytes())
		}
	}
}

func TestIncrementalStopsAtKnownDamage(t *testing.T) {
	m := vfs.NewMemFS(1)
	l := newTestLog(t, m, Options{SegmentBytes: 4096})
	appendKeyed(t, l, "a="+strings.Repeat("x", 1000))
	incrementalPass(t, l, 1)
	noError(t, m.FlipBit(logName(0), 500, 1))
	if _, err := l.View().Scan(0, 1).Next(); err == nil {
		t.Fatal("a read missed the damage")
	}
	appendKeyed(t, l, "b=1")
	noError(t, l.Roll())
	mustPoint(t, l)
	var bad *CorruptRange
	if err := runPass(l.PlanCompaction(incremental, at(1)), 1); !errors.As(err, &bad) || l.cleaned.end() != 1 {
		t.Fatalf("cleaned to %d, %v", l.cleaned.end(), err)
	}
}

// essentials lists the records, markers and retained producers of a log, less the superseded tombstones.
func essentials(t *testing.T, l *Log) (all []string) {
	later := map[string]bool{}
	for _, r := range slices.Backward(committedRecords(t, l.View())) {
		key, _, set := strings.Cut(r[strings.Index(r, ":"):], "=")
		if set || !later[key] {
			all = append(all, r[:min(len(r), 16)])
		}
		later[key] = true
	}
	for b := range wire.Batches(mustContents(t, l.View())) {
		if id, _, _ := b.RestoreProducer().Producer(); id > 0 {
			all = append(all, fmt.Sprint(b.BaseOffset(), id, b.Control(), b.Transactional()))
		}
	}
	return all
}

// randomHistory returns the essentials after each round of writes and passes, and the bytes read.
// It has transactions, passes that end within a segment or are abandoned, truncations and restarts.
func randomHistory(t *testing.T, seed uint64, o CompactOptions) (rounds [][]string, read int64) {
	rnd, m := rand.New(rand.NewPCG(seed, 1)), vfs.NewMemFS(seed)
	l := newTestLog(t, m, Options{SegmentBytes: 2048})
	record := func() string {
		return strings.TrimSuffix(fmt.Sprint(rnd.IntN(1+rnd.IntN(200)), "=", strings.Repeat("v", 200*rnd.IntN(3))), "=")
	}
	value := func() string { return record() + "=v" } // a superseded tombstone would keep its producer in the log
	var epoch int16
	var sequence int32
	for now := int64(100); now <= 6000; now += 100 {
		for range rnd.IntN(5) {
			switch rnd.IntN(8) {
			case 0:
				mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{Producer: 7, ProducerEpoch: epoch, Transactional: true}, value()))
				epoch++
				mustAppend(t, l, 1, wire.Marker{Producer: 7, Epoch: epoch, Commit: rnd.IntN(2) == 0, Number: int64(epoch)}.Batch(orders3, 1))
			case 1:
				mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{Producer: 8, BaseSequence: sequence}, value()))
				sequence++
			default:
				appendKeyed(t, l, record(), record())
			}
		}
		appendKeyed(t, l, "cursor=1")
		o.Stable = l.View().End()
		if rnd.IntN(3) == 0 {
			o.CleanedByAll = l.View().Cleaned()
		}
		if rnd.IntN(3) == 0 {
			appendKeyed(t, l, record())
		}
		noError(t, l.Roll())
		point := mustPoint(t, l)
		if rnd.IntN(5) == 0 {
			c := l.PlanCompaction(o, at(now))
			_, err := c.Step(1 << 30)
			noError(t, err)
			_, err = c.Apply(at(now))
			noError(t, err)
			c.Close()
		}
		for c := l.PlanCompaction(o, at(now)); c != nil; c = l.PlanCompaction(o, at(now)) {
			noError(t, runPass(c, now))
			read += c.Stats().ReadBytes
		}
		rounds = append(rounds, essentials(t, l))
		switch rnd.IntN(20) {
		case 0:
			m = m.Crash(vfs.CrashNone)
			l = reopen(t, m, l.o, &point)
		case 1, 2:
			l.Checkpointed(l.PointBelow(o.Stable - 1))
			noError(t, l.Truncate(o.Stable-1))
		}
	}
	return rounds, read
}

func TestIncrementalMatchesFullPasses(t *testing.T) {
	testenv.Medium(t)
	for seed := range uint64(10) {
		o := CompactOptions{TombstoneRetention: time.Second, MapBytes: 100 << (seed % 2 * 10)}
		want, full := randomHistory(t, seed, o)
		o.Incremental = true
		got, read := randomHistory(t, seed, o)
		for i := range want {
			if !slices.Equal(got[i], want[i]) {
				t.Fatalf("seed %d, round %d:\n got %q\nwant %q", seed, i, got[i], want[i])
			}
		}
		if read >= full {
			t.Fatalf("seed %d: read %d bytes, and full passes %d", seed, read, full)
		}
	}
}
