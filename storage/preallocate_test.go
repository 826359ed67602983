package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A growing is a log of segments of nine steps, and how much of its disk is used.
type growing struct {
	t    *testing.T
	fs   *vfs.MemFS
	l    *Log
	now  int64 // ms
	idle int64 // bytes used beside the batches when the log is empty
}

const growStep, growParts = 8 << 20, 9 // as Log.step has it for such segments

func newGrowing(t *testing.T) *growing {
	fs := vfs.NewMemFS(1)
	g := &growing{t: t, fs: fs, l: newTestLog(t, fs, Options{SegmentBytes: growParts * growStep, IndexInterval: 1 << 20}), now: 5}
	g.idle = g.unused()
	return g
}

func (g *growing) used() int64 {
	g.t.Helper()
	total, free, err := g.fs.Space(".")
	if err != nil {
		g.t.Fatal(err)
	}
	return total - free
}

// unused returns what is taken and holds no batch, slack of the last page and other files
// included.
func (g *growing) unused() int64 { return g.used() - g.l.View().Bytes() }

// hasNext reports whether the next segment's file is there.
func (g *growing) hasNext() bool {
	_, err := g.fs.Stat(logDir + "/" + nextSegmentName)
	return err == nil
}

func (g *growing) grow(n int64) {
	g.t.Helper()
	for end := g.l.View().Bytes() + n; g.l.View().Bytes() < end; {
		mustAppend(g.t, g.l, g.now, maker{value: 50_000}.batch(g.t))
	}
}

// slow begins the log, and lets an hour pass: at that rate it will not soon be full.
func (g *growing) slow() {
	g.grow(1)
	g.now += 3_600_000
}

// TestPreallocation: a file that grows has disk space ahead of it, up to as much
// again as it holds, taken with few calls, and hardly any once it is sealed or closed. A disk
// without room for a step takes writes to its last page.
func TestPreallocation(t *testing.T) {
	testenv.Medium(t)
	testenv.Sequential(t)
	g := newGrowing(t)
	l := g.l
	g.slow()
	g.grow(growStep - 100_000)
	if n := g.fs.Count(vfs.OpAllocate); n != 0 || g.unused() > g.idle+pageSize {
		t.Fatalf("a file of %d bytes: %d allocations, %d bytes beside its own", l.tail.Size(), n, g.unused())
	}
	for l.tail.Size() < (growParts-1)*growStep {
		g.grow(1)
		if g.unused() < g.idle || g.unused() > g.idle+l.tail.Size()+growStep/8 {
			t.Fatalf("at %d bytes of log %d more are taken", l.tail.Size(), g.unused())
		}
	}
	if n := g.fs.Count(vfs.OpAllocate); n != 3 { // for 8 more MiB, 16, and 32
		t.Fatalf("%d allocations for %d bytes", n, l.tail.Size())
	}
	for _, step := range []int64{0, 14_000} { // ms for the first of nine
		fast := newGrowing(t)
		fast.grow(1)
		fast.now += step
		fast.grow((growParts - 1) * growStep)
		if n := fast.fs.Count(vfs.OpAllocate); n != 1 {
			t.Fatalf("%d allocations for %d bytes of a log that grows by a step in %d ms", n, fast.l.tail.Size(), step)
		}
	}
	for len(l.sealed) == 0 {
		g.grow(1)
	}
	if g.unused() > g.idle+growStep/8 {
		t.Fatalf("a sealed segment keeps %d bytes it does not use", g.unused()-g.idle)
	}
	g.grow(growStep)
	if g.unused() < g.idle+2*growStep {
		t.Fatalf("only %d bytes lie ahead", g.unused()-g.idle)
	}
	closeLog(t, l)
	if g.unused() > g.idle+growStep/2 {
		t.Fatalf("a closed log keeps %d bytes it does not use", g.unused()-g.idle)
	}

	g = newGrowing(t)
	g.fs.SetCapacity(g.used() + 2*growParts*growStep) // a small share of that is less than the least step
	g.grow(growStep + 100_000)
	if got := g.unused() - g.idle; got < growStep/2 || got > growStep+growStep/8 {
		t.Fatalf("%d bytes are taken ahead where %d are free", got, 2*growParts*growStep)
	}

	fs := vfs.NewMemFS(1)
	l = newTestLog(t, fs, Options{SegmentBytes: 1 << 20, IndexInterval: 1 << 20})
	total, free, _ := fs.Space(".")
	fs.SetCapacity(total - free + 40*pageSize)
	for {
		_, err := l.Append([]wire.Batch{maker{value: 1000}.batch(t)}, 5, mem.Now{})
		if errors.Is(err, ErrDiskFull) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if l.tail.Size() < 39*pageSize {
		t.Fatalf("full after %d bytes with room for %d", l.tail.Size(), 40*pageSize)
	}
}

// TestNextSegmentFile: a log that will soon roll finds the next file made and its space taken, by
// a flush beside it, so that a roll asks for none. One that grows slowly, or on a
// disk with little room, has none.
func TestNextSegmentFile(t *testing.T) {
	testenv.Long(t)
	testenv.Sequential(t)
	const segment = growParts * growStep
	g := newGrowing(t)
	g.grow(2 * growStep)
	ahead := g.unused()
	mustFlush(t, g.l)
	if got := g.unused() - ahead; got < segment || got > segment+growStep/8 {
		t.Fatalf("a flush took %d bytes for the next segment", got)
	}
	g.grow(6 * growStep) // the active segment has all of its space
	g.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpAllocate {
			t.Errorf("an append takes space for %s", op.Name)
		}
		return nil
	})
	g.grow(4 * growStep)
	if len(g.l.sealed) != 1 {
		t.Fatalf("%d sealed segments", len(g.l.sealed))
	}
	g.fs.BeforeOp(nil)
	ahead = g.unused()
	g.fs.Fail(vfs.OpAllocate, 1, syscall.ENOSPC)
	mustFlush(t, g.l)
	if g.unused() != ahead || g.hasNext() {
		t.Fatal("a file is left that got no space")
	}
	g.fs.Heal()
	g.grow(1)
	mustFlush(t, g.l)
	if got := g.unused() - ahead; got < segment-growStep/8 {
		t.Fatalf("a later flush took %d bytes for the third segment", got)
	}
	closeLog(t, g.l)
	if got := g.unused() - g.idle; got > growStep/2 {
		t.Fatalf("a closed log keeps %d bytes it does not use", got)
	}
	if g.hasNext() {
		t.Fatal("a closed log leaves the next segment's file")
	}

	g = newGrowing(t)
	g.grow(2 * growStep)
	mustFlush(t, g.l)
	if err := g.fs.Remove(logDir + "/" + nextSegmentName); err != nil {
		t.Fatal(err)
	}
	g.grow(growParts * growStep) // a roll finds nothing

	none := func(why string, bytes int64, prepare func(g *growing)) {
		t.Helper()
		g := newGrowing(t)
		prepare(g)
		g.grow(bytes)
		ahead := g.unused()
		mustFlush(t, g.l)
		if got := g.unused() - ahead; got != 0 {
			t.Errorf("%s: a flush took %d bytes for the next segment", why, got)
		}
	}
	none("one record", 1, func(*growing) {})
	none("slow", 2*growStep, (*growing).slow)
	none("little room", 2*growStep, func(g *growing) { g.fs.SetCapacity(g.used() + 10*segment) })

	g = newGrowing(t)
	g.fs.SetCapacity(g.used() + 16*segment)
	g.grow(2 * growStep)
	mustFlush(t, g.l)
	if _, err := g.fs.Stat(logDir + "/" + nextSegmentName); err != nil {
		t.Errorf("on a disk of 16 segments: %v", err)
	}
}

