package delay

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

// A Span is consecutive records of a stored page, which never changes.
type Span struct {
	Page            wire.Offset
	Position, Count int32
	Denied          bool  // their writer may not write to the target
	Holes           Holes // of the page; Count leaves them out
}

// Pending is what one target has yet to receive.
type Pending struct {
	Target wire.PartitionID
	Spans  []Span
	Staged bool // an open transaction may change that

	// The records of a release under way are pending unless the target has the batch with this header.
	Releasing []Span
	Header    wire.Batch
}

// A Backlog is the part of a delay topic's partition that has not been taken.
type Backlog struct {
	Route
	From          wire.Offset
	FirstSerial   int64
	MaxBatchBytes int
	Writer        Writer
	Sealed        bool // the target is, so the backlog only grows
	Cancels       bool `json:",omitzero"` // always set; a broker of 0.7.0 would otherwise ignore the tombstones
	Grown         bool `json:",omitzero"` // see Route.grown
	Denied        bool `json:",omitzero"` // its records may not be delivered, so only its tombstones count
}

// A Snapshot is the state of some topics in one shard.
type Snapshot struct {
	Targets  []Pending
	Backlogs []Backlog
	Kept     []Forwarded // they may cancel records of the Backlogs
}

// Mirrors may hold a shard's releases for this much of each second on average, and for
// maxPauseBurst at once. What falls due meanwhile leaves in one batch afterwards.
const (
	maxPausePerSecond = 250 * time.Millisecond
	maxPauseBurst     = time.Second
)

// Snapshot describes the topics, and the routes into them, and begins no release until Release or
// for d. It calls taken at once and, if that got no error, replicated once the state is durable.
func (c *Coordinator) Snapshot(
	n int32, token wire.UUID, d time.Duration, topics func(wire.TopicID) bool, routes []Route,
	taken func(Snapshot, error), replicated func(error),
) {
	c.shards.DoAt(n, func(m *machine) {
		began := m.shard.Now()
		if wait := m.pauses.Wait(began); wait > 0 {
			taken(Snapshot{}, &wire.Error{Code: wire.CodeQuota, Message: "cuts have held deliveries for as long as they may", RetryAfter: wait})
			return
		}
		s, err := m.snapshot(topics, routes)
		if err == nil {
			m.hold.Begin(m.shard, token, d, func() {
				now := m.shard.Now()
				m.pauses.Take(now, (now.Mono - began.Mono).Microseconds())
				m.armAll()
			})
			m.shard.Commit(replicated)
		}
		taken(s, err)
	}, func(err error) { taken(Snapshot{}, err) })
}

func (m *machine) snapshot(topics func(wire.TopicID) bool, routes []Route) (s Snapshot, _ error) {
	for _, t := range m.targets {
		// Another shard's target only has undeliverable records passing through.
		if !topics(t.id.Topic) || t.pending+t.staged == 0 || m.c.Shard(t.id) != m.shard.Partition() {
			continue
		}
		if t.intent != nil && t.intent.batch == nil {
			if err := m.rebuild(t); err != nil {
				return s, err
			}
		}
		s.Targets = append(s.Targets, t.describe(m.pages, m.c.config.Authorize))
	}
	var err error
	s.Backlogs, err = m.intakes.backlogs(routes)
	s.Kept = m.intakes.kept.list(s.Backlogs)
	return s, err
}

func (t *target) describe(pages map[wire.Offset]*page, authorize func(Writer, wire.TopicID) error) Pending {
	denied := map[writer]bool{}
	span := func(p *page, position, count int32) Span {
		if _, known := denied[p.writer]; !known {
			denied[p.writer] = authorize(p.writer.Value(), t.id.Topic) != nil
		}
		return Span{p.offset, position, count, denied[p.writer], p.holes}
	}
	d := Pending{Target: t.id, Staged: t.inTxn(), Spans: make([]Span, len(t.pages))}
	for i, p := range t.pages {
		d.Spans[i] = span(p, p.position, p.count)
	}
	if t.intent != nil {
		d.Header = t.intent.batch[:wire.HeaderSize]
		for _, s := range t.intent.sources {
			d.Releasing = append(d.Releasing, span(pages[s.page], s.position, s.count))
		}
	}
	return d
}

// backlogs returns those of the routes whose targets belong to this shard.
func (s *intakes) backlogs(routes []Route) (all []Backlog, err error) {
	m, config := s.m, &s.m.c.config
	for _, r := range routes {
		if m.c.Shard(r.TargetPartition()) != m.shard.Partition() {
			continue
		}
		b := Backlog{Route: r, FirstSerial: int64(m.nextOffset())*wire.MaxScheduleRecords + int64(len(all))*maxBacklogBytes}
		if b.MaxBatchBytes, b.Writer, err = config.Topics.Admit(r); b.MaxBatchBytes == 0 { // else only the disk is full
			return nil, err
		}
		if !r.mayTake(config.Topics.Image()) {
			return nil, wire.Errorf(wire.CodeBusy, "a delay topic is new, or is changing its target")
		}
		b.Cancels, b.Grown = true, r.grown(config.Topics.Image())
		b.Sealed = m.frozen(r.TargetPartition()) != nil
		if in := s.all[r]; in != nil {
			b.From = in.stored.offset
		}
		b.Denied = config.Authorize(b.Writer, r.Target) != nil
		all = append(all, b)
	}
	return all, nil
}

