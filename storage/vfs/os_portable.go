//go:build !linux || portable

package vfs

import (
	"errors"

	"github.com/teralog/teralog/storage/internal/pagecache"
)

// These are the file calls for systems other than Linux; the build tag
// "portable" selects them on Linux too. Durability rests on os.File.Sync, which
// is F_FULLFSYNC on macOS. There is no preallocation and no page cache control.

const portableBuild = "this is the portable build"

func (osFS) Volume(string) (Volume, error) {
	fallBack("syncfs, fallocate, fadvise, sync_file_range", portableBuild, "no shared flushes, preallocation or page cache control", "use the Linux build in production")
	return nil, errors.ErrUnsupported
}

func (f osFile) WriteParts(parts [][]byte, off int64) (n int, err error) {
	for _, p := range parts {
		k, err := f.WriteAt(p, off+int64(n))
		n += k
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

func (osFile) Allocate(off, n int64) error             { return errors.ErrUnsupported }
func (osFile) DropCache(off, n int64) error            { return errors.ErrUnsupported }
func (osFile) Scattered() error                        { return errors.ErrUnsupported }
func (osFile) WriteBack(off, n int64, wait bool) error { return errors.ErrUnsupported }

// Every page counts as cached, so bytes from an earlier run are verified once.

func (osFile) Resident(off, n int64) bool           { return true }
func (osFile) Absent(off, n int64) []pagecache.Span { return nil }
func (osFile) Prefetch(off, n int64)                {}
func (osFile) ReadNow(p []byte, off int64) bool     { return false }

func (osFS) BirthTime(string) (ns int64, ok bool) {
	noBirthTimes(portableBuild)
	return 0, false
}
