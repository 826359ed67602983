package worker

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// How long a fetch waits for records.
const (
	shortPoll = 10 * time.Millisecond
	longPoll  = 500 * time.Millisecond // a stopping worker waits for it, to give its records back
	// Each long poll that brings nothing is followed by one twice as long. So a busy
	// worker soon notices a frozen broker, and an idle one costs next to nothing.
	maxIdlePoll = 16 * time.Second
)

// startFetches divides the capacity among the brokers that have records, which take turns. The
// others get long polls that reserve nothing, so that an empty partition holds up no other.
func (w *Worker) startFetches() {
	capacity := w.capacity()
	free, productive := capacity, 0
	var ready []*session
	for _, s := range w.sessions {
		if !s.dry {
			productive++
		}
		switch {
		case s.fetch.busy && !s.fetch.overdue(w.now):
			free -= s.reserved
		case s.closing || s.interrupt.busy || !s.fetch.ready(w.now):
		case len(s.orphans) > 0 && !w.now.Before(s.reclaimAt):
			w.reclaim(s)
		case capacity > 0 && len(w.assigned[s.node]) > 0:
			ready = append(ready, s)
		}
	}
	slices.SortFunc(ready, func(a, b *session) int { return cmp.Compare(a.turn, b.turn) })
	for _, s := range ready {
		switch {
		case s.dry:
			s.reserved = 0
			w.fetch(s, capacity, s.poll)
		case len(w.assigned) == 1: // no other broker needs a turn
			s.reserved = capacity
			w.fetch(s, capacity, longPoll)
		case free > 0:
			s.reserved = min(free, (capacity+productive-1)/productive)
			free -= s.reserved
			w.fetch(s, s.reserved, shortPoll)
		}
	}
}

func (w *Worker) fetch(s *session, records int, wait time.Duration) {
	w.lastFetch++
	s.turn, s.rerouted, s.fetch.wait = w.lastFetch, false, max(wait-longPoll, 0)
	req, resp := w.newFetch(s, w.assigned[s.node], records, wait), new(wire.QueueFetchResponse)
	w.send(s, &s.fetch, req, resp, func() {
		s.dry, s.poll = w.fetched(s, req, resp) == 0, longPoll
		if s.dry && len(resp.Partitions) == 0 {
			s.poll = min(max(2*wait, longPoll), maxIdlePoll)
		}
	})
}

// maybeInterrupt ends an idle poll that is in the way. Any later fetch of the session does that,
// and one that only reclaims takes no new records. It is repeated, since it may overtake the poll.
func (w *Worker) maybeInterrupt(s *session) {
	if !s.idle() || !s.interrupt.ready(w.now) || !w.stopping() && !s.rerouted && len(s.orphans) == 0 {
		return
	}
	req := &wire.QueueFetchRequest{Group: w.Group, Member: w.Member, Session: s.number, MaxRecords: 1, Reclaim: true}
	resp := new(wire.QueueFetchResponse)
	s.interrupt.notBefore = w.now.Add(tickInterval)
	w.send(s, &s.interrupt, req, resp, func() { w.fetched(s, req, resp) })
}

// reclaim asks for the locks of the orphans, also in partitions that are no longer assigned.
func (w *Worker) reclaim(s *session) {
	orphans, partitions := slices.Collect(maps.Keys(s.orphans)), slices.Clone(w.assigned[s.node])
	for _, j := range orphans {
		partitions = append(partitions, j.ID)
	}
	slices.SortFunc(partitions, compareIDs) // the order of a map would keep a simulation from repeating
	req, resp := w.newFetch(s, partitions, wire.MaxQueueRecords, retryPause), new(wire.QueueFetchResponse)
	req.Reclaim, s.reserved, s.fetch.wait = true, 0, 0
	w.send(s, &s.fetch, req, resp, func() {
		if w.fetched(s, req, resp) == 0 {
			s.reclaimAt = w.now.Add(retryPause)
		}
		for _, j := range orphans {
			if s.orphans[j] && slices.Contains(resp.Reclaimed, j.ID) {
				w.drop(j)
			}
		}
	})
}

// newFetch returns a request that makes partitions those of the session.
func (w *Worker) newFetch(s *session, partitions []wire.PartitionID, records int, wait time.Duration) *wire.QueueFetchRequest {
	req := &wire.QueueFetchRequest{Group: w.Group, Member: w.Member, Session: s.number,
		MaxRecords: uint32(records), MaxWaitMillis: uint32(wait.Milliseconds())}
	wanted := make(map[wire.PartitionID]bool, len(partitions))
	for _, id := range partitions {
		if !s.partitions[id] && !wanted[id] {
			req.Add = append(req.Add, id)
			s.partitions[id] = false
		}
		wanted[id] = true
	}
	for id := range s.partitions {
		if !wanted[id] {
			req.Forget = append(req.Forget, id)
			s.partitions[id] = false
		}
	}
	slices.SortFunc(req.Forget, compareIDs)
	return req
}

func compareIDs(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (w *Worker) fetched(s *session, req *wire.QueueFetchRequest, resp *wire.QueueFetchResponse) (records int) {
	w.responses++
	for _, id := range req.Add {
		s.partitions[id] = true
	}
	for _, id := range req.Forget {
		delete(s.partitions, id)
	}
	s.keepAlive = max(min(time.Duration(resp.IdleMillis)*time.Millisecond/3, time.Second), tickInterval)
	for _, p := range resp.Partitions {
		if p.Code != wire.CodeOK {
			s.partitions[p.ID] = false
			w.partitionFailed(s, p.ID, p.Code)
		}
		t, exists := w.view.Topics[p.ID.Topic]
		if !exists {
			continue
		}
		for _, r := range p.Records {
			w.receive(s, Record{r, t.Name, p.ID, p.Redriven}, resp.LockMillis)
		}
		records += len(p.Records)
	}
	return records
}
