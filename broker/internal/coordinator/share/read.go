package share

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	readBytes     = 256 << 10
	maxGroupReads = maxReads / 4
	// maxReadAhead bounds the uncompressed bytes that the machine itself decodes in one turn.
	maxReadAhead = 1 << 20
	// minPrefetch is the least hand-out, in records, after which a read on another goroutine saves more than its wake-up costs.
	minPrefetch = 64
	// redrivePause is the time between looks at a retry topic that has nothing new.
	redrivePause = time.Second
)

// A reader feeds a machine's queues from their logs.
type reader struct {
	*env
	calls      *callTable
	partitions *partitionSet
	store      *store

	inFlight int // reads in the background
	first    int // the stream whose turn it is if they are too many
	decoded  int // bytes, by readAhead in this turn
}

// A readState is a stream's progress in reading its log.
type readState struct {
	end     wire.Offset // of the log, when the reader last saw it
	taken   int         // records, by the last fetch that took any
	busy    bool        // a read is in flight
	warm    bool        // readAhead has served the last fetch, so new records are left to the next fetch
	trouble trouble
}

// A selection says which records of a log a stream gets. A read under an earlier one is void.
type selection struct {
	readCommitted bool
	redriven      bool
	filter        *recordfilter.QueueFilter
}

func (e *env) selectionOf(s *stream) selection {
	return selection{e.settings.ReadCommitted || s.isRedriven(), s.isRedriven(), e.rulesFor(s).Filter}
}

// A reading is one read of a stream's log.
type reading struct {
	purpose queue.Purpose
	from    wire.Offset
	selection

	// These are valid after a success.
	code       wire.Code
	start, end wire.Offset
	batches    []*queue.Batch
}

// readAhead caches the next batches of a source just before a fetch takes so many records, if
// the log has them in memory. A background read would only serve the fetch after this one.
func (rd *reader) readAhead(s *stream, records int) {
	// With a filter, a single read could leave just a few records to share the hand-out's save.
	for rd.readOnce(s, records) && rd.rules.Filter != nil && rd.decoded+readBytes <= maxReadAhead {
	}
}

// readOnce reports whether it has added to the cache, and the log may have more.
func (rd *reader) readOnce(s *stream, records int) bool {
	from, missing := s.q.FirstMissing(records)
	if s.reads.busy || !missing {
		return false
	}
	r := reading{from: from, selection: rd.selectionOf(s)}
	s.reads.warm = rd.decoded < maxReadAhead && rd.Data.ReadCached(rd.position(s.id, from), r.readCommitted, func(result *wire.FetchResult) bool {
		for b, err := range wire.Batches(result.Data) {
			if err != nil {
				return false
			}
			rd.decoded += b.RecordsLength()
		}
		return rd.decoded <= maxReadAhead && r.decode(result) == nil
	})
	if !s.reads.warm || len(r.batches) == 0 {
		return false
	}
	s.reads.trouble.note(nil, rd.now.Mono)
	rd.cache(s, &r)
	return r.batches[len(r.batches)-1].Next < r.end
}

// prefetch has another goroutine copy and decode the next batches of a stream whose fetches take many records.
// That is a quarter of a busy machine's work, which readAhead would otherwise do for the next fetch.
// It gives way to the reads that the stream or other groups need.
func (rd *reader) prefetch(s *stream) {
	taken := s.reads.taken
	if taken < minPrefetch || s.reads.busy || !s.reads.warm {
		return
	}
	from, due := s.q.NextPrefetch(2 * taken)
	v, _, err := rd.Data.Reader(s.id)
	if !due || err != nil || v.Bound()-from < minPrefetch || rd.readBudget.Used() >= maxReads/2 || !rd.readBudget.TryTake(1) {
		return
	}
	r, at := &reading{from: from, selection: rd.selectionOf(s)}, rd.position(s.id, from)
	s.reads.busy = true
	_, finish := rd.calls.begin(s.id, func(err error) {
		rd.readBudget.Give(1)
		s.reads.busy, s.partition.dry = false, false
		s.reads.warm = err == nil && s.closed == nil && r.selection == rd.selectionOf(s) && len(r.batches) > 0
		if s.reads.warm {
			rd.cache(s, r)
		}
	})
	read := func() {
		if rd.Data.ReadCached(at, r.readCommitted, func(result *wire.FetchResult) bool { return r.decode(result) == nil }) {
			finish(nil)
		} else {
			finish(wire.CodeBusy) // an ordinary read follows, and reports any error
		}
	}
	if !rd.Data.CPU().Submit(read, func() { finish(dataplane.ErrPanic) }) {
		finish(wire.CodeBusy)
	}
}

// lags reports whether a source has records that its queue has yet to get from a read.
func (rd *reader) lags(s *stream) bool {
	v, _, err := rd.Data.Reader(s.id)
	return s.reads.busy || err == nil && s.q.Cache.WantsRead() && s.q.Next() < v.Bound()
}

// refreshEnds brings the sources' ends up to date for fairShare.
func (rd *reader) refreshEnds() {
	for _, p := range rd.partitions.list {
		if p.dry || !p.loaded() {
			continue
		}
		if v, _, err := rd.Data.Reader(p.id); err == nil {
			p.streams[source].reads.end = v.End
		}
	}
}