// maxBacklogBytes bounds the records of a Backlog, which travel inside a cut.
const maxBacklogBytes = 4 << 20

// ErrBacklog says that a Backlog is too large for a cut.
var ErrBacklog = wire.Errorf(wire.CodeBusy, "too many of its records have not been taken")

// Untaken is what the committed records of a Backlog do.
type Untaken struct {
	Records   [][]wire.MovedDelay   // in pieces that Import accepts
	Cancelled [][]wire.CancelledKey // in pieces for CancelCopied; these concern the serials below FirstSerial
}

// Untaken leaves out the records that are undeliverable, or cancelled within the backlog.
// read returns the next batches, and none at the end. It may wait for the disk, and so does Untaken.
func (c *Coordinator) Untaken(b Backlog, read func() ([]byte, error)) (u Untaken, _ error) {
	committed, err := committedBatches(read)
	if err != nil {
		return u, err
	}
	var es []entry
	for next, size := (position{offset: b.From}), 0; ; {
		st := step{next: next, firstSerial: b.FirstSerial, maxBatchBytes: b.MaxBatchBytes, clock: c.config.Clock, now: c.Now().Wall}
		st.delayLead = c.batchLead
		for len(committed) > 0 && !st.full() {
			if err := st.read(&wire.FetchResult{Data: committed[0]}); err != nil {
				return u, err
			}
			if st.next.offset >= committed[0].NextOffset() {
				committed = committed[1:]
			}
		}
		es, next = st.uncancelled(append(es, st.valid...), make([]bool, len(st.keys))), st.next
		if len(st.keys) > 0 {
			u.Cancelled = append(u.Cancelled, st.keys)
		}
		b.FirstSerial += st.count()
		if size += st.bytes; size > maxBacklogBytes {
			return u, ErrBacklog
		}
		if len(committed) == 0 {
			u.Records = splitForImport(es, b.Writer)
			return u, nil
		}
	}
}

// committedBatches goes by the markers among the batches, since later ones are not part of the cut.
func committedBatches(read func() ([]byte, error)) (committed []wire.Batch, _ error) {
	open := map[wire.ProducerID][]wire.Batch{}
	for size := 0; size <= maxBacklogBytes; {
		data, err := read()
		if err != nil || len(data) == 0 {
			slices.SortFunc(committed, func(a, b wire.Batch) int { return cmp.Compare(a.BaseOffset(), b.BaseOffset()) })
			return committed, err
		}
		size += len(data)
		for b, err := range wire.Batches(data) {
			if err != nil {
				return nil, err
			}
			producer, _, _ := b.Producer()
			switch marker, ends := b.Marker(); {
			case ends && marker.Commit:
				committed = append(committed, open[producer]...)
				fallthrough
			case ends:
				delete(open, producer)
			case b.Transactional():
				open[producer] = append(open[producer], b)
			default:
				committed = append(committed, b)
			}
		}
	}
	return nil, ErrBacklog
}

func splitForImport(es []entry, w Writer) (pieces [][]wire.MovedDelay) {
	slices.SortFunc(es, func(a, b entry) int { return a.compare(b.rank) })
	var piece []wire.MovedDelay
	size := 0
	for _, e := range es {
		n := len(e.body) + len(w.User) + len(w.Via)
		if len(piece) == maxExportRecords || len(piece) > 0 && size+n > maxExportBytes {
			pieces, piece, size = append(pieces, piece), nil, 0
		}
		piece = append(piece, wire.MovedDelay{Due: e.due, Serial: e.serial, Body: e.body, User: w.User, Via: w.Via})
		size += n
	}
	if len(piece) > 0 {
		pieces = append(pieces, piece)
	}
	return pieces
}

// A PageID names a page of a target. In a source the number is the page's offset; in a
// standby, the mirror chooses it.
type PageID struct {
	Target wire.PartitionID
	Number int64
}

// maxPageReads bounds how long ReadPages occupies a shard.
const maxPageReads = 128

// ReadPages returns the first few of some pages of one shard, which are in ascending order. It also
// finds those that have been replaced since a snapshot, until compaction removes them.
func (c *Coordinator) ReadPages(ids []PageID, done func([][]byte, error)) {
	c.shards.DoAt(c.Shard(ids[0].Target), func(m *machine) {
		var pages [][]byte
		size := 0
		more := func() bool { return len(pages) < len(ids) && size < maxExportBytes }
		for reads := 0; reads < maxPageReads && more(); reads++ {
			before := len(pages)
			_, err := m.shard.Read(wire.Offset(ids[before].Number), 1, func(offset wire.Offset, r shard.Record) bool {
				id, isPage := ids[len(pages)], len(r.Key) > 0 && r.Key[0] == pageKind && len(r.Value) > pageHeaderBytes
				if int64(offset) == id.Number && isPage && readPartition(wire.NewReader(r.Value)) == id.Target {
					pages, size = append(pages, bytes.Clone(r.Value)), size+len(r.Value)
				}
				return more()
			})
			if err != nil || len(pages) == before {
				done(nil, cmp.Or(err, errPageGone))
				return
			}
		}
		done(pages, nil)
	}, func(err error) { done(nil, err) })
}

var errPageGone = wire.Errorf(wire.CodeUnknownDelay, "a page of delayed records was replaced before it was copied")
