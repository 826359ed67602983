package share

import (
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// handOut gives records to the idle members before those that fetch ahead, and else to the longest wait first.
func (dp *dispatcher) handOut() {
	wet, idle := dp.partitions.hasRecords(), 0
	for _, r := range dp.requests {
		if r.taking && !r.session.pace.working {
			idle++
		}
	}
	if wet && idle > 1 {
		dp.reader.refreshEnds()
	}
	for _, working := range []bool{false, true} {
		for _, r := range dp.requests {
			if !r.taking || r.session.pace.working != working {
				continue
			}
			if wet || !r.tried {
				dp.take(r, min(dp.fetchLimit(r.session, r.MaxRecords), r.session.fairShare(idle)))
				wet = dp.partitions.hasRecords()
			}
			idle--
		}
	}
}

// take fills a fetch from the session's partitions, each of which is first in turn.
func (dp *dispatcher) take(r *request, records int) {
	s := r.session
	t := queue.Taker{Holder: s.holder, Records: records, Bytes: r.MaxBytes, Resumes: r.Concurrent}
	r.tried = true
	for n := 0; n < len(s.entries) && t.Records > 0; n++ {
		e := s.entries[(s.first+n)%len(s.entries)]
		if e.failure() != nil {
			wait := errorWait
			if e.served { // a new error is reported at once, since a leader that shuts down has little time to name its successor
				wait = 0
			}
			r.until, e.served = min(r.until, dp.now.Mono+wait), false
			continue
		}
		e.served = true
		p := e.partition
		if p != nil {
			p.want()
		}
		if p == nil || !p.loaded() {
			continue
		}
		if !p.dry || e.settled != p.streams {
			limit, err := dp.Data.AdmitRead(r.Caller, dp.image, e.id, int64(t.Bytes), dp.now)
			if err == nil { // else a quota is used up, and the next tick tries again
				t.Bytes = int(limit)
				dp.takeFrom(r, e, &t)
			}
			r.tried = r.tried && e.settled == p.streams
		}
		if t.Taken == 0 && dp.now.Mono < r.readUntil && dp.reader.lags(p.streams[source]) {
			r.tried = false
			dp.wakeBy(r.readUntil)
			return
		}
	}
	if t.Taken > 0 {
		r.taken = t.Taken
		s.first = (s.first + 1) % len(s.entries)
	}
}

// takeFrom takes redriven records or else new ones, since a response has one ascending list per partition.
func (dp *dispatcher) takeFrom(r *request, e *entry, t *queue.Taker) {
	p, served := e.partition, t.Taken > 0
	for label, offset := range e.labels {
		if s := p.streams[redriven]; s == nil || !s.q.HoldsAt(t.Holder, offset) {
			delete(e.labels, label)
		}
	}
	namedAt, leaving := p.leaving[t.Holder.Member]
	t.Reclaim = r.Reclaim || leaving && !dp.due(namedAt+leavingFor)
	for _, i := range []int{p.first, 1 - p.first} {
		s := p.streams[i]
		if s == nil {
			continue
		}
		if i == source && !t.Reclaim {
			dp.reader.readAhead(s, t.Records)
		}
		t.Refuses, t.Inherits = dp.exclusion(e, i, t.Holder), false
		picks := s.q.Take(t, dp.now.Mono)
		if !t.Inherits {
			e.settled[i] = s
		}
		if len(picks) > 0 {
			r.Deliveries = append(r.Deliveries, Delivery{e.id, nil, picks, i == redriven, s, s.await(), dp.now.Mono, e})
			s.reads.taken = len(picks)
			if !s.q.Retried() {
				p.fullFrom = 0
			}
			p.first = redriven
			if i == redriven && s.q.Retried() { // a redriven record that keeps failing must not starve the source
				p.first = source
			}
			return
		}
	}
	if t.Reclaim { // the partition may have other records, so it is not dry
		return
	}
	p.streams[source].reads.warm = p.streams[source].reads.warm && served
	p.dry = !served && len(e.labels) == 0
	if !p.streams[source].q.Full() {
		p.fullFrom = 0
	} else if p.fullFrom == 0 {
		p.fullFrom = dp.now.Mono
	}
}

// exclusion returns what keeps the two streams of a partition apart, or nil. A member must not hold
// two records under one offset. With order by key, a redriven record waits for a later one that
// is being worked on, and the rest of its key waits for it.
func (dp *dispatcher) exclusion(e *entry, stream int, h state.Holder) func(queue.Pick) bool {
	main, retries := e.partition.streams[source], e.partition.streams[redriven]
	if retries == nil || stream == source && retries.q.Len()+retries.q.Parked() == 0 {
		return nil
	}
	other := [2]*queue.Queue{source: retries.q, redriven: main.q}[stream]
	var locked, taken = map[uint64]bool(nil), map[wire.Offset]bool(nil)
	known, asked := true, false
	return func(p queue.Pick) bool {
		if !asked && dp.rules.ByKey {
			locked, known = other.LockedKeys()
		}
		asked = true
		label, key := p.Label(), p.Ref().Key
		waits := !known || locked[key] || stream == source && retries.q.MayHaveKey(key)
		if _, held := e.labels[label]; held || waits && !p.Inherited {
			return true
		}
		if stream == source {
			return false
		}
		if taken == nil {
			taken = map[wire.Offset]bool{}
		}
		refused := taken[label] || main.q.HoldsAt(h, label)
		taken[label] = true
		return refused
	}
}

// fetchLimit returns how many records a fetch may take. A member that fetches while it holds records, as
// franz-go does, has two buffers for each leader.
func (dp *dispatcher) fetchLimit(s *session, asked int) int {
	whole, half := s.pace.limit(asked, dp.store.leaders), s.pace.limit(asked, 2*max(dp.store.leaders, 1))
	if half == whole || asked < minHalved || s.pace.records == 0 {
		return whole
	}
	for _, e := range s.entries {
		if p := e.partition; p != nil && p.loaded() && p.streams[source].q.Holds(s.holder) {
			return half
		}
	}
	return whole
}
