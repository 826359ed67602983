package storage

import (
	"syscall"
	_ "unsafe" // for go:linkname
)

// A goroutine keeps its processor of the runtime during a system call. After 10 ms the
// runtime's monitor takes it away, and then looks at everybody fifty times, 20 µs apart,
// before it calms down (see mem.Calm). A busy disk makes dozens of calls a second that
// long, and the machine's processors never get to rest. So who is about to wait for the
// disk hands his over himself, as the runtime does before it sleeps.
//
// The standard library has no way to say so. The runtime keeps these two functions for
// programs that need one, and has promised not to change them: go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

// blocking makes a system call on fd that is likely to wait for the disk, and returns its
// result or its syscall.Errno. As with syscall.Syscall, a pointer is converted in the call
// expression. The arguments are those of a kernel of 64 bits.
//
//go:uintptrescapes
func blocking(call uintptr, fd int, a, b, c uintptr) (int, error) {
	n, errno := handedOver(call, uintptr(fd), a, b, c)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// handedOver makes the call without a processor, where a goroutine may do nothing else:
// not grow its stack, nor talk to the race detector.
//
//go:nosplit
//go:norace
//go:noinline
func handedOver(call, a, b, c, d uintptr) (uintptr, syscall.Errno) {
	entersyscallblock()
	n, _, errno := syscall.RawSyscall6(call, a, b, c, d, 0, 0)
	exitsyscall()
	return n, errno
}
