package storage

import (
	"errors"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
)

// A syncGuard serializes the calls that can report a write-back error of one log
// with the recording of that error. Linux reports it once per open file, and the
// callers share descriptors. Unguarded:
//
//	checkpoint  fsync returns EIO; the lost pages now count as clean
//	flush       fsync succeeds, and the lost records are acknowledged
//	checkpoint  records the failure
type syncGuard struct {
	token chan struct{}
	flush *flusher
}

// do runs call unless an earlier one failed. An error that wraps ErrSync is final.
func (g syncGuard) do(call func() error) error {
	if mem.Mutant("write-back error not recorded") {
		return call()
	}
	g.token <- struct{}{}
	defer func() { <-g.token }()
	if err := g.flush.err(); err != nil {
		return err
	}
	err := call()
	if errors.Is(err, ErrSync) {
		failure := err // a copy, so that success allocates nothing
		g.flush.failed.CompareAndSwap(nil, &failure)
	}
	return err
}

// file fsyncs a segment file.
func (g syncGuard) file(f vfs.File) error {
	return g.do(func() error { return syncFile(f) })
}
