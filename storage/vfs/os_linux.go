//go:build !portable

package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Volume implements FS.
func (osFS) Volume(name string) (Volume, error) {
	var u unix.Utsname
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(name, &st) }); err != nil {
		return nil, &fs.PathError{Op: "statfs", Path: name, Err: err}
	}
	if unix.Uname(&u) != nil || !reliableSyncfs(unix.ByteSliceToString(u.Release[:]), uint32(st.Type)) {
		fallBack("syncfs", "it requires Linux 5.17 and ext4, XFS or btrfs", "each log is flushed separately", "use such a kernel and file system")
		return nil, errors.ErrUnsupported
	}
	f, err := openFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	return osVolume{f}, nil
}

// An osVolume is known by a directory on it. The kernel keeps with the descriptor
// which errors it has told, so it stays open.
type osVolume struct{ f *os.File }

func (v osVolume) Close() error { return v.f.Close() }

func (v osVolume) Sync() error {
	if err := (osFile{v.f}).control("syncfs", unix.Syncfs); err != nil {
		return err
	}
	return v.f.Sync() // syncfs can succeed on an ext4 that has shut down; fsync cannot
}

// reliableSyncfs reports whether syncfs flushes and reports errors on a kernel
// release and a type of file system. Before 5.17 it dropped the errors of the
// journal commit, and FUSE may ignore the call.
func reliableSyncfs(release string, fsType uint32) bool {
	var major, minor int
	if n, _ := fmt.Sscanf(release, "%d.%d", &major, &minor); n != 2 || major < 5 || major == 5 && minor < 17 {
		return false
	}
	return fsType == unix.EXT4_SUPER_MAGIC || fsType == unix.XFS_SUPER_MAGIC || fsType == unix.BTRFS_SUPER_MAGIC
}

// iovecs lends the lists that WriteParts gives to the kernel.
var iovecs = sync.Pool{New: func() any { return new([]unix.Iovec) }}

// maxIovecs is the kernel's bound, and its number of bytes is a signed 32 bits'.
const maxIovecs = 1024

func (f osFile) WriteParts(parts [][]byte, off int64) (n int, err error) {
	list := iovecs.Get().(*[]unix.Iovec)
	defer iovecs.Put(list)
	size, v := 0, (*list)[:0]
	for _, p := range parts {
		if len(p) > 0 {
			v = append(v, unix.Iovec{Base: &p[0]})
			v[len(v)-1].SetLen(len(p))
			size += len(p)
		}
	}
	*list = v
	defer clear(v)
	fd := f.SysFd()
	for rest := v; n < size; {
		at := off + int64(n)
		k, _, errno := unix.Syscall6(unix.SYS_PWRITEV, fd, uintptr(unsafe.Pointer(&rest[0])), uintptr(min(len(rest), maxIovecs)), uintptr(at), 0, 0)
		if errno == unix.EINTR {
			continue
		}
		switch {
		case errno != 0:
			return n, &fs.PathError{Op: "pwritev", Path: f.Name(), Err: errno}
		case k == 0:
			return n, &fs.PathError{Op: "pwritev", Path: f.Name(), Err: io.ErrShortWrite}
		}
		n += int(k)
		rest = pass(rest, uint64(k))
	}
	runtime.KeepAlive(f.File)
	return n, nil
}

// pass returns v without its first n bytes.
func pass(v []unix.Iovec, n uint64) []unix.Iovec {
	for len(v) > 0 && n >= v[0].Len {
		n -= v[0].Len
		v = v[1:]
	}
	if n > 0 {
		v[0].Base = (*byte)(unsafe.Add(unsafe.Pointer(v[0].Base), n))
		v[0].Len -= n
	}
	return v
}

func (f osFile) Sync() error { return f.control("fdatasync", unix.Fdatasync) }

func (f osFile) Allocate(off, n int64) error {
	err := f.control("fallocate", func(fd int) error { return unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, n) })
	return optional("fallocate", err, "disk space is not preallocated or reserved")
}

func (f osFile) DropCache(off, n int64) error {
	err := f.control("fadvise", func(fd int) error { return unix.Fadvise(fd, off, n, unix.FADV_DONTNEED) })
	return optional("fadvise", err, "cold reads stay in the page cache")
}

func (f osFile) Scattered() error {
	return f.control("fadvise", func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_RANDOM) })
}

func (f osFile) WriteBack(off, n int64, wait bool) error {
	flags := unix.SYNC_FILE_RANGE_WRITE
	if wait {
		flags |= unix.SYNC_FILE_RANGE_WAIT_BEFORE | unix.SYNC_FILE_RANGE_WAIT_AFTER
	}
	err := f.control("sync_file_range", func(fd int) error { return unix.SyncFileRange(fd, off, n, flags) })
	return optional("sync_file_range", err, "dirty pages wait for the next flush")
}

// optional turns the refusal of a call that storage can do without, by the kernel
// or by a system call filter, into errors.ErrUnsupported, and records the fallback.
func optional(call string, err error, effect string) error {
	if !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, unix.EPERM) {
		return err
	}
	fallBack(call, err.Error(), effect, "allow the call in the system call filter, or use a current kernel with ext4 or XFS")
	return errors.ErrUnsupported
}

func (osFS) BirthTime(name string) (ns int64, ok bool) {
	var st unix.Statx_t
	err := retry(func() error { return unix.Statx(unix.AT_FDCWD, name, 0, unix.STATX_BTIME, &st) })
	if ok = err == nil && st.Mask&unix.STATX_BTIME != 0; !ok && !errors.Is(err, fs.ErrNotExist) {
		noBirthTimes("it reports no creation times here")
	}
	return st.Btime.Sec*1e9 + int64(st.Btime.Nsec), ok
}
