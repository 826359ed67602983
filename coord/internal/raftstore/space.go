package raftstore

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// On a full disk the metadata lives on the reserve of its directory. Without
// any, Raft waits: it is told raft.ErrNoRoom, and tries again.

// withReserve runs a step that undoes itself on a full disk, again after each
// part of the reserve that it gets. Without any it is raft.ErrNoRoom, as without
// a descriptor; any other error fails the directory.
func (m *Store) withReserve(step func() error) error {
	for {
		err := step()
		switch {
		case err == nil:
			return nil
		case isFull(err) && m.dir.Relieve():
		case isFull(err), noFiles(err), errors.Is(err, storage.ErrInterrupted):
			m.full = fmt.Errorf("%w: %w", raft.ErrNoRoom, err)
			return m.full
		default:
			m.dir.Fail(err)
			return err
		}
	}
}

// startHeadroom is kept allocated behind the log, because a start must register
// the broker even if the disk has filled up and the reserve is gone.
const startHeadroom = 16 << 10

// Reserve returns DISK_FULL if an entry of n bytes would find no space, though the
// reserve is given for it. A new segment may still meet a full disk.
func (m *Store) Reserve(n int) error {
	const plenty = 1 << 20
	_, free, err := m.dir.FS().Space(m.path())
	if err == nil && free >= int64(n)+plenty {
		m.log.Reserve(int64(n) + startHeadroom) // this entry does not depend on it
		return nil
	}
	for {
		err := m.log.Reserve(int64(n) + 2*wire.HeaderSize)
		if !isFull(err) || !m.dir.Relieve() {
			return err
		}
	}
}

// classify says raft.ErrNoRoom for a full disk, and for too many open files; a
// failed fsync fails the directory.
func (m *Store) classify(err error) error {
	switch {
	case errors.Is(err, storage.ErrSync):
		m.dir.Fail(err)
	case isFull(err), noFiles(err):
		m.full = fmt.Errorf("%w: %w", raft.ErrNoRoom, err)
		return m.full
	}
	return err
}

// LastShortage returns why the store last answered raft.ErrNoRoom, or nil.
func (m *Store) LastShortage() error { return m.full }

// syncDir fsyncs a directory. The error wraps storage.ErrSync unless it could not be
// opened for lack of a descriptor.
func syncDir(disk vfs.FS, dir string) error {
	err := disk.SyncDir(dir)
	if err != nil && !noFiles(err) {
		return fmt.Errorf("%s: %w: %w", dir, storage.ErrSync, err)
	}
	return err
}

// isFull reports whether the disk had no space, and the call may be repeated. That
// excludes a failed fsync and a broken log.
func isFull(err error) bool {
	return !errors.Is(err, storage.ErrSync) && !errors.Is(err, storage.ErrBroken) &&
		(errors.Is(err, wire.CodeDiskFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// noFiles reports whether the process had too many files open, and the call may be repeated.
func noFiles(err error) bool {
	return storage.Shortage(err) && (errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE))
}

// Level returns the feature level of the data directory.
func (m *Store) Level() int { return m.dir.Level() }

// RaiseLevel raises the feature level of the data directory.
func (m *Store) RaiseLevel(level int) error {
	return m.withReserve(func() error { return m.dir.RaiseLevel(level) })
}
