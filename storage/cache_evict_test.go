package storage

import (
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
)

// TestEvictOld appends and flushes by chance, alone or as one of many. After each flush the newest bytes
// are in memory and may be sent unread, and those more than a folio before them are neither.
func TestEvictOld(t *testing.T) {
	testenv.Long(t)
	testenv.Sequential(t)
	f := func(segment, keep int64) {
		t.Helper()
		m, l := cachedLog(t, Options{SegmentBytes: segment, CacheBytes: keep})
		defer l.Close()
		dropped := int64(0)
		m.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpDropCache {
				dropped += op.N
			}
			return nil
		})
		rnd := rand.New(rand.NewPCG(uint64(segment), uint64(keep)))
		for l.View().Bytes() < 16<<20 {
			for range 1 + rnd.IntN(12) {
				mustAppend(t, l, 1, maker{}.sized(t, 1000+rnd.IntN(400<<10)))
			}
			if rnd.IntN(2) == 0 {
				if _, ok := (&Dir{volume: volumeOf(t, m), syncing: make(chan struct{}, 1)}).FlushLogs([]*Log{l}, claimAll); !ok {
					t.Fatal("the volume was not synced")
				}
			} else if _, err := l.Flush(); err != nil {
				t.Fatal(err)
			}
			v, gone := l.View(), int64(0)
			for i, at := 0, int64(0); i <= len(v.sealed); i++ {
				s, x := v.picture(i)
				n := max(x.Size()-cachedBelow(t, m, s, x.Size()), 0)
				if n > 0 && (gone < at || s.verified.Overlaps(0, n)) || n < x.Size() && !s.verified.Contains(s.evicted.Pos(), x.Size()) {
					t.Fatalf("segment %d: %d of its %d bytes are gone, %d of the %d before it", i, n, x.Size(), gone, at)
				}
				gone, at = gone+n, at+x.Size()
			}
			want := v.Bytes()
			if keep > 0 {
				want = min(want, keep)
			}
			if kept := v.Bytes() - gone; kept < want || kept >= want+pagecache.FolioBytes+pageSize || dropped >= gone+pageSize {
				t.Fatalf("%d of %d bytes are in memory, want %d; %d were dropped", kept, v.Bytes(), want, dropped)
			}
		}
	}

	for _, segment := range []int64{1 << 20, 5 << 20, 1 << 30} {
		for _, keep := range []int64{0, 1 << 20, 7 << 20} {
			f(segment, keep)
		}
	}
}

// TestEvictOldSpares: what a failed fsync has left may be in memory only, and what is there
// of older segments is their readers'.
func TestEvictOldSpares(t *testing.T) {
	m, l := coldLog(t)
	l.o.CacheBytes = 1 << 20
	var fails error
	m.BeforeOp(func(op vfs.Op) error {
		switch op.Kind {
		case vfs.OpDropCache:
			t.Errorf("%d bytes of %s are dropped", op.N, op.Name)
		case vfs.OpSync:
			return fails
		}
		return nil
	})
	for _, fails = range []error{nil, syscall.EIO, nil} {
		for range 3 {
			mustAppend(t, l, 1, maker{}.sized(t, 700<<10))
		}
		l.Flush()
	}
}
