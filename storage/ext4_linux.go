package storage

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// What ext4 needs to be told so that a file is written fast. None of it changes what a
// file holds, and if it fails writes only take longer.

// ext4Block returns the bytes of a block of the file's file system, false if that is not ext4.
func ext4Block(fd int) (int64, bool) {
	var fs unix.Statfs_t
	err := unix.Fstatfs(fd, &fs)
	return fs.Bsize, err == nil && fs.Type == unix.EXT4_SUPER_MAGIC
}

const (
	inodeExtents = 4         // that an inode of ext4 holds
	pinFrom      = 8 << 20   // bytes allocated at once that tell of a file that is written fast
	pinUpTo      = 512 << 20 // a longer one has more extents anyway
	pinAt        = 4 << 30   // behind the end of any segment
)

// pinExtents keeps a file's extents out of its inode, on ext4, by giving it more than fit
// there: single blocks far behind its end, which go when it is truncated.
//
// Each flush splits the extent that is being written, and joins it again. Where that makes
// one too many for the inode, ext4 takes a block for them and gives it up, each time, and
// writes to the file wait for that: up to 0.3 s where it is discarded at once, as it is without
// a journal.
func pinExtents(fd int) {
	block, ok := ext4Block(fd)
	if !ok {
		return
	}
	for i := range int64(inodeExtents) { // the file's own is one too many
		unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, pinAt+2*i*block, 1)
	}
}

// recallEvery is how many bytes of a file are written between two calls for its extents.
const recallEvery = 4 << 20

// recallExtents has ext4 look up where a write of n bytes at off will go, and those behind it,
// if that write reaches a multiple of recallEvery.
//
// ext4 keeps at hand which space was allocated ahead, until the kernel reclaims memory,
// as it always does once the page cache is full. From then on, unless the extents fit the
// inode, a write searches their tree for each single block, and learns no more than that block.
func (f osFile) recallExtents(off, n int64) {
	if off/recallEvery == (off+n)/recallEvery {
		return
	}
	f.control("fiemap", func(fd int) error {
		if _, ok := ext4Block(fd); ok { // elsewhere the call may be dear
			countExtents(fd, ioctlFiemap, off, n+recallEvery)
		}
		return nil
	})
}

const ioctlFiemap = 0xc020660b // FS_IOC_FIEMAP

// countExtents returns how many extents lie in a range of a file, by a request that takes a
// struct fiemap (Linux, Documentation/filesystems/fiemap.rst).
func countExtents(fd int, request uintptr, off, n int64) (int, error) {
	m := struct {
		start, length              int64
		flags, found, room, unused uint32 // with room for no extent it counts them
	}{start: off, length: n}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(unsafe.Pointer(&m))); errno != 0 {
		return 0, errno
	}
	return int(m.found), nil
}
