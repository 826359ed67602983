package host

import (
	"context"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// A virtual machine gives memory that is free back to its host, and pays for it when
// it is used again: a new page of a file costs five times as much then. Linux does so
// 2 s after something was freed, so what a run finds would depend on what ran before
// it, and of two that write the same the slower one would pay more.
//
// It gives back whole huge pages only, and takes new pages from broken ones first.
// So one small page is held of each of many huge ones: the rest of them is free for
// everybody, again and again, and stays the machine's own, as on bare metal. Nothing
// keeps a kernel that compacts memory from undoing that, so it is done anew for each use.

const hugePage = 2 << 20

// WarmMemory keeps so many bytes of free memory warm, two thirds of what there is at
// most, until release is called. It holds a 512th of them.
// Without transparent huge pages it has no effect.
func WarmMemory(ctx context.Context, bytes int64) (release func(), err error) {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return nil, fmt.Errorf("read free memory: %w", err)
	}
	bytes = min(bytes, int64(info.Freeram)*int64(info.Unit)/3*2) / hugePage * hugePage
	if bytes == 0 {
		return func() {}, nil
	}
	all, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("warm %d bytes of memory: %w", bytes, err)
	}
	release = func() { unix.Munmap(all) }
	for huge := range slices.Chunk(all, hugePage) {
		if err := ctx.Err(); err != nil {
			release()
			return nil, err
		}
		breakPage(huge)
	}
	return release, nil
}

// breakPage takes a huge page for p and frees all but its first small one. Advice
// that a kernel does not take leaves memory as it was.
func breakPage(p []byte) {
	small := os.Getpagesize()
	unix.Madvise(p, unix.MADV_HUGEPAGE)
	p[0] = 1                                // the kernel clears all of it
	unix.Madvise(p, unix.MADV_NOHUGEPAGE)   // else it is put together again
	unix.Madvise(p[:small], unix.MADV_COLD) // splits it now, not when memory is short
	unix.Madvise(p[small:], unix.MADV_DONTNEED)
}
