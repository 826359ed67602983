package vfs

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
)

// SpareFiles is how many descriptors OS holds in reserve. They are enough that new connections,
// which may take one while it is released, do not take them all.
const SpareFiles = 16

// spares are the reserved descriptors. When the process has no others, they let a log roll and a
// directory be synced; a failure there would be taken for one of the disk.
var spares struct {
	mu    sync.Mutex
	files []*os.File
	short atomic.Bool // some are missing
}

// openFile is os.OpenFile, by a spare descriptor if there is no other. A file may
// stay open for long, so it leaves half of the spares to calls on directories.
func openFile(name string, flag int, mode os.FileMode) (f *os.File, err error) {
	err = withSpares(SpareFiles/2, func() error {
		f, err = os.OpenFile(name, flag, mode)
		return err
	})
	return f, err
}

// withSpares runs call, and if that finds no descriptor, runs it again with all
// but keep of the spares released.
func withSpares(keep int, call func() error) error {
	if spares.short.Load() {
		keepSpares()
	}
	if err := call(); !outOfDescriptors(err) {
		return err
	}
	spares.mu.Lock()
	defer spares.mu.Unlock()
	defer fillSpares()
	for { // one at a time, since an incoming connection may take what is released
		err := call()
		last := len(spares.files) - 1
		if !outOfDescriptors(err) || last < keep {
			return err
		}
		spares.files[last].Close()
		spares.files = spares.files[:last]
	}
}

// keepSpares fills the reserve as far as descriptors are free.
func keepSpares() {
	spares.mu.Lock()
	defer spares.mu.Unlock()
	fillSpares()
}

func fillSpares() {
	defer func() { spares.short.Store(len(spares.files) < SpareFiles) }()
	for len(spares.files) < SpareFiles {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return
		}
		spares.files = append(spares.files, f)
	}
}

func outOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
