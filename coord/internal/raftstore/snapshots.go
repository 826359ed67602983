package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path"
	"slices"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// keptSnapshots is how many snapshots are kept. The log is kept from the oldest
// of them on, so the loss of the newest costs only time.
const keptSnapshots = 2

// findSnapshots notes which snapshots there are. Whether one is whole is seen
// when it is read.
func (m *Store) findSnapshots() error {
	entries, err := m.dir.FS().ReadDir(m.path())
	for _, e := range entries {
		if i, ok := parseSnapshotName(e.Name); ok {
			m.snapshots = append(m.snapshots, snapshotFile{Snapshot: raft.Snapshot{Index: i}})
		}
	}
	return err // names sort as their numbers
}

func (m *Store) snapshotPath(i raft.Index) string {
	return path.Join(m.path(), snapshotName(i))
}

// loadSnapshot reads the newest whole snapshot and keeps its state for State.
func (m *Store) loadSnapshot() (raft.Snapshot, error) {
	for n := len(m.snapshots); n > 0; n-- {
		s, state, err := m.readSnapshotFile(m.snapshots[n-1].Index)
		switch {
		case errors.Is(err, wire.ErrCorrupt):
			m.logger.Warn("a metadata snapshot is incomplete; using an older snapshot and the log", "err", err)
			m.snapshots = m.snapshots[:n-1]
			continue
		case err != nil:
			return raft.Snapshot{}, err
		}
		m.snapshots[n-1], m.loaded = s, state
		return s.Snapshot, nil
	}
	return raft.Snapshot{}, nil
}

// State implements raft.Store.
func (m *Store) State() ([]byte, error) {
	if state := m.loaded; state != nil {
		m.loaded = nil
		return state, nil
	}
	n := len(m.snapshots)
	if n == 0 {
		return nil, raft.ErrNoSnapshot
	}
	_, state, err := m.readSnapshotFile(m.snapshots[n-1].Index)
	return state, err
}

// Chunk implements raft.Store. Before the first one the whole file is verified: a
// receiver takes what it gets for good.
func (m *Store) Chunk(i raft.Index, offset uint64, max int) ([]byte, error) {
	at := slices.IndexFunc(m.snapshots, func(s snapshotFile) bool { return s.Index == i })
	if at < 0 {
		return nil, raft.ErrNoSnapshot
	}
	if offset == 0 || m.snapshots[at].at == 0 {
		s, _, err := m.readSnapshotFile(i)
		if err != nil {
			m.logger.Warn("a metadata snapshot cannot be sent", "err", err)
			return nil, fmt.Errorf("%w: %w", raft.ErrNoSnapshot, err)
		}
		m.snapshots[at] = s
	}
	s := m.snapshots[at]
	if s.version != snapshotMagic[3] || offset > s.Size {
		return nil, raft.ErrNoSnapshot
	}
	f, err := m.dir.FS().Open(m.snapshotPath(i), vfs.Read)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", raft.ErrNoSnapshot, err)
	}
	defer f.Close()
	b := make([]byte, min(s.Size-offset, uint64(max)))
	if _, err := f.ReadAt(b, s.at+int64(offset)); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", raft.ErrNoSnapshot, f.Name(), err)
	}
	return b, nil
}

// SaveSnapshot implements raft.Store. The oldest one goes first, so that there are
// never more than two, unless the newest one is written again.
func (m *Store) SaveSnapshot(s raft.Snapshot, state []byte, keepAfter raft.Index) error {
	b := appendSnapshot(nil, s, state)
	if len(b) > maxSnapshot {
		return m.tooLarge(len(b))
	}
	return m.save(s, keepAfter, func() error { return storage.ReplaceFile(m.dir.FS(), m.snapshotPath(s.Index), b) })
}

// tooLarge leaves the state to the log, since no broker would read such a snapshot.
func (m *Store) tooLarge(bytes int) error {
	m.logger.Error("the metadata is too large for a snapshot, so its log grows; delete topics or settings", "bytes", bytes, "limit", maxSnapshot)
	return raft.ErrNoRoom
}

// prepareBytes is how much of a snapshot is flushed at a time, which bounds the delay of the log's flushes.
const prepareBytes = 4 << 20

