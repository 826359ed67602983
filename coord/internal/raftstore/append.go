package raftstore

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// togetherBytes bounds a batch that may share a flush with those before it,
	// inclusive: recovery looks into those (storage.Unsynced).
	togetherBytes = 128 << 10
	// writeBatches and writeBytes bound what is encoded for one write.
	writeBatches = 1024
	writeBytes   = 4 << 20
)

// Append implements raft.Store.
func (m *Store) Append(entries []raft.Entry) error {
	if err := m.reopenIfInterrupted(); err != nil {
		return err
	}
	if err := m.dropFrom(entries[0].Index); err != nil {
		return err
	}
	// No entry may be durable under a term that is not: it could be given a
	// second time.
	if err := m.syncVote(); err != nil {
		return err
	}
	for len(entries) > 0 {
		n, err := m.appendSome(entries)
		if err != nil {
			return err
		}
		entries = entries[n:]
	}
	return nil
}

// dropFrom durably removes the entries from first on. A removal that a shortage has stopped
// is repeated even if no such entry is left: a restart mark that stayed would make the next
// start discard everything appended since.
func (m *Store) dropFrom(first raft.Index) (err error) {
	switch end, n := m.log.View().End(), len(m.snapshots); {
	case OffsetOf(first) > end:
		panic(fmt.Sprintf("BUG: entry %d after offset %d", first, end))
	case OffsetOf(first) == end && !m.dropping:
	case n > 0 && first == m.snapshots[n-1].Index+1: // damage may stand before it
		err = m.restart(m.snapshots[n-1].Snapshot)
	default:
		err = m.truncate(OffsetOf(first))
	}
	m.dropping = err != nil
	return err
}

// reopenIfInterrupted recovers the log if a shortage kept it from undoing an append.
func (m *Store) reopenIfInterrupted() error {
	if !m.interrupted {
		return nil
	}
	m.log.Close() // only releases the files of a broken log
	return m.withReserve(func() error {
		log, err := m.dir.Open(metadataName, metadataID, logOptions, m.now)
		if err == nil {
			m.log, m.interrupted = log, false
		}
		return err
	})
}

// appendSome writes as many entries as go into one write and returns how many.
// A large one is the first of its flush.
func (m *Store) appendSome(entries []raft.Entry) (n int, err error) {
	v := m.log.View()
	unsynced := int64(v.End() - m.log.Flushed())
	if m.ClockSettled == nil || m.ClockSettled() {
		m.written.Store(m.now.Wall) // unlike the append time, it follows a clock that is set back
	}
	stamp := max(m.now.Wall, v.LastAppendTime())
	var batches []wire.Batch
	bytes := 0
	for n < len(entries) && n < writeBatches && (n == 0 || bytes+len(entries[n].Data) <= writeBytes) {
		e := &entries[n]
		if len(e.Data) > togetherBytes-wire.HeaderSize-64 && unsynced > 0 {
			if n > 0 {
				break
			}
			if err := m.flush(); err != nil {
				return 0, err
			}
			unsynced = 0
		}
		buf, err := m.encode(e, unsynced)
		if err != nil {
			return 0, err
		}
		defer buf.Release()
		b := wire.Batch(buf.B)
		b.Stamp(OffsetOf(e.Index), wire.Epoch(e.Term), stamp, false)
		batches = append(batches, b)
		n, bytes, unsynced = n+1, bytes+len(b), unsynced+1
	}
	return n, m.write(batches)
}

// encode returns the batch that an entry is.
func (m *Store) encode(e *raft.Entry, unsynced int64) (*mem.Buf, error) {
	value := e.Data
	if e.Kind == raft.Membership {
		value = appendMembers(nil, e.Data)
	}
	var hs []wire.Header
	if unsynced > 0 {
		hs = append(hs, storage.Unsynced(unsynced))
	}
	if _, err := m.builder.Add(m.Written(), []byte{byte(e.Kind)}, value, hs); err != nil {
		panic(fmt.Sprintf("BUG: metadata entry of %d bytes: %v", len(value), err))
	}
	return m.builder.Build()
}

// write appends batches, from the reserve if it must.
func (m *Store) write(bs []wire.Batch) error {
	return m.withReserve(func() error {
		_, err := m.log.AppendStamped(bs)
		m.interrupted = errors.Is(err, storage.ErrInterrupted)
		return err
	})
}
