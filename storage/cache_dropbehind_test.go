package storage

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// cachedLog makes a log on a disk that keeps its cache.
func cachedLog(t *testing.T, o Options) (*vfs.MemFS, *Log) {
	t.Helper()
	m := vfs.NewMemFS(1)
	m.KeepCache()
	if err := m.Mkdir("p"); err != nil {
		t.Fatal(err)
	}
	l, err := createLog(m, "p", "orders", orders3, o, nil, at(1))
	if err != nil {
		t.Fatal(err)
	}
	return m, l
}

// A coldLog is such a log of several sealed segments of 8 MiB, of which nothing is
// in memory, and an active one.
func coldLog(t *testing.T) (*vfs.MemFS, *Log) {
	t.Helper()
	const size = 64 << 10
	m, l := cachedLog(t, Options{SegmentBytes: 8 << 20})
	for i := range 3*(8<<20)/size + 5 {
		mustAppend(t, l, int64(i), maker{mark: i}.sized(t, size))
	}
	end := closeLog(t, l)
	l, err := openLog(m, "p", "orders", orders3, Options{SegmentBytes: 8 << 20}, openState{Point: &end.Point, Clean: &end}, at(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	for _, s := range l.View().sealed {
		f, err := m.Open(s.name(logSuffix), vfs.Read)
		if err != nil {
			t.Fatal(err)
		}
		f.DropCache(0, 0)
		f.Close()
	}
	return m, l
}

// cached returns how many bytes of a sealed segment are in memory.
func cachedOf(t *testing.T, m *vfs.MemFS, s *segment) int64 {
	t.Helper()
	return cachedBelow(t, m, s, s.final.Size())
}

// cachedBelow is the same of any segment's first size bytes, in whole pages.
func cachedBelow(t *testing.T, m *vfs.MemFS, s *segment, size int64) int64 {
	t.Helper()
	f, err := m.Open(s.name(logSuffix), vfs.Read)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	n := pagesOf(size) * pageSize
	for _, x := range f.(vfs.CachedFile).Absent(0, size) {
		n -= x.To - x.From
	}
	return n
}

// TestCatchUp reads a log that is on the disk from its start. Behind the reader
// nothing stays in memory, but for the newest segment and what somebody else had
// there before.
func TestCatchUp(t *testing.T) {
	m, l := coldLog(t)
	v := l.View()
	used := v.sealed[1]
	f, err := m.Open(used.name(logSuffix), vfs.Read)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.ReadAt(make([]byte, used.final.Size()), 0); err != nil {
		t.Fatal(err)
	}
	used.verified.Add(0, used.final.Size()) // as one who reads it does
	asked := 0
	for from := wire.Offset(0); from < v.End(); {
		r, err := v.FindCached(from, v.End(), 1<<20)
		if err == ErrNotCached {
			asked++
			r, err = v.Find(from, v.End(), 1<<20)
		}
		if err != nil {
			t.Fatal(err)
		}
		if !r.Sound() {
			if err := r.Check(); err != nil {
				t.Fatal(err)
			}
		}
		from = r.Next
		r.Done()
	}
	v.home.dropBehindReaders()
	if asked == 0 {
		t.Error("all of a log on the disk could be found without reading it")
	}
	for i, want := range []int64{0, pagesOf(used.final.Size()) * pageSize, 0} {
		if got := cachedOf(t, m, v.sealed[i]); got != want {
			t.Errorf("segment %d has %d bytes in memory, want %d", i, got, want)
		}
	}
	c := &l.home.files.cache
	if brought := v.sealed[0].final.Size() + v.sealed[2].final.Size(); c.cold.Load() != brought || c.dropped.Load() < brought-pagecache.DropBytes {
		t.Errorf("%d bytes brought in and %d dropped, want %d", c.cold.Load(), c.dropped.Load(), brought)
	}
}

// TestLead: what a reader of the disk asks for next is in memory by then, and is verified
// like the rest, also if it was sound before it left.
func TestLead(t *testing.T) {
	testenv.Long(t)
	testenv.Sequential(t)
	for _, most := range []int{64 << 10, maxLead, 3 * maxLead} {
		m, l := coldLog(t)
		v := l.View()
		s := v.sealed[0]
		r, err := v.Find(0, v.End(), most)
		if err != nil {
			t.Fatal(err)
		}
		end, lead := r.Off+r.Len, min(r.Len, maxLead)
		last := end + lead + readAheadBytes // that the kernel may bring in
		r.R.(vfs.File).DropCache(0, 0)      // what Find has read
		s.verified.Add(last-1, last)
		if err := r.Check(); err != nil {
			t.Fatal(err)
		}
		r.Done()
		if got, want := cachedOf(t, m, s), pagesOf(end+lead)*pageSize; got != want {
			t.Errorf("%d bytes checked: %d are in memory, want %d", r.Len, got, want)
		}
		if s.verified.Overlaps(end, last) {
			t.Errorf("%d bytes checked: some behind them would go out unread", r.Len)
		}
	}
}

// TestFindCached: who must not wait for the disk reads nothing from it.
func TestFindCached(t *testing.T) {
	m, l := coldLog(t)
	v := l.View()
	reads := 0
	m.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRead && op.Cold || op.Kind == vfs.OpMap {
			reads++
		}
		return nil
	})
	f := func(from wire.Offset, want error) {
		t.Helper()
		reads = 0
		r, err := v.FindCached(from, v.End(), 1<<20)
		if r.Len > 0 {
			r.Done()
		}
		if err != want || reads > 0 {
			t.Errorf("offset %d: %v after %d reads from the disk, want %v", from, err, reads, want)
		}
	}

	f(0, ErrNotCached)
	f(v.sealed[2].base+3, ErrNotCached)
	f(v.active.base+1, nil)
	f(v.End(), nil)
	r, err := v.Find(0, v.End(), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	r.Done()
	f(0, nil) // where it begins is in memory now; that the rest is not, Sound says
	if r.Sound() {
		t.Error("what is on the disk only passes for sound")
	}
}
