package storage

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/storage/vfs"
)

// A watchedFS is a disk of which somebody can see who waits for it: else nobody
// would notice one that never answers.
type watchedFS struct {
	vfs.FS
	waits *waits
}

// waits are the calls that wait for a disk: fsyncs, pieces of write-back, and
// renames, which may wait for the file system's own journal.
type waits struct {
	mu      sync.Mutex
	begun   uint64
	ended   uint64
	running []uint64 // numbers of those not back, ascending

	// write is odd while a watched write runs. Writes are too frequent for the mutex, so
	// one at a time is watched. Its end is no progress: it may only reach the page cache.
	write atomic.Uint64
}

func (w *waits) beginWrite() (watched bool) {
	n := w.write.Load()
	return n%2 == 0 && w.write.CompareAndSwap(n, n+1)
}

func (w *waits) endWrite(watched bool) {
	if watched {
		w.write.Add(1)
	}
}

func (w *waits) begin() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begun++
	w.running = append(w.running, w.begun)
	return w.begun
}

func (w *waits) end(n uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended++
	i, _ := slices.BinarySearch(w.running, n)
	w.running = slices.Delete(w.running, i, i+1)
}

// Waiting returns the number of the call in the directory that has waited longest
// for the disk, an fsync or a piece of write-back, in the order they were begun,
// from 1; 0 if none waits; and how many have come back. Who reads the same number
// for long sees a disk that hangs. Any goroutine. Without such a call, a running write
// counts, under a number above all others.
func (d *Dir) Waiting() (longest, back uint64) {
	w := d.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.running) > 0 {
		longest = w.running[0]
	} else if n := w.write.Load(); n%2 == 1 {
		longest = 1<<63 | n
	}
	return longest, w.ended
}

func (w watchedFS) SyncDir(name string) error {
	defer w.waits.end(w.waits.begin())
	return w.FS.SyncDir(name)
}

func (w watchedFS) Rename(old, new string) error {
	defer w.waits.end(w.waits.begin())
	return w.FS.Rename(old, new)
}

func (w watchedFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := w.FS.Open(name, mode)
	if err != nil || mode == vfs.Read {
		return f, err
	}
	switch f := f.(type) {
	case vfs.SysFile:
		return watchedSysFile{f, w.waits}, nil
	case vfs.CachedFile:
		return watchedMemFile{f, w.waits}, nil
	}
	return watchedFile{f, w.waits}, nil
}

// A watchedFile is a file that may be synced.
type watchedFile struct {
	vfs.File
	waits *waits
}

func (f watchedFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.File.WriteAt(b, off)
}

func (f watchedFile) WriteParts(parts [][]byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.File.WriteParts(parts, off)
}

func (f watchedFile) Sync() error {
	defer f.waits.end(f.waits.begin())
	return f.File.Sync()
}

func (f watchedFile) WriteBack(off, n int64, wait bool) error {
	if wait {
		defer f.waits.end(f.waits.begin())
	}
	return f.File.WriteBack(off, n, wait)
}

type watchedSysFile struct {
	vfs.SysFile
	waits *waits
}

func (f watchedSysFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.SysFile.WriteAt(b, off)
}

func (f watchedSysFile) WriteParts(parts [][]byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.SysFile.WriteParts(parts, off)
}

func (f watchedSysFile) Sync() error {
	defer f.waits.end(f.waits.begin())
	return f.SysFile.Sync()
}

func (f watchedSysFile) WriteBack(off, n int64, wait bool) error {
	if wait {
		defer f.waits.end(f.waits.begin())
	}
	return f.SysFile.WriteBack(off, n, wait)
}

// A watchedMemFile is the same over a MemFS that keeps its cache.
type watchedMemFile struct {
	vfs.CachedFile
	waits *waits
}

func (f watchedMemFile) WriteAt(b []byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.CachedFile.WriteAt(b, off)
}

func (f watchedMemFile) WriteParts(parts [][]byte, off int64) (int, error) {
	defer f.waits.endWrite(f.waits.beginWrite())
	return f.CachedFile.WriteParts(parts, off)
}

func (f watchedMemFile) Sync() error {
	defer f.waits.end(f.waits.begin())
	return f.CachedFile.Sync()
}

func (f watchedMemFile) WriteBack(off, n int64, wait bool) error {
	if wait {
		defer f.waits.end(f.waits.begin())
	}
	return f.CachedFile.WriteBack(off, n, wait)
}
