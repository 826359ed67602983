package faultfs

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/teralog/teralog/storage/vfs"
)

// A space bounds what a folder of a disk may hold. What it holds is counted by
// the blocks that the real file system says its files have. Its zero value has
// no bound.
type space struct {
	folder string
	mark   string // a file that is made when somebody finds the disk full, or is told that it nearly is

	bounded atomic.Bool
	mu      sync.Mutex // allocated over a whole operation while there is a bound
	left    int64      // bytes
	hidden  bool       // statfs does not tell, as with a quota
}

const (
	// FullSuffix, appended to the journal's name, names a file that appears once the
	// process has found the disk full.
	FullSuffix = ".met"
	inodeBytes = 4096      // what a new name takes
	nearlyFull = 256 << 10 // bytes that a broker takes for none
)

// parse sets the bound: "BYTES seen" or "BYTES hidden".
func (s *space) parse(text string) error {
	bytes, how, _ := strings.Cut(text, " ")
	n, err := strconv.ParseInt(bytes, 10, 64)
	if err != nil || how != "seen" && how != "hidden" {
		return fmt.Errorf("space %q is not of the form BYTES seen|hidden", text)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left, s.hidden = n-Usage(s.folder), how == "hidden"
	s.bounded.Store(true)
	return nil
}

// Usage returns the disk space allocated to a file or a tree, 0 if it is absent.
func Usage(name string) (all int64) {
	filepath.WalkDir(name, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // unlinked meanwhile
		}
		if st, err := e.Info(); err == nil {
			all += allocatedBytes(st)
		}
		return nil
	})
	return all
}

// free takes the bound away.
func (s *space) free() { s.bounded.Store(false) }

// reported returns the free bytes that statfs is to report.
func (s *space) reported(free int64) int64 {
	if !s.bounded.Load() {
		return free
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hidden {
		return free
	}
	if s.left < nearlyFull {
		s.markFull()
	}
	return min(free, max(s.left, 0))
}

// markFull records that the process has found the disk full.
func (s *space) markFull() {
	if err := os.WriteFile(s.mark, nil, 0o644); err != nil {
		panic(fmt.Sprintf("cannot note that the disk is full: %v", err))
	}
}

// full returns ENOSPC.
func (s *space) full(op, name string) error {
	s.markFull()
	return &fs.PathError{Op: op, Path: name, Err: syscall.ENOSPC}
}

// within does something that may change how much a file holds. It is told how
// far the file may reach.
func (s *space) within(f vfs.File, do func(end int64) error) error {
	if !s.bounded.Load() {
		return do(math.MaxInt64)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	has := allocated(f)
	err := do(has + max(s.left, 0))
	s.left -= allocated(f) - has
	return err
}

// write writes as much of parts, which are size bytes, as there is room for.
func (s *space) write(f vfs.File, parts [][]byte, size int, off int64) (n int, err error) {
	err = s.within(f, func(end int64) error {
		fits := int(max(0, min(int64(size), end-off)))
		if n, err = f.WriteParts(first(parts, fits), off); err == nil && fits < size {
			err = s.full("pwrite", f.Name())
		}
		return err
	})
	return n, err
}

// first returns the first n bytes of parts.
func first(parts [][]byte, n int) [][]byte {
	for i, p := range parts {
		if len(p) >= n {
			return append(parts[:i:i], p[:n])
		}
		n -= len(p)
	}
	return parts
}

func (s *space) allocate(f vfs.File, off, n int64) error {
	return s.within(f, func(end int64) error {
		if off+n > end {
			return s.full("fallocate", f.Name())
		}
		return f.Allocate(off, n)
	})
}

func (s *space) shorten(f vfs.File, n int64) error {
	return s.within(f, func(int64) error { return f.Truncate(n) })
}

// inode takes what a new name needs.
func (s *space) inode(name string) error {
	if !s.bounded.Load() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := os.Lstat(name); err == nil {
		return nil
	}
	if s.left < inodeBytes {
		return s.full("create", name)
	}
	s.left -= inodeBytes
	return nil
}

// freeing does something by which a name, or all below it, goes.
func (s *space) freeing(name string, do func() error) error {
	if !s.bounded.Load() {
		return do()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := Usage(name)
	if err := do(); err != nil {
		return err
	}
	s.left += all
	return nil
}
