package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

// Shortage reports whether err is a lack of descriptors, disk space or inodes.
// Such an error says nothing against the disk: the caller tries again later and
// does not fail the data directory.
func Shortage(err error) bool {
	return !errors.Is(err, ErrBroken) && (isDiskFull(err) || noDescriptors(err))
}

// ErrInterrupted says that a shortage stopped a change of a log halfway. It wraps
// ErrBroken, but the data directory is healthy: closing and opening the log
// recovers it, as after a crash. Until then no flush of the log may begin.
var ErrInterrupted = fmt.Errorf("%w until it is reopened", ErrBroken)

// breakage returns the state of a log whose change stopped halfway with err.
func breakage(err error) error {
	if Shortage(err) {
		return ErrInterrupted
	}
	return ErrBroken
}

func notExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }

func noDescriptors(err error) bool {
	return !errors.Is(err, ErrSync) && (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE))
}

// An evictingFS closes idle segments when descriptors run out.
type evictingFS struct {
	vfs.FS
	files *openFiles
}

func (e evictingFS) Open(name string, mode vfs.Mode) (vfs.File, error) {
	f, err := e.FS.Open(name, mode)
	if noDescriptors(err) && e.files.closeIdle() {
		return e.FS.Open(name, mode)
	}
	return f, err
}

// closeIdle closes all segments that are not in use and reports whether there were any.
func (o *openFiles) closeIdle() bool {
	var idle []closing
	o.mu.Lock()
	for s := o.head; s != nil; s = o.head {
		o.remove(s)
		idle = append(idle, s.slot.empty())
	}
	o.mu.Unlock()
	for _, c := range idle {
		c.close()
	}
	return len(idle) > 0
}
