package vfs

import "github.com/teralog/teralog/storage/internal/pagecache"

// A CachedFile is a File that can report which of its pages are cached.
type CachedFile interface {
	File
	ReadNow(p []byte, off int64) bool     // fills p only if that needs no disk read
	Resident(off, n int64) bool           // whether the whole range is cached
	Absent(off, n int64) []pagecache.Span // the parts that are not
	Prefetch(off, n int64)                // starts read-ahead from off, without waiting
}

// A SysFile is a file of the real disk, whose bytes can be sent with sendfile.
type SysFile interface {
	CachedFile
	SysFd() uintptr
}

// A CachedMapping is a Mapping that can report whether its first n bytes are cached.
type CachedMapping interface {
	Resident(n int) bool
}

// BirthTimes is implemented by an FS that may know when a file was created.
type BirthTimes interface {
	BirthTime(name string) (ns int64, ok bool)
}

// A CacheIdentifier is an FS that can tell when it has lost its page cache without a
// reboot, as when a file system shuts down and is mounted again.
type CacheIdentifier interface {
	// CacheID returns an id that changes, within one boot, whenever dir loses its page cache.
	CacheID(dir string) string
}

// Callers find these by type assertions, which would fail silently.
var (
	_ SysFile         = osFile{}
	_ BirthTimes      = osFS{}
	_ CachedFile      = memCacheFile{}
	_ CacheIdentifier = (*MemFS)(nil)
)