// TestRollFreesNothing: to free space can wait for the disk, so a roll leaves a full segment
// what it has, whatever batch up to the usual limit did not fit; one that is far from full
// gives it back.
func TestRollFreesNothing(t *testing.T) {
	testenv.Long(t)
	testenv.Sequential(t)
	for _, value := range []int{50_000, 600_000, 1_040_000} {
		g := newGrowing(t)
		for len(g.l.sealed) == 0 {
			mustAppend(t, g.l, g.now, maker{value: value}.batch(t))
		}
		if n := g.fs.Count(vfs.OpTruncate); n != 0 {
			t.Errorf("values of %d bytes: a roll cut %d files", value, n)
		}
	}
	g := newGrowing(t)
	g.grow(growParts*growStep - growStep/2)
	if err := g.l.roll(); err != nil {
		t.Fatal(err)
	}
	if got := g.unused() - g.idle; got > growStep/8 {
		t.Errorf("a segment sealed early keeps %d bytes", got)
	}
}

// TestRest: a log that nothing is appended to gives back what was taken for it, once, and takes
// nothing before it has grown by a step again.
func TestRest(t *testing.T) {
	g := newGrowing(t)
	g.grow(growStep + 100_000)
	mustFlush(t, g.l)
	g.l.Rest()
	if got := g.unused() - g.idle; got < 2*growStep+growParts*growStep {
		t.Fatalf("a log that grew has %d bytes ahead", got)
	}
	g.l.Rest()
	if got := g.unused() - g.idle; got > pageSize {
		t.Fatalf("a log at rest keeps %d bytes", got)
	}
	calls := g.fs.Count(vfs.OpTruncate)
	g.l.Rest()
	if n := g.fs.Count(vfs.OpTruncate); n != calls {
		t.Fatal("a log at rest is cut again")
	}
	g.grow(growStep - 100_000)
	if got := g.unused() - g.idle; got > pageSize {
		t.Fatalf("%d bytes are taken for a log that has hardly grown since", got)
	}
	g.grow(200_000)
	if got := g.unused() - g.idle; got < 2*growStep {
		t.Fatalf("a log that grows again has %d bytes ahead", got)
	}
}

// TestPreallocationOfManyLogs: however many logs take what one may take ahead, a quarter of the disk
// stays free.
func TestPreallocationOfManyLogs(t *testing.T) {
	g := newGrowing(t)
	g.fs.SetCapacity(1 << 40)
	f, err := g.fs.Open("taken", vfs.Create)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size := int64(0)
	for range 1000 {
		if n := pagecache.Spare(g.l.home); n > 0 {
			if err := f.Allocate(size, n); err != nil {
				t.Fatal(err)
			}
			size += n
		}
	}
	if free := 1<<40 - g.used(); free < 1<<38 || free > 1<<38+1<<30 {
		t.Fatalf("%d bytes of %d are free", free, 1<<40)
	}
}
