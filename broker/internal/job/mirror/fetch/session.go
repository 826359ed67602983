package fetch

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/wire"
)

// mergeAfter is for how long a source broker must have sent no records before one route watches all its partitions.
const mergeAfter = 10 * time.Second

// A session is the fetch session of one route. A partition that has caught up rests in it: the source
// watches its position, and the fetcher neither names nor visits it. Waking a partition is always safe,
// since results for positions that no longer rest are ignored.
type session struct {
	id       uint64
	sequence uint32                          // of the last request; 0: the next one starts afresh
	resting  map[wire.PartitionID]*partition // by their ids in the source
	syncedAt int64                           // as in partition, for those that rest
	index    wire.Offset                     // of the source broker's metadata at the last request
	activeAt time.Duration                   // when a fetch last had a result
	merged   bool                            // it has the partitions of its broker's other routes
}

func (p *partition) sourceID() wire.PartitionID {
	return wire.PartitionID{Topic: p.SourceTopic, Partition: p.ID.Partition}
}

func (p *partition) lastSynced() int64 {
	if p.restsIn != nil {
		return p.restsIn.syncedAt
	}
	return p.syncedAt
}

// mayRest reports whether the source watches f's position, and nothing else is left to do. A
// handler's topic must first follow the source's trim, which waits for a cut.
func (f fetched) mayRest(data *dataplane.Plane) bool {
	unmoved := f.result.CaughtUp(false) && f.result.Next == f.from && f.from == f.end && f.overlap == nil
	if !unmoved || f.Error != "" || f.suspicion != nil || !f.current || f.fence != (fence{}) {
		return false
	}
	return !meta.IsHandlerTopic(f.Topic) || data.View(f.replica).Start >= f.result.LogStart
}

// rest follows a fetch whose results have been applied. If the session ends, it returns the partitions that rested in it.
func (r *Fetcher) rest(to upstream.Route, s *session, results []fetched) (roused []*partition) {
	if s.id == 0 || s.sequence == 0 {
		return r.endSession(s)
	}
	for _, f := range results {
		s.activeAt = r.Now().Mono
		if f.retired {
			continue
		}
		// A locate may have ended during the fetch.
		routed := f.addr == to.Addr && f.sourceEpoch == f.fetchedEpoch && (s.merged || f.route() == to)
		if routed && f.mayRest(r.Data) && nextFence(r.image, f.ID, f.sourceMeta) == (fence{}) {
			f.restsIn, s.resting[f.sourceID()] = s, f.partition
			r.unlocated[f.Topic] = true // it may have changed before the source began to watch
		} else if s.merged {
			return r.endSession(s)
		}
	}
	return nil
}

// rouse ends p's rest, if any.
func (r *Fetcher) rouse(p *partition) {
	if p.restsIn == nil {
		return
	}
	delete(p.restsIn.resting, p.sourceID())
	p.syncedAt, p.restsIn = p.lastSynced(), nil
	if !p.listed {
		p.listed, r.awake, r.routes[p.route()] = true, append(r.awake, p), append(r.routes[p.route()], p)
	}
}

func (s *session) partitions() []*partition {
	return slices.SortedFunc(maps.Values(s.resting), func(a, b *partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
}

// endSession returns the partitions that rested in s.
func (r *Fetcher) endSession(s *session) []*partition {
	all := s.partitions()
	for _, p := range all {
		r.rouse(p)
	}
	s.sequence, s.merged = 0, false
	return all
}

// claim returns for each of a response's woken positions its partition, which is then busy, or nil.
func (r *Fetcher) claim(s *session, resp *wire.MirrorFetchResponse, sent int64) []*partition {
	claimed := make([]*partition, len(resp.Woken))
	for i, q := range resp.Woken {
		p := s.resting[wire.PartitionID{Topic: q.Topic, Partition: q.Partition}]
		if p == nil {
			continue
		}
		r.rouse(p)
		if q == p.fetchPosition(q.MaxBytes) {
			r.occupy(p)
			claimed[i] = p
		}
	}
	if resp.Session != 0 && len(resp.Woken) < wire.MaxSessionResults { // else more may have changed
		s.syncedAt = sent
	}
	s.id, s.index = resp.Session, resp.Index
	return claimed
}

// maybeMerge returns the partitions that a broker's fullest route takes over with the fetch that it is
// about to start, so that an idle broker gets one request at a time. Any change divides them again.
func (r *Fetcher) maybeMerge(to upstream.Route) (taken []*partition) {
	own := r.sessions[to]
	if own == nil || own.sequence == 0 {
		return nil
	}
	var others []upstream.Route
	count := len(own.resting)
	for n := range connectionsPerBroker {
		other := upstream.Route{Addr: to.Addr, Number: n}
		s := r.sessions[other]
		if len(r.routes[other]) > 0 || s != nil && (r.Now().Mono-s.activeAt < mergeAfter || len(s.resting) > len(own.resting)) {
			return nil
		}
		if s != nil && s != own {
			others, count = append(others, other), count+len(s.resting)
		}
	}
	if count > wire.MaxCount/2 {
		return nil
	}
	for _, other := range others {
		taken, r.unused[other] = append(taken, r.endSession(r.sessions[other])...), true
		delete(r.sessions, other)
	}
	own.merged = own.merged || len(taken) > 0
	return taken
}

// split undoes a merge, so that a slow append holds up only its own route. The routes of the busy
// partitions follow when the flight ends, or they would begin to wait without those.
func (r *Fetcher) split(s *session, busy []*partition) {
	var held [connectionsPerBroker]bool
	for _, p := range busy {
		held[p.routeNumber] = true
	}
	for _, p := range s.partitions() {
		if !held[p.routeNumber] {
			r.rouse(p)
		}
	}
	s.sequence = 0
	r.pull()
}

// leadersKnow reports whether the source's leaders have its metadata up to index. They have then
// ended the sessions of the partitions that they no longer led.
func (r *Fetcher) leadersKnow(index wire.Offset) bool {
	for _, s := range r.sessions {
		if s.index < index && len(s.resting) > 0 {
			return false
		}
	}
	return true
}
