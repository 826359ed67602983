package vfs

import (
	"github.com/teralog/teralog/storage/internal/pagecache"
)

// KeepCache has the files that are opened from now on tell what of them is in
// memory, as those of a real disk do: all that was read or written and not
// dropped since. It is called before anybody uses the disk.
func (m *MemFS) KeepCache() { m.cached = true }

// A memCacheFile is a file of a MemFS that keeps its cache.
type memCacheFile struct{ *memFile }

func (f memCacheFile) Resident(off, n int64) bool { return !f.cold(off, n) }

func (f memCacheFile) Absent(off, n int64) []pagecache.Span {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	var spans []pagecache.Span
	for i := off / PageSize; i < pagesOf(off+n); i++ {
		if f.node.out[i] {
			spans = pagecache.AppendSpan(spans, pagecache.Span{From: i * PageSize, To: (i + 1) * PageSize})
		}
	}
	return spans
}

func (f memCacheFile) Prefetch(off, n int64) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if n > 0 {
		f.node.bring(off, n)
	}
}

// cold reports whether some of the range has left the cache.
func (f *memFile) cold(off, n int64) bool {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	for i := off / PageSize; len(f.node.out) > 0 && i < pagesOf(off+n); i++ {
		if f.node.out[i] {
			return true
		}
	}
	return false
}

// bring notes that the range is in memory.
func (n *memNode) bring(off, count int64) {
	for i := off / PageSize; len(n.out) > 0 && i < pagesOf(off+count); i++ {
		delete(n.out, i)
	}
}

// drop notes that the whole pages from off to end have left the cache, but for
// dirty ones.
func (n *memNode) drop(off, end int64) {
	dirty := map[int64]bool{}
	for _, e := range n.pending {
		if e.kind == effectWrite {
			dirty[e.page] = true
		}
	}
	if end >= n.seen.size {
		end = pagesOf(n.seen.size) * PageSize
	}
	for i := pagesOf(off); i < end/PageSize; i++ {
		if dirty[i] {
			continue
		}
		if n.out == nil {
			n.out = map[int64]bool{}
		}
		n.out[i] = true
	}
}

func (f memCacheFile) ReadNow(p []byte, off int64) bool {
	if f.cold(off, int64(len(p))) {
		return false
	}
	n, _ := f.ReadAt(p, off)
	return n == len(p)
}