// advance gives the streams their turns, within the limits of the group and the broker.
// One read is outside the broker's limit, so that slow reads of other groups stop none.
func (rd *reader) advance() {
	rd.partitions.eachStream(rd.prefetch)
	const each = len(partition{}.streams)
	streams := each * len(rd.partitions.list)
	for n := range streams {
		at := (rd.first + n) % streams
		s := rd.partitions.list[at/each].streams[at%each]
		if s == nil || s.q == nil || s.reads.busy || !s.q.Cache.WantsRead() {
			continue
		}
		if rd.inFlight == maxGroupReads || rd.inFlight > 0 && !rd.readBudget.TryTake(1) {
			rd.first = at
			rd.wakeBy(rd.now.Mono + retryPause)
			return
		}
		rd.inFlight++
		if !rd.read(s) {
			rd.endRead()
		}
	}
}

func (rd *reader) endRead() {
	rd.inFlight--
	if rd.inFlight > 0 {
		rd.readBudget.Give(1)
	}
}

// read starts the read that a stream needs and returns true, or else waits for new records.
func (rd *reader) read(s *stream) bool {
	atEnd := !s.isRedriven() && rd.awaitRecords(s)
	purpose, from, ok := s.q.NextRead(atEnd || s.reads.warm, rd.now.Mono)
	if !ok {
		return false
	}
	r := &reading{purpose: purpose, from: from, selection: rd.selectionOf(s)}
	s.reads.busy = true
	rd.calls.fetch(s.id, r, nil, func(err error) { rd.finishRead(s, r, err) })
	return true
}

// position describes a read of a partition from an offset.
func (e *env) position(id wire.PartitionID, from wire.Offset) wire.FetchPartition {
	return wire.FetchPartition{
		Topic: id.Topic, Partition: id.Partition, Offset: from,
		Epoch: e.image.Partition(id).LeaderEpoch, LastEpoch: wire.NoEpoch, MaxBytes: readBytes,
	}
}

func (r *reading) decode(result *wire.FetchResult) (err error) {
	r.code, r.start, r.end = result.Code, result.LogStart, result.End
	if r.code != wire.CodeOK && r.code != wire.CodeOutOfRange {
		return r.code
	}
	r.batches, err = queue.Decode(r.from, result.Data, result.Aborted, r.redriven)
	return cmp.Or(err, queue.Filter(r.batches, r.filter))
}

// awaitRecords reports whether the scan has reached the end of the local log, and then waits for more.
func (rd *reader) awaitRecords(s *stream) bool {
	p := s.partition
	v, replica, err := rd.Data.Reader(p.id)
	if err != nil {
		return false
	}
	bound := v.Bound()
	if rd.settings.ReadCommitted {
		bound = min(bound, v.Stable)
	}
	if next := s.q.Next(); next < bound || next > v.End {
		return false
	}
	if era := rd.eraOf(s, v.Epoch); rd.rules.Strict && era > 0 && v.MayLack(v.Epoch-1) {
		rd.wakeBy(rd.now.Mono + tickInterval) // another leader could still commit records of an earlier era here
	} else if v.Leading && s.q.Next() >= v.EpochStart {
		s.q.Reach(era)
	}
	if p.waiting { // only now, since a seek may have moved the scan back under the waiter
		return true
	}
	if p.waiter.Err() != nil { // the partition has too many waiters, so the ticks look again
		p.waiter = repl.Waiter{Wake: p.waiter.Wake}
		p.awaitAfter = rd.now.Mono + tickInterval
	}
	if rd.now.Mono >= p.awaitAfter {
		p.waiter.From = v.Committed
		p.waiting = replica.Await(&p.waiter) == nil
	}
	return true
}

func (rd *reader) finishRead(s *stream, r *reading, err error) {
	rd.endRead()
	s.reads.busy = false
	if s.closed != nil {
		return
	}
	s.partition.dry = false
	s.reads.trouble.note(err, rd.now.Mono)
	pause := retryPause
	switch {
	case err != nil:
		pause = s.reads.trouble.pause(rd.now.Mono)
	case r.selection != rd.selectionOf(s):
		return
	case r.from < r.start:
		s.q.DropBelow(r.start)
		return
	case r.code == wire.CodeOutOfRange && r.from > r.end: // a seek, or the state of a copy that is behind
		st := s.q.Snapshot(rd.now)
		st.Clip(r.end)
		rd.store.restart(s, st)
		return
	case len(r.batches) > 0:
		rd.cache(s, r)
		return
	case s.isRedriven():
		pause = redrivePause
	}
	s.q.Postpone(r.purpose, rd.now.Mono+pause)
}

func (rd *reader) cache(s *stream, r *reading) {
	for _, b := range r.batches {
		if b.Stored != nil && !s.isRedriven() {
			b.Era = rd.eraOf(s, b.Stored.LeaderEpoch())
		}
	}
	s.reads.end = r.end
	s.q.Add(r.batches, rd.now.Mono)
}
