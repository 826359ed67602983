package raftstore

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ErrDamaged says that the metadata that was durable once cannot be read back
// whole, and no other node can repair it. The node does not start, since it would
// forget topics and take their records for orphans. Nothing is changed by
// finding that out.
var ErrDamaged = errors.New("the metadata is damaged")

// remedy is what an operator can do about ErrDamaged.
const remedy = "the data directories are untouched; restore metadata/ in the first data directory, or all data directories, from a backup of this node"

// metadataID is the partition that the metadata log is.
var metadataID = wire.PartitionID{Topic: wire.MetadataTopic}

// metadataName is the name of the metadata log's topic and folder.
const metadataName = "metadata"

// segmentBytes is the size of a segment of the metadata log. Whole ones go once
// two snapshots cover their entries.
const segmentBytes = 4 << 20

var logOptions = storage.Options{SegmentBytes: segmentBytes, Synced: true}

// A Store keeps what Raft must not forget in metadata/ of a data directory:
// the log, an entry a batch, the vote, snapshots, and marks. It is used by one
// goroutine; an fsync or a write that fails, fails the directory.
type Store struct {
	// ClockSettled, if not nil, reports whether the time is good enough for Written.
	ClockSettled func() bool

	dir    *storage.Dir
	self   raft.Peer
	alone  bool // no other node can repair what is damaged here
	fresh  bool // there was nothing when it was opened
	logger *slog.Logger

	log       *storage.Log
	vote      *voteFile
	snapshots []snapshotFile // ascending; the newest two at most
	loaded    []byte         // state of the newest one, until State asks for it
	damage    mark
	renewal   mark // of the log, behind a snapshot
	staging   staging

	// What a shortage has left for the repeated Append to do.
	interrupted bool // reopen the log
	dropping    bool // finish the removal of conflicting entries

	written atomic.Int64 // see Written
	builder *wire.Builder
	now     mem.Now // of the turn
	full    error   // why there was no space the last time
}

// Open opens the metadata log in a data directory, or makes it if the
// directory is empty.
func Open(dir *storage.Dir, self raft.Peer, alone bool, logger *slog.Logger, now mem.Now) (*Store, error) {
	m := &Store{dir: dir, self: self, alone: alone, logger: logger, now: now,
		builder: wire.NewBuilder(wire.BuilderOptions{Topic: wire.MetadataTopic, MaxBytes: wire.MaxBatchBytes})}
	if err := m.open(); err != nil {
		return nil, m.Abort(err)
	}
	return m, nil
}

// Abort closes what is open, and says what err means for the node.
func (m *Store) Abort(err error) error {
	if errors.Is(err, wire.ErrCorrupt) || errors.Is(err, raft.ErrState) {
		err = fmt.Errorf("%w: %w; %s", ErrDamaged, err, remedy)
	}
	if errors.Is(err, storage.ErrSync) {
		m.dir.Fail(err)
	}
	m.Abandon()
	return fmt.Errorf("open %s: %w", m.path(), err)
}

func (m *Store) path() string { return m.dir.Path() + "/" + metadataName }

func (m *Store) open() error {
	if err := m.openLog(); err != nil {
		return err
	}
	if err := m.findSnapshots(); err != nil {
		return err
	}
	if err := m.damage.open(m.dir.FS(), m.path(), damagedName); err != nil {
		return err
	}
	if err := m.renewal.open(m.dir.FS(), m.path(), restartName); err != nil {
		return err
	}
	m.written.Store(max(m.lastEntryTime(), 0))
	m.fresh = m.log.View().End() == 0 && len(m.snapshots) == 0
	var err error
	m.vote, err = openVote(m.dir.FS(), m.path(), m.self, m.fresh)
	return err
}

// openLog opens the log, or makes it where there can have been none.
func (m *Store) openLog() (err error) {
	at := slices.IndexFunc(m.dir.Partitions(), func(p storage.FoundPartition) bool { return p.Path == m.path() })
	switch {
	case at >= 0:
		if err := m.dir.Partitions()[at].Err; err != nil {
			return fmt.Errorf("%w: %w", wire.ErrCorrupt, err)
		}
		if m.log, err = m.dir.Open(metadataName, metadataID, logOptions, m.now); err != nil {
			return err
		}
		if r := m.log.Recovery(); m.alone && (len(r.Damaged) > 0 || r.Lost > 0) {
			return fmt.Errorf("%w: %v", wire.ErrCorrupt, r)
		}
	case m.dir.Start().Empty:
		m.log, err = m.dir.Create(metadataName, metadataID, logOptions, m.now)
	default:
		err = fmt.Errorf("%w: it is missing, but %s holds partitions", wire.ErrCorrupt, m.dir.Path())
	}
	return err
}

// Load implements raft.Store. What it returns is durable, since opening the log and
// the vote made it so. It reads the newest whole snapshot and what follows it.
func (m *Store) Load() (raft.State, error) {
	s := raft.State{Vote: m.vote.vote()}
	newest, err := m.loadSnapshot()
	if err != nil {
		return s, err
	}
	if err := m.alignWith(newest); err != nil {
		return s, err
	}
	s.Snapshot, s.BaseIndex, s.BaseTerm = newest, newest.Index, newest.Term
	var bad error
	if s.Entries, bad, err = m.readEntries(newest.Index); err != nil {
		return s, err
	}
	if bad != nil {
		if m.alone {
			return s, bad
		}
		if err := m.damaged(bad); err != nil {
			return s, err
		}
	}
	s.Damaged = m.damage.index
	return s, m.checkVote(&s)
}

