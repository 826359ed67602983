package keymap

import (
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const minMappedBytes = 2 << 20

// allocate returns n zero elements and the function that frees them. Large tables
// stay off the heap, where the collector would let as much garbage pile up beside them.
func allocate[T Key | uint64](n int) (table []T, release func()) {
	if size := n * int(unsafe.Sizeof(*new(T))); size >= minMappedBytes {
		if b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON); err == nil {
			unix.Madvise(b, unix.MADV_HUGEPAGE) // a hint: random access would miss the TLB each time
			return unsafe.Slice((*T)(unsafe.Pointer(&b[0])), n), sync.OnceFunc(func() { unix.Munmap(b) })
		}
	}
	return make([]T, n), func() {}
}
