package tier

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A treeRig is a log of 600 records with random times, uploaded as many small pages.
type treeRig struct {
	*archiver
	t   *testing.T
	log *storage.View
	ptr pointer
}

// A failingWriter fails a test that logs, as a queue does after a panic.
type failingWriter struct{ t *testing.T }

func (w failingWriter) Write(p []byte) (int, error) {
	w.t.Errorf("%s", p)
	return len(p), nil
}

func newTreeRig(t *testing.T) *treeRig {
	return newSizedRig(t, 200, limits{objectBytes: 2000, blockBytes: 500, pageObjects: 3}, keyindex.Spec{})
}

// newSizedRig is newTreeRig for any number of batches, of three records each.
func newSizedRig(t *testing.T, batches int64, sizes limits, index keyindex.Spec) *treeRig {
	fs, rnd, id := vfs.NewMemFS(1), rand.New(rand.NewPCG(1, 2)), wire.PartitionID{Topic: 2000}
	now, newID := func() mem.Now { return mem.Now{} }, func() wire.UUID { return wire.UUID{byte(rnd.Int())} }
	dir, err := storage.OpenDir(fs, "data", storage.DirOptions{Format: true, Reserve: -1, NewID: newID})
	noError(t, err)
	l, err := dir.Create("t", id, storage.Options{}, now())
	noError(t, err)
	for i := range batches {
		b := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic})
		for range 3 {
			b.Add(i*5+rnd.Int64N(100), fmt.Appendf(nil, "%05d", i), make([]byte, 25), nil)
		}
		buf, err := b.Build()
		noError(t, err)
		_, err = l.Append([]wire.Batch{buf.B}, 0, mem.Now{Wall: i * 5})
		noError(t, err)
		buf.Release()
	}
	noError(t, l.Roll())
	tier := New(Config{
		Work: work.NewSet(now, slog.New(slog.NewTextHandler(failingWriter{t}, nil))), Now: now, NewID: newID, CacheBytes: 64 << 10,
		Image: func() *coord.Image { return new(coord.Image) }, Barrier: func(done func(error)) { done(nil) },
	})
	tier.limits = sizes
	tier.Store, err = objstore.Open(objstore.Config{URL: "file:///tier", FS: fs})
	noError(t, err)
	r := &treeRig{archiver: &archiver{Tier: tier, id: id}, t: t, log: l.View()}
	r.indexing.spec = index
	r.advance()
	return r
}

// advance commits manifests until none is due, and sweeps.
func (r *treeRig) advance() {
	for {
		keep := retention{start: r.ptr.start, before: math.MinInt64}
		next, err := r.nextManifest(&repl.View{Log: r.log, Stable: r.log.End()}, r.ptr, keep, storage.Options{})
		if noError(r.t, err); next == nil {
			break
		}
		noError(r.t, next(&r.ptr))
	}
	_, _, err := r.sweepData(r.ptr, r.epoch)
	noError(r.t, err)
}

// finish repeats a read until it no longer waits for downloads.
func (r *treeRig) finish(read func() error) {
	r.t.Helper()
	err := read()
	for err != nil && r.Work.Drain() {
		err = read()
	}
	noError(r.t, err)
}

func (r *treeRig) objects(of ref) (n int) {
	if of.kind != kindList {
		return 1
	}
	list, err := r.getNode(of)
	noError(r.t, err)
	for _, child := range list.children {
		n += r.objects(child)
	}
	return n + 1
}

func TestTreeAgreesWithLog(t *testing.T) {
	r := newTreeRig(t)
	for _, start := range []wire.Offset{0, 1, 31, 90, 200, 580} {
		r.ptr.start, r.sweeping.full = start, start%2 == 0
		r.advance()
		stored := 0
		for range r.Store.List(r.ctx, "data/") {
			stored++
		}
		if used := r.objects(r.ptr.manifest); stored != used || r.ptr.oldest.base > start || r.ptr.oldest.end <= start {
			t.Fatalf("start %d: %d objects stored, %d used, the oldest is %+v", start, stored, used, r.ptr.oldest)
		}
		for at := start; at < 600; at++ {
			var data wire.FileRange
			r.finish(func() (err error) { data, _, _, _, err = r.read(r.id, r.ptr, at, 600, 1); return err })
			got := make([]byte, data.Len)
			data.R.ReadAt(got, 0)
			r.Work.Drain()
			if data.Done(); r.buffers.Stats().Live != int64(len(r.blocks.entries)) {
				t.Fatalf("%+v for %d cached blocks", r.buffers.Stats(), len(r.blocks.entries))
			}
			if want, _ := r.log.Scan(at, 600).Next(); !bytes.Equal(got, want) || r.blocks.used()+r.nodes.used() > r.CacheBytes {
				t.Fatalf("start %d: wrong batch at %d, or the cache has outgrown its limit", start, at)
			}
		}
		for i := range int64(120) {
			local, clock, bound := r.log.From(start), storage.Clock(i%2), 600-wire.Offset(i*7%300)
			var got wire.Offset
			r.finish(func() (err error) { got, _, err = r.findTime(r.id, r.ptr, clock, i*10, bound); return err })
			if want, _, _ := local.FindTime(clock, i*10, bound, nil); got != want {
				t.Fatalf("offsets %d to %d: time %d is at %d, want %d", start, bound, i*10, got, want)
			}
			r.finish(func() (err error) { got, _, err = r.findGreatest(r.id, r.ptr, bound); return err })
			if want, _, _ := local.FindGreatest(bound, nil); got != want {
				t.Fatalf("offsets %d to %d: the greatest time is at %d, want %d", start, bound, got, want)
			}
		}
	}
}

func TestSeekAndPrefetch(t *testing.T) {
	r := newTreeRig(t)
	f := func(at wire.Offset, want int64) {
		t.Helper()
		before := r.count.gets.Load()
		r.finish(func() error { _, _, _, _, err := r.read(r.id, r.ptr, at, 600, 1<<20); return err })
		if r.Work.Drain(); r.count.gets.Load()-before != want {
			t.Errorf("a read at %d took %d requests, want %d", at, r.count.gets.Load()-before, want)
		}
	}
	f(90, 3) // page, index, block
	f(96, 5) // a sequential read: its block, the object's other three, the next index
	f(97, 0)
}