// Prepare writes a snapshot to a temporary file. Unlike the other methods, it may run on another
// goroutine. SavePrepared or DiscardPrepared follows.
func (m *Store) Prepare(s raft.Snapshot, state []byte) error {
	head := appendSnapshotHead(nil, s)
	if size := len(head) + len(state) + crc32.Size; size > maxSnapshot {
		return m.tooLarge(size)
	}
	m.DiscardPrepared()
	f, err := m.dir.FS().Open(path.Join(m.path(), preparedName), vfs.Create)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := wire.Append32(nil, crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, state))
	var at int64
	for _, piece := range append(slices.AppendSeq([][]byte{head}, slices.Chunk(state, prepareBytes)), sum) {
		if _, err := f.WriteAt(piece, at); err != nil {
			return fmt.Errorf("write %s: %w", f.Name(), err)
		}
		if err := f.Sync(); err != nil {
			return fmt.Errorf("%s: %w: %w", f.Name(), storage.ErrSync, err)
		}
		at += int64(len(piece))
	}
	return nil
}

// DiscardPrepared removes the file of Prepare. If that fails, the next start does.
func (m *Store) DiscardPrepared() { m.dir.FS().Remove(path.Join(m.path(), preparedName)) }

// SavePrepared is SaveSnapshot after a Prepare that has returned outcome.
func (m *Store) SavePrepared(s raft.Snapshot, outcome error, keepAfter raft.Index) error {
	defer m.DiscardPrepared()
	if outcome != nil {
		return m.classify(outcome)
	}
	return m.save(s, keepAfter, func() error {
		err := m.dir.FS().Rename(path.Join(m.path(), preparedName), m.snapshotPath(s.Index))
		if errors.Is(err, fs.ErrNotExist) { // reopening the log after a shortage removes temporaries
			return fmt.Errorf("%w: %w", raft.ErrNoRoom, err)
		}
		if err != nil {
			return err
		}
		return syncDir(m.dir.FS(), m.path())
	})
}

// save calls write to make the file of s durable, and drops what it replaces.
func (m *Store) save(s raft.Snapshot, keepAfter raft.Index, write func() error) error {
	again := len(m.snapshots) > 0 && m.snapshots[len(m.snapshots)-1].Index == s.Index // that one cannot be read
	if !again {
		if err := m.dropSnapshots(keptSnapshots - 1); err != nil {
			return err
		}
	}
	if err := m.classify(write()); err != nil {
		return err
	}
	if again {
		m.snapshots = m.snapshots[:len(m.snapshots)-1]
	}
	m.addSnapshot(s)
	if err := m.log.Trim(OffsetOf(keepAfter + 1)); err != nil {
		return err
	}
	return m.Checkpoint()
}

func (m *Store) addSnapshot(s raft.Snapshot) {
	m.snapshots = append(m.snapshots, snapshotFile{Snapshot: s, version: snapshotMagic[3], at: int64(len(appendSnapshotHead(nil, s)))})
	m.loaded = nil
}

// dropSnapshots removes all but the newest n. It need not be durable: one that
// comes back is dropped the next time.
func (m *Store) dropSnapshots(n int) error {
	entries, err := m.dir.FS().ReadDir(m.path())
	if err != nil {
		return m.classify(err)
	}
	m.snapshots = slices.Clone(m.snapshots[max(0, len(m.snapshots)-n):])
	for _, e := range entries {
		i, ok := parseSnapshotName(e.Name)
		if ok && !slices.ContainsFunc(m.snapshots, func(s snapshotFile) bool { return s.Index == i }) {
			if err := m.dir.FS().Remove(m.snapshotPath(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// Checkpoint makes the log known to the recovery points and unlinks what lies
// before its start. Where there is no space for that the next one does it: a start
// then reads more, but is possible.
func (m *Store) Checkpoint() error {
	if err := m.tryCheckpoint(); !errors.Is(err, raft.ErrNoRoom) {
		return err
	}
	return nil
}

func (m *Store) tryCheckpoint() error {
	c := m.log.Checkpoint(m.now)
	if c == nil {
		return nil
	}
	point, err := c.Run()
	for isFull(err) && m.dir.Relieve() {
		if c = m.log.Checkpoint(m.now); c == nil {
			panic("BUG: a recovery point that came to nothing is not asked for again")
		}
		point, err = c.Run() // a start must do on a full disk
	}
	if err != nil {
		return m.classify(err)
	}
	if err := m.savePoint(point); err != nil {
		return err
	}
	if _, err := m.log.Reclaim(); err != nil {
		return err
	}
	return nil
}

// savePoint makes a recovery point of the log durable.
func (m *Store) savePoint(p storage.Point) error {
	if err := m.dir.SavePoints([]storage.Point{p}); err != nil {
		return m.classify(err)
	}
	m.log.Checkpointed(p)
	return nil
}
