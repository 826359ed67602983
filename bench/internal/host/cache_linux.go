package host

import (
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// EvictFile drops all but the last bytes of a file from the cache, which the
// kernel does only with what is on the disk.
func EvictFile(name string, but int64) (kept int64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	if st.Size() <= but {
		return st.Size(), nil
	}
	if err := unix.Fdatasync(int(f.Fd())); err != nil {
		return 0, fmt.Errorf("sync %s: %w", name, err)
	}
	if err := unix.Fadvise(int(f.Fd()), 0, st.Size()-but, unix.FADV_DONTNEED); err != nil {
		return 0, fmt.Errorf("drop %s from the cache: %w", name, err)
	}
	return but, nil
}

// ResidentTail returns how many of the pages of a file's last n bytes, written
// ones only, there are and how many of them the cache holds. Mapping a file
// loads nothing.
func ResidentTail(name string, n int64) (pages, resident int64, err error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil || st.Size() == 0 || n == 0 {
		return 0, 0, err
	}
	page := int64(os.Getpagesize())
	from := max(st.Size()-n, 0) / page * page
	b, err := unix.Mmap(int(f.Fd()), from, int(st.Size()-from), unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, 0, fmt.Errorf("map %s: %w", name, err)
	}
	defer unix.Munmap(b)
	vec := make([]byte, (int64(len(b))+page-1)/page)
	if err := mincore(b, vec); err != nil {
		return 0, 0, fmt.Errorf("residency of %s: %w", name, err)
	}
	for _, v := range vec {
		resident += int64(v & 1)
	}
	return int64(len(vec)), resident, nil
}

// mincore fills vec with a byte for each page of b, whose lowest bit says
// whether the page is in memory.
func mincore(b, vec []byte) error {
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), uintptr(unsafe.Pointer(&vec[0])))
	if errno != 0 {
		return errno
	}
	return nil
}

// Sync writes all dirty pages to disk.
func Sync() { unix.Sync() }