// damaged notes that what the log held cannot all be read. If files are shorter
// than they were, how much they held is unknown.
func (m *Store) damaged(bad error) error {
	m.logger.Warn("metadata entries are damaged; a leader has to replace them", "err", bad)
	until := raft.Index(m.log.View().End())
	if m.log.Recovery().Lost > 0 {
		until = unknownIndex
	}
	return m.damage.set(m.dir.FS(), max(until, m.damage.index))
}

// checkVote holds the vote against the log, a second witness of terms. Alone, a
// node whose newest vote is lost cannot have given it to another.
func (m *Store) checkVote(s *raft.State) error {
	last := s.BaseTerm
	if n := len(s.Entries); n > 0 {
		last = s.Entries[n-1].Term
	}
	switch {
	case s.Vote.Term >= last:
		return nil
	case m.alone:
		s.Vote = raft.Vote{Term: last}
		return nil
	}
	return fmt.Errorf("%w: the vote is of term %d, the log ends in term %d", raft.ErrState, s.Vote.Term, last)
}

// alignWith makes the log one that goes on where the newest snapshot ends. It does
// not yet if the process died while it installed that one. What the log holds
// before the snapshot's end is of no account, damaged or not.
func (m *Store) alignWith(s raft.Snapshot) error {
	v := m.log.View()
	switch at := OffsetOf(s.Index + 1); {
	case m.renewal.index == s.Index && s.Index > 0:
		return m.restart(s)
	case m.renewal.index == unknownIndex && s.Index > 0: // it may have been for this one
		if err := m.damaged(fmt.Errorf("%w: %s", wire.ErrCorrupt, m.renewal.name)); err != nil {
			return err
		}
		return m.restart(s)
	case at < v.Start() || m.alone && at > v.End():
		return fmt.Errorf("%w: the log has offsets %d to %d, the newest whole snapshot ends at %d", wire.ErrCorrupt, v.Start(), v.End(), at)
	case at > v.End():
		return m.restart(s)
	}
	return m.renewed()
}

// restart drops all entries and makes the log begin where the snapshot ends. A
// start finishes what is left of it.
func (m *Store) restart(s raft.Snapshot) error {
	at := OffsetOf(s.Index + 1)
	if err := m.classify(m.renewal.set(m.dir.FS(), s.Index)); err != nil {
		return err
	}
	if err := m.savePoint(m.log.ResetPoint(at)); err != nil {
		return err
	}
	if err := m.withReserve(func() error { return m.log.Reset(at) }); err != nil {
		return err
	}
	return m.renewed()
}

// renewed says that the log may be believed again.
func (m *Store) renewed() error {
	return m.withReserve(func() error { return m.renewal.remove(m.dir.FS(), m.path()) })
}

// truncate removes the entries from an offset on, durably.
func (m *Store) truncate(to wire.Offset) error {
	point := m.log.PointBelow(to)
	if err := m.savePoint(point); err != nil {
		return err
	}
	return m.withReserve(func() error { return m.log.Truncate(to) })
}

// Sync implements raft.Store.
func (m *Store) Sync() error {
	if err := m.syncVote(); err != nil {
		return err
	}
	return m.flush()
}

func (m *Store) syncVote() error {
	if err := m.vote.sync(); err != nil {
		m.dir.Fail(err)
		return err
	}
	return nil
}

func (m *Store) flush() error {
	switch durable, err := m.log.Flush(); {
	case noFiles(err):
		return m.classify(err)
	case err != nil:
		m.dir.Fail(err)
		return err
	case durable != m.log.View().End():
		panic(fmt.Sprintf("BUG: flushed to %d, the metadata log ends at %d", durable, m.log.View().End()))
	}
	return nil
}

// SetVote implements raft.Store.
func (m *Store) SetVote(v raft.Vote) error {
	return m.withReserve(func() error { return m.vote.set(v) })
}

// Repaired implements raft.Store.
func (m *Store) Repaired() error {
	return m.withReserve(func() error { return m.damage.remove(m.dir.FS(), m.path()) })
}

// SetNow gives the time of the operations that follow.
func (m *Store) SetNow(now mem.Now) { m.now = now }

// Close closes the store and returns the end of its log for a clean stop.
func (m *Store) Close() (storage.CleanEnd, error) {
	m.staging.drop(m.dir.FS())
	end, err := m.log.Close()
	return end, errors.Join(err, m.vote.file.Close())
}

// Abandon closes what is open, without a clean end.
func (m *Store) Abandon() {
	if m.log != nil {
		m.log.Close()
	}
	if m.vote != nil {
		m.vote.file.Close()
	}
}

// OffsetOf returns the log offset of the entry at an index.
func OffsetOf(i raft.Index) wire.Offset { return wire.Offset(i) - 1 }

// indexOf returns the index of the entry at an offset.
func indexOf(at wire.Offset) raft.Index { return raft.Index(at) + 1 }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Fresh reports whether the store was empty when it was opened.
func (m *Store) Fresh() bool { return m.fresh }

// Term returns the term of the stored vote.
func (m *Store) Term() raft.Term { return m.vote.vote().Term }

// Written returns when the newest entry was appended, in Unix milliseconds, or 0 if
// that is unknown. Any goroutine may call it.
func (m *Store) Written() int64 { return m.written.Load() }
