package host

import (
	"context"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestWarmMemory(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	for _, bytes := range []int64{0, hugePage - 1, 2*hugePage + 1} {
		release, err := WarmMemory(ctx, bytes)
		if err != nil {
			t.Fatalf("%d bytes: %v", bytes, err)
		}
		release()
	}
	cancel()
	if _, err := WarmMemory(ctx, hugePage); err != context.Canceled {
		t.Error(err)
	}
}

// What is kept warm must be free for those who are measured.
func TestBreakPage(t *testing.T) {
	p, err := unix.Mmap(-1, 0, hugePage, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(p)
	breakPage(p)
	held := make([]byte, hugePage/os.Getpagesize())
	if err := mincore(p, held); err != nil {
		t.Fatal(err)
	}
	for i, v := range held {
		if is := v&1 == 1; is != (i == 0) {
			t.Fatalf("page %d is held: %v", i, is)
		}
	}
}
