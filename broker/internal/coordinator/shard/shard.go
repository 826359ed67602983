package shard

import (
	"bytes"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// MaxAppendBytes bounds the total Size of the records of one Append.
const MaxAppendBytes = wire.MaxBatchBytes - 1<<10

const (
	recordOverhead = 32
	maxQueuedBytes = 32 << 20 // above this, new requests get BUSY
	maxWaiters     = 1 << 16  // likewise

	// A leader that can commit nothing for cutOffAfter has probably been replaced.
	cutOffAfter = 2500 * time.Millisecond
)

// confirmKey marks the records that Confirm writes. Compaction keeps one.
var confirmKey = []byte{0}

// A Shard is a machine's access to its log and to time. Post may be called from
// any goroutine, everything else only from within the machine.
type Shard struct {
	slot    *slot
	machine Machine
	epoch   wire.Epoch
	started bool
	err     error // why it was closed

	replayed  wire.Offset
	committed wire.Offset
	end       wire.Offset // after the last queued record

	appends appendQueue
	waiters []waiter
	timers  map[*Timer]struct{} // those that are set

	probedAt time.Duration // see CutOff
	probing  bool
}

type waiter struct {
	end  wire.Offset
	done func(error)
}

// Now returns the broker's time.
func (s *Shard) Now() mem.Now { return s.slot.Now() }

// Partition returns the shard's number.
func (s *Shard) Partition() int32 { return s.slot.partition }

// Epoch returns the leader epoch in which the machine was loaded.
func (s *Shard) Epoch() wire.Epoch { return s.epoch }

// Post runs f in the machine, unless that is closed first.
func (s *Shard) Post(f func()) { s.slot.push(message{shard: s, run: func(Machine) { f() }}) }

// Append queues records, of which the log will hold all or none, and returns
// the offset of the first. The caller must not change their bytes afterwards.
func (s *Shard) Append(records ...Record) wire.Offset {
	first, size := s.end, 0
	for _, r := range records {
		size += r.Size()
	}
	if size > MaxAppendBytes {
		panic(fmt.Sprintf("BUG: append of %d bytes to a shard, the limit is %d", size, MaxAppendBytes))
	}
	if size == 0 {
		return first
	}
	s.appends.add(first, records, size)
	s.end += wire.Offset(len(records))
	return first
}

// Commit calls done once everything appended so far is committed, which may be
// at once. Callbacks run in call order. An error is COORDINATOR_UNAVAILABLE: the
// machine is closed, and its records may or may not survive.
func (s *Shard) Commit(done func(error)) {
	if s.err != nil || s.committed == s.end && len(s.waiters) == 0 {
		done(s.err)
		return
	}
	s.waiters = append(s.waiters, waiter{s.end, done})
}

// Confirm is Commit for reads that must not be stale. It waits for a batch sent
// after the call, which a deposed leader cannot commit.
func (s *Shard) Confirm(done func(error)) {
	if !s.appends.hasUnsent() {
		s.Append(Record{Key: confirmKey, Value: []byte{}})
	}
	s.Commit(done)
}

// CutOff reports, without waiting, whether this broker seems to have lost its
// followers. While it is being called, it writes a record now and then to find out.
func (s *Shard) CutOff() bool {
	now := s.Now().Mono
	if now-s.probedAt < cutOffAfter {
		return false
	}
	if s.probing {
		return true
	}
	s.probedAt, s.probing = now, true
	s.Confirm(func(error) { s.probing = false })
	return false
}

func (s *Shard) congested() bool {
	return s.appends.bytes > maxQueuedBytes || len(s.waiters) > maxWaiters
}

// Read passes committed records at or after from to f, until f returns false or
// about maxBytes were read, and returns the offset to continue at. The bytes are
// valid during the call of f. Read may wait for the disk.
func (s *Shard) Read(from wire.Offset, maxBytes int, f func(wire.Offset, Record) bool) (next wire.Offset, err error) {
	if from >= s.committed {
		return from, nil
	}
	batches, next, err := s.slot.Topic.Read(s.slot.partition, from, s.committed, maxBytes)
	if err != nil {
		return from, err
	}
	var decoder wire.Decoder
	defer decoder.Release()
	var current wire.Batch
	var searched int
	visit := func(r *wire.Record) error {
		if r.Offset < from || bytes.Equal(r.Key, confirmKey) || f(r.Offset, Record{r.Key, r.Value}) {
			searched = s.locate(current, searched, r.Offset, r.Value)
			return nil
		}
		next = r.Offset + 1
		return io.EOF
	}
	for b, err := range wire.Batches(batches) {
		if err == nil {
			err = b.Verify()
		}
		if err == nil && !b.Control() {
			current, searched = b, wire.HeaderSize
			err = b.Records(&decoder, visit)
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			return from, err
		}
	}
	return next, nil
}

func (s *Shard) close(err error) {
	s.err = err
	for t := range s.timers {
		t.Stop()
	}
	waiters := s.waiters
	s.waiters = nil
	for _, w := range waiters {
		w.done(err)
	}
	s.machine.Close(err)
}
