package fetchsession

import (
	"iter"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxPartitions bounds one session.
const maxPartitions = 1 << 16

// Epochs with a special meaning.
const (
	initialEpoch = 0  // starts a session
	finalEpoch   = -1 // a fetch without one
)

// A Key names a partition as its client does, by topic name or by topic id.
type Key struct {
	Topic   string
	TopicID [16]byte
	Number  int32
}

// A Partition is a client's position in one partition.
type Partition struct {
	Key
	Query protocol.FetchPartition

	id                 wire.PartitionID // while it is watched
	sent               [3]int64         // the high watermark, last stable offset and log start that the client has
	watched, forgotten bool
	served             bool // the last response had records
}

// A Session is the fetch state of a connection, for use by one goroutine. Each request
// calls Begin, Attach, Report for every result, and End.
type Session struct {
	Data   *dataplane.Plane
	Budget *mem.Budget // partitions in all sessions of the broker

	started int32 // sessions so far
	state

	// The result of Begin without a session, kept for its memory.
	listed []*Partition
}

// state is zero without a session.
type state struct {
	id, epoch           int32 // epoch is that of the last request
	byID, readCommitted bool
	partitions          map[Key]*Partition
	due                 []*Partition
	scratch             []*Partition // the result of Begin, until End
	watched             map[wire.PartitionID]*Partition
	watcher             *dataplane.Session
}

// Begin applies a request, and returns the partitions to read or an error for the
// whole response. They are valid until End. A full fetch that finds no space is served without a session.
func (s *Session) Begin(req *protocol.FetchRequest, byID bool) ([]*Partition, protocol.Code) {
	switch {
	case req.SessionEpoch == initialEpoch || req.SessionEpoch == finalEpoch:
		s.Close()
		if req.SessionEpoch == finalEpoch || !s.start(req, byID) {
			return s.list(req), protocol.OK
		}
	case s.id == 0 || req.SessionID != s.id:
		return nil, protocol.FetchSessionIDNotFound
	case req.SessionEpoch != s.epoch+1 || req.SessionEpoch < 0:
		return nil, protocol.InvalidFetchSessionEpoch
	case byID != s.byID:
		return nil, protocol.FetchSessionTopicIDError
	case req.ReadCommitted != s.readCommitted || !s.update(req):
		s.Close()
		return nil, protocol.FetchSessionIDNotFound
	}
	s.epoch = req.SessionEpoch
	s.scratch, s.due = s.due, s.scratch[:0]
	return s.scratch, protocol.OK
}

func listedIn(req *protocol.FetchRequest) iter.Seq[Partition] {
	return func(yield func(Partition) bool) {
		for _, t := range req.Topics {
			for _, q := range t.Partitions {
				if !yield(Partition{Key: Key{t.Name, t.ID, q.Partition}, Query: q, sent: [3]int64{-1}}) {
					return
				}
			}
		}
	}
}

func (s *Session) list(req *protocol.FetchRequest) []*Partition {
	n := 0
	for p := range listedIn(req) {
		if n == len(s.listed) {
			s.listed = append(s.listed, new(Partition))
		}
		*s.listed[n] = p
		n++
	}
	clear(s.listed[n:])
	s.listed = s.listed[:n]
	return s.listed
}

// Trim frees the memory that fetches without a session reuse.
func (s *Session) Trim() { s.listed = nil }

func (s *Session) start(req *protocol.FetchRequest, byID bool) bool {
	s.started = s.started%math.MaxInt32 + 1
	s.state = state{
		id: s.started, byID: byID, readCommitted: req.ReadCommitted,
		partitions: map[Key]*Partition{}, watched: map[wire.PartitionID]*Partition{}, watcher: s.Data.NewSession(),
	}
	if !s.update(req) {
		s.Close()
	}
	return s.id != 0
}

// update applies a request's changes, and reports whether they fit.
func (s *Session) update(req *protocol.FetchRequest) bool {
	for p := range listedIn(req) {
		if old := s.partitions[p.Key]; old != nil {
			if old.Query = p.Query; s.unwatch(old) {
				s.due = append(s.due, old)
			}
			continue
		}
		if len(p.Topic) > wire.MaxName || len(s.partitions) >= maxPartitions || !s.Budget.TryTake(1) {
			return false
		}
		added := new(p)
		s.partitions[p.Key], s.due = added, append(s.due, added)
	}
	for _, t := range req.Forgotten {
		for _, n := range t.Partitions {
			if p := s.partitions[Key{t.Name, t.ID, n}]; p != nil {
				s.unwatch(p)
				p.forgotten = true
				delete(s.partitions, p.Key)
				s.Budget.Give(1)
			}
		}
	}
	s.due = slices.DeleteFunc(s.due, func(p *Partition) bool { return p.forgotten })
	return true
}

func (s *Session) unwatch(p *Partition) (was bool) {
	if was, p.watched = p.watched, false; was {
		s.watcher.Forget(p.id)
		delete(s.watched, p.id)
	}
	return was
}

// Attach lets the watched partitions join f as they change. If there is no space to
// watch more, the session ends and f reads only its own positions.
func (s *Session) Attach(f *dataplane.Fetch) {
	if len(s.partitions) == 0 || s.watcher.Attach(f, uint32(s.epoch)+1) != nil {
		s.Close()
	}
}

// Changed returns a watched partition that has joined a fetch.
func (s *Session) Changed(id wire.PartitionID) *Partition { return s.watched[id] }

// Report takes a partition's result and returns whether the response needs it.
// caughtUp says that the data plane now watches it as id.
func (s *Session) Report(p *Partition, r *protocol.FetchResult, id wire.PartitionID, caughtUp bool) bool {
	if s.id == 0 {
		return true
	}
	if caughtUp {
		p.watched, p.id, s.watched[id] = true, id, p
	} else {
		s.unwatch(p)
		s.due = append(s.due, p)
	}
	old := p.sent
	p.sent, p.served = [3]int64{r.HighWatermark, r.LastStable, r.LogStart}, r.Records > 0
	return p.sent != old || p.served || r.Code != protocol.OK || r.PreferredReplica >= 0
}

// End returns the session's id, or 0. The partitions that got records go last in the
// next fetch, so that a backlog starves no other.
func (s *Session) End() int32 {
	served := s.scratch[:0]
	rest := slices.DeleteFunc(s.due, func(p *Partition) bool {
		if p.served {
			served = append(served, p)
		}
		return p.served
	})
	s.due = append(rest, served...)
	s.scratch = served
	return s.id
}

// Close ends the session, if there is one.
func (s *Session) Close() {
	if s.id != 0 {
		s.watcher.Close()
		s.Budget.Give(int64(len(s.partitions)))
		s.state = state{}
	}
}
