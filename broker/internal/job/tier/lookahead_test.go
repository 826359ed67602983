package tier

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const roundTrip = 50 * time.Millisecond

// A distantStore takes a roundTrip for each read.
type distantStore struct{ objstore.Store }

func (s distantStore) Get(ctx context.Context, key string, off int64, p []byte) error {
	time.Sleep(roundTrip)
	return s.Store.Get(ctx, key, off, p)
}

// newIndexedRig has one batch and one key in each object.
func newIndexedRig(t *testing.T, objects int64, pageObjects int) *treeRig {
	return newSizedRig(t, objects, limits{objectBytes: 1, blockBytes: 1, pageObjects: pageObjects}, keyindex.Spec{Keys: true})
}

// nameEveryBlock replaces the indexes by ones that rule out nothing.
func (r *treeRig) nameEveryBlock() {
	tree := referenceCheck{Tier: r.Tier, root: r.ptr.manifest}
	for at := wire.Offset(0); at < r.ptr.end; {
		object, err := tree.find(at, "")
		noError(r.t, err)
		x := r.newObjectIndex(object.bytes)
		x.addUnreadable(ref{base: object.base, end: object.end, size: object.bytes})
		noError(r.t, r.putIndex(object, x))
		at = object.end
	}
}

// A searcher reads the objects of a rig from afar, in simulated time.
type searcher struct {
	*Tier
	t   *testing.T
	id  wire.PartitionID
	ptr pointer
}

func (r *treeRig) fromAfar(cacheBytes int64, f func(searcher)) {
	synctest.Test(r.t, func(t *testing.T) {
		began, c := time.Now(), r.Config
		c.Now = func() mem.Now { return mem.Now{Mono: time.Since(began)} }
		c.Work = work.NewSet(c.Now, slog.New(slog.NewTextHandler(failingWriter{t}, nil)))
		c.Store, c.CacheBytes, c.IsController = distantStore{r.Store}, cacheBytes, func() bool { return false }
		s := searcher{New(c), t, r.id, r.ptr}
		go c.Work.Run(t.Context())
		defer time.Sleep(time.Second) // for downloads in flight
		f(s)
	})
}

// A cost is what a look-up took.
type cost struct{ candidates, gets, roundTrips int64 }

// lookUp reads the candidates below stop with the calls that a fetch makes.
func (s searcher) lookUp(key string, stop wire.Offset) (c cost) {
	f, began, gets := &wire.Filter{Key: []byte(key)}, time.Now(), s.count.gets.Load()
	for at := wire.Offset(0); at < stop; {
		found, err := s.candidates(s.id, s.ptr, f, at)
		next := found.End
		if span := found.Next(at); span != nil {
			var data wire.FileRange
			data, _, next, _, err = s.readPart(s.id, s.ptr, f, max(at, span.From), stop, 1<<20)
			if err == nil {
				data.Done()
				c.candidates++
			}
		}
		if load, ok := err.(interface{ Notify(func()) }); ok && time.Since(began) < 10*time.Minute {
			newQuery(s.Tier, s.id, f).lookAhead(s.ptr.manifest, at, stop)
			loaded := make(chan bool)
			load.Notify(func() { close(loaded) })
			<-loaded
			synctest.Wait()
			continue
		}
		if err != nil || next <= at {
			s.t.Fatalf("the look-up is stuck at offset %d: %v", at, err)
		}
		at = next
	}
	c.gets, c.roundTrips = s.count.gets.Load()-gets, int64(time.Since(began)/roundTrip)
	return c
}

func (s searcher) want(what string, got, want cost) {
	s.t.Helper()
	s.t.Logf("%s: %+v", what, got)
	if got.candidates != want.candidates || got.gets != want.gets || got.roundTrips > want.roundTrips {
		s.t.Errorf("%s: want %+v", what, want)
	}
}

func TestCostOfALookUp(t *testing.T) {
	testenv.Medium(t)
	for _, objects := range []int64{100, 1000} {
		r, lists := newIndexedRig(t, objects, 256), 1+objects/256
		r.fromAfar(128<<20, func(s searcher) {
			s.want("a rare key", s.lookUp("00007", r.ptr.end), cost{1, lists + objects + 2, lists + objects/aheadObjects + 3})
			s.want("the same again", s.lookUp("00007", r.ptr.end), cost{1, 0, 0})
			s.want("a window of two objects", s.lookUp("00008", 6), cost{0, 2, 1})
		})
		r.nameEveryBlock()
		r.fromAfar(128<<20, func(s searcher) {
			s.want("a candidate in each", s.lookUp("00007", r.ptr.end), cost{objects, lists + 3*objects, lists + objects/10})
		})
	}
}

func TestLookUpEndsWithAnyCache(t *testing.T) {
	const objects = 40
	r := newIndexedRig(t, objects, 8)
	r.nameEveryBlock()
	for size := int64(4 << 10); size <= 1<<20; size *= 2 {
		r.fromAfar(size, func(s searcher) {
			got := s.lookUp("00007", r.ptr.end)
			t.Logf("a cache of %d bytes: %+v", size, got)
			if got.candidates != objects {
				t.Errorf("want %d candidates", objects)
			}
		})
	}
}

func TestLookUpsDoNotHoldUpReaders(t *testing.T) {
	r := newIndexedRig(t, 100, 256)
	r.fromAfar(128<<20, func(s searcher) {
		s.lookUp("00000", 3)
		for n := range 6 {
			newQuery(s.Tier, s.id, &wire.Filter{Key: []byte{byte(n)}}).lookAhead(s.ptr.manifest, 0, s.ptr.end)
		}
		s.locate(s.id, s.ptr.manifest, 30)
		time.Sleep(roundTrip)
		synctest.Wait()
		_, _, err := s.locate(s.id, s.ptr.manifest, 30)
		noError(s.t, err)
	})
}

func TestFullChunkTakesTwoRequests(t *testing.T) {
	const chunks, batches, records = 2, 1024, 256 // nearly 64 MiB, and 262,144 keys in each chunk
	r := newIndexedRig(t, 1, 256)
	x, key, value := r.newObjectIndex(128<<20), []byte(nil), make([]byte, 230)
	var end wire.Offset
	for range chunks * batches {
		b := wire.NewBuilder(wire.BuilderOptions{Topic: r.id.Topic})
		for i := range wire.Offset(records) {
			key = wire.Append64(key[:0], end+i)
			b.Add(0, key, value, nil)
		}
		buf, err := b.Build()
		noError(t, err)
		wire.Batch(buf.B).Stamp(end, 0, 0, false)
		x.add(buf.B)
		buf.Release()
		end += records
	}
	object := ref{key: "large.log", bytes: 128 << 20}
	noError(t, r.putIndex(object, x))
	gets, size := r.count.gets.Load(), r.count.downloaded.Load()
	found, err := keyindex.Query(&indexReader{tier: r.Tier, object: object}, 0, end, &wire.Filter{Key: key}, 0)
	noError(t, err)
	gets, size = r.count.gets.Load()-gets, r.count.downloaded.Load()-size
	t.Logf("%d requests read %d of %d bytes", gets, size, len(x.chunks))
	if gets != 2*chunks || found.End != end || found.Next(end-1) == nil {
		t.Errorf("found %+v; want the last block, with %d requests", found, 2*chunks)
	}
}
