package storage

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// TestBlocking: a goroutine that waits so holds up no collection, is seen in a dump of the
// stacks, and comes back with the kernel's result.
func TestBlocking(t *testing.T) {
	var pipe [2]int
	if err := unix.Pipe(pipe[:]); err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pipe[0])
	defer unix.Close(pipe[1])
	got := make(chan string)
	go func() {
		var p [8]byte
		n, err := blocking(unix.SYS_READ, pipe[0], uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), 0)
		if err != nil {
			t.Error(err)
		}
		got <- string(p[:n])
	}()
	for stacks := make([]byte, 1<<20); !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("storage.handedOver(")); {
		runtime.Gosched()
	}
	runtime.GC()
	if _, err := unix.Write(pipe[1], []byte("late")); err != nil {
		t.Fatal(err)
	}
	if s := <-got; s != "late" {
		t.Errorf("read %q", s)
	}
	if n, err := blocking(unix.SYS_FDATASYNC, pipe[0], 0, 0, 0); n != 0 || err != unix.EINVAL {
		t.Errorf("fdatasync of a pipe: %d, %v", n, err)
	}
}

// TestBlockingRead: a read is that of an os.File, on both sides of blockingRead.
func TestBlockingRead(t *testing.T) {
	const size = 3 * blockingRead
	name, all := filepath.Join(t.TempDir(), "f"), make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(all)
	if err := os.WriteFile(name, all, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := OS().Open(name, Read)
	if err != nil {
		t.Fatal(err)
	}
	lengths := []int{blockingRead - 1, blockingRead, size, size + 1}
	for _, n := range lengths {
		for _, off := range []int64{0, 1, 2 * blockingRead, 2*blockingRead + 1, size, 1 << 33} {
			p, want := make([]byte, n), make([]byte, n)
			k, err := f.ReadAt(p, off)
			wantK, wantErr := bytes.NewReader(all).ReadAt(want, off)
			if k != wantK || err != wantErr || !bytes.Equal(p, want) {
				t.Errorf("%d bytes at %d: %d, %v; want %d, %v, and the same bytes", n, off, k, err, wantK, wantErr)
			}
		}
		if _, err := f.ReadAt(make([]byte, n), -1); err == nil || err == io.EOF {
			t.Errorf("%d bytes before the file: %v", n, err)
		}
	}
	f.Close()
	for _, n := range lengths {
		if _, err := f.ReadAt(make([]byte, n), 0); !errors.Is(err, fs.ErrClosed) {
			t.Errorf("%d bytes of a closed file: %v", n, err)
		}
	}
}

// TestBlockingCalls: each call reaches the kernel with its descriptor, and is refused there
// for what is not on a disk.
func TestBlockingCalls(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	f := func(call string, got, want error) {
		t.Helper()
		if !errors.Is(got, want) {
			t.Errorf("%s: %v, want %v", call, got, want)
		}
	}
	pipe := osFile{w}
	f("Sync", pipe.Sync(), unix.EINVAL)
	f("Allocate", pipe.Allocate(0, 1), unix.ESPIPE)
	f("DropCache", pipe.DropCache(0, 1), unix.ESPIPE)
	f("WriteBack", pipe.WriteBack(0, 1, true), unix.ESPIPE)
	f("SyncDir", OS().SyncDir("/proc"), unix.EINVAL)

	place, err := os.OpenFile(t.TempDir(), unix.O_PATH, 0) // names a directory, and is good for no more
	if err != nil {
		t.Fatal(err)
	}
	defer place.Close()
	f("Sync of a volume", osVolume{place}.Sync(), unix.EBADF)
}
