package broker

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// TestDiskPace: readers far behind are paced while others produce, and only then.
func TestDiskPace(t *testing.T) {
	const rate = 100 << 20
	l := diskPace(rate)
	at := func(ms int64) mem.Now { return mem.Now{Mono: time.Duration(ms) * time.Millisecond} }
	f := func(ms, n, produced int64, want time.Duration) {
		t.Helper()
		if got := l.rest(n, produced, at(ms)); got < want-time.Millisecond || got > want+time.Millisecond {
			t.Errorf("at %d ms, %d batches produced: rests %v before %d bytes, want %v", ms, produced, got, n, want)
		}
	}

	f(0, 1<<30, 0, 0) // nobody produces
	f(1000, 1<<30, 0, 0)
	f(1001, rate/diskParts, 5, 0) // somebody does
	f(1001, 10<<20, 6, 0)         // the last one on credit
	f(1001, 10<<20, 7, 100*time.Millisecond)
	f(1101, 10<<20, 7, 100*time.Millisecond)
	f(1202, 1<<30, 7, 0) // nobody any more
	l = diskPace(0)
	f(0, 1<<40, 5, 0)
	f(1, 1<<40, 6, 0)
}

// TestDiskPaceMakesUp: a reader has his rate, and no more, of a disk that is away for 40 ms
// in each 100.
func TestDiskPaceMakesUp(t *testing.T) {
	for _, rate := range []int64{32 << 20, 512 << 20, 2 << 30} {
		const piece, seconds, period, away = 1 << 20, 10, 100 * time.Millisecond, 40 * time.Millisecond
		l, read := diskPace(rate), int64(0)
		for now := (mem.Now{}); now.Mono < seconds*time.Second; read += piece {
			now.Mono += l.rest(piece, read+1, now)
			now.Mono += max(away-now.Mono%period, 0)
		}
		if got := read / seconds; got < rate*98/100 || got > rate*102/100 {
			t.Errorf("%d bytes a second, want %d", got, rate)
		}
	}
}

// TestNearRest has readers of the broker's machine take pieces for ten seconds, each as soon
// as he may, and looks at how many processors that comes to.
func TestNearRest(t *testing.T) {
	const seconds = 10
	f := func(processors, readers int, took time.Duration, producing bool, want float64) {
		t.Helper()
		var now mem.Now
		b := &Broker{env: Env{Now: func() mem.Now { return now }}}
		rest, next, pieces := b.nearRest(processors), make([]time.Duration, readers), 0
		for now.Mono < seconds*time.Second {
			if producing {
				b.count.batches.Add(1)
			}
			next[slices.Index(next, now.Mono)] += rest(took) + took
			now.Mono, pieces = slices.Min(next), pieces+1
		}
		got := float64(pieces) * nearCost * took.Seconds() / seconds
		if got < want*0.97 || got > want*1.03 {
			t.Errorf("%d readers, %v a piece, producing %v: %.2f of %d processors, want %.2f", readers, took, producing, got, processors, want)
		}
	}
	const piece = 200 * time.Microsecond
	f(1, 100, piece, true, 1)
	f(2, 1, piece, true, 1)
	f(2, 100, piece, true, 1)
	f(8, 100, piece, true, 7)
	f(8, 1, piece, true, nearCost) // all he can
	f(2, 2, piece, false, 2*nearCost)
	f(2, 10, 3*nearLongest, true, 3) // two thirds of that were waits
}

// TestBacklogRests: a backlog is sent with rests, the end of a log is not, and neither
// by a broker that is to spare nobody.
func TestBacklogRests(t *testing.T) {
	f := func(rate int64, age time.Duration, want bool) {
		t.Helper()
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		var wall, rests atomic.Int64
		b := open(t, storage.OS(), t.TempDir(), func(c *Config, e *Env) {
			clock := e.Now
			c.CatchUpRate = rate
			e.Now = func() mem.Now { return mem.Now{Mono: clock().Mono, Wall: cmp.Or(wall.Load(), clock().Wall)} }
		})
		if b.restNear != nil {
			b.restNear = func(time.Duration) time.Duration { rests.Add(1); return 0 }
		}
		l := start(t, b, ln)
		defer l.stop()
		c := dial(t, new(net.Dialer), ln.Addr().String())
		defer c.Close()
		id := createOn(t, c, "t", 1)
		for range 3 { // two fit an answer, and what is in memory does not say when those came
			sendOn(t, c, batchOf(t, wire.BuilderOptions{Topic: id}, strings.Repeat("v", 500_000)))
		}
		v, _, err := b.reader(wire.PartitionID{Topic: id})
		if err != nil {
			t.Fatal(err)
		}
		wall.Store(v.Log.LastAppendTime() + age.Milliseconds())
		buf, err := c.DoBuf(context.Background(), fetchOf(id, 0, 0), new(wire.FetchResponse))
		if err != nil {
			t.Fatal(err)
		}
		buf.Release()
		do(t, c, &wire.MetadataRequest{}, new(wire.MetadataResponse)) // its answer follows the rest
		if got := rests.Load() > 0; got != want {
			t.Errorf("catchup-rate %d, records of %v ago: rested %v", rate, age, got)
		}
	}
	f(1<<20, backlogAge-time.Millisecond, false)
	f(1<<20, backlogAge, true)
	f(0, time.Hour, false)
}
