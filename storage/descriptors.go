package storage

import (
	"os"
	"sync"
	"sync/atomic"
)

// spareFiles is how many descriptors are kept for the files of the log. Enough
// that whoever takes those given up for a moment, a client that connects, say,
// does not take all of them.
const spareFiles = 16

// Descriptors returns how many files so many data directories, with so many
// partitions in all, keep open at most, those held back included. What readers
// hold for as long as an answer takes comes on top.
func Descriptors(dirs, partitions int) int {
	return partitions + dirs*(2+len(journalNames)*journalLanes+3*defaultOpenFiles) + spareFiles
}

// spares are descriptors that do nothing but keep their numbers taken. When
// the process has no other left they make room for one file more, so that a
// log can go on to its next segment and a directory be synced: to fail at
// that would be taken for a failure of the disk.
var spares struct {
	mu    sync.Mutex
	files []*os.File
	short atomic.Bool // some are missing
}

// openFile is os.OpenFile, by a spare descriptor if there is no other. A file may
// stay open for long, so it leaves half of the spares to calls on directories.
func openFile(name string, flag int, mode os.FileMode) (f *os.File, err error) {
	err = withSpares(spareFiles/2, func() error {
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
	if err := call(); !noDescriptors(err) {
		return err
	}
	spares.mu.Lock()
	defer spares.mu.Unlock()
	defer fillSpares()
	for { // one at a time, since an incoming connection may take what is released
		err := call()
		last := len(spares.files) - 1
		if !noDescriptors(err) || last < keep {
			return err
		}
		spares.files[last].Close()
		spares.files = spares.files[:last]
	}
}

// keepSpares takes the descriptors, or those that went for files and are to
// be had again.
func keepSpares() {
	spares.mu.Lock()
	defer spares.mu.Unlock()
	fillSpares()
}

func fillSpares() {
	defer func() { spares.short.Store(len(spares.files) < spareFiles) }()
	for len(spares.files) < spareFiles {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return
		}
		spares.files = append(spares.files, f)
	}
}
