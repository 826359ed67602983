package share

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/wire"
)

// A dispatcher holds the members' requests until it can respond. It applies their acknowledgements
// (acks.go) and locks records for their fetches (handout.go).
type dispatcher struct {
	*env
	partitions *partitionSet
	sessions   *sessionTable
	store      *store
	reader     *reader

	requests []*request // oldest first
}

// accept begins to serve a request, and reports whether the request has a session.
func (dp *dispatcher) accept(req *Request, done func(*Response, error)) bool {
	r := &request{Request: req, done: done, until: dp.now.Mono + storeTimeout}
	dp.requests = append(dp.requests, r)
	s, err := dp.sessions.resolve(req)
	if err == nil && req.MaxRecords+len(req.Add)+len(req.Forget) > 0 {
		if err = dp.sessions.update(s, r); err != nil {
			dp.sessions.end(s, err)
		}
	}
	if err != nil {
		r.fail(err)
		return false
	}
	r.session, r.Session = s, s.holder
	for i, acks := range req.Acks {
		r.AckErrors = append(r.AckErrors, dp.acknowledge(r, i, acks))
	}
	if req.Epoch != CloseEpoch {
		r.lingersUntil = dp.now.Mono + dp.lingerOf(req)
	}
	switch {
	case req.Epoch == CloseEpoch:
		dp.sessions.end(s, nil)
		dp.partitions.unlock(func(h state.Holder) bool { return h.Member == s.holder.Member })
		dp.partitions.eachStream(func(st *stream) { r.stores = append(r.stores, ackStore{-1, st, st.await()}) })
	case req.MaxRecords > 0:
		if s.fetch != nil {
			s.fetch.cancel(dp.now.Mono)
		}
		s.fetch, r.taking, r.until = r, true, dp.now.Mono+min(req.MaxWait, maxWait)
		r.checkAt = dp.nextAckCheck(s)
		if dp.store.backlog && dp.store.leaders > 1 && !req.Concurrent {
			r.until = min(r.until, dp.now.Mono+s.pace.patience(dp.now.Mono))
		}
		if s.pace.records > 0 && dp.now.Mono-s.pace.sentAt >= queue.MaxCacheAge {
			r.readUntil = dp.now.Mono + min(readWait, (r.until-dp.now.Mono)/2)
		}
	}
	return true
}

// advance hands out records, and responds to the requests that are complete.
func (dp *dispatcher) advance() {
	dp.handOut()
	for _, r := range dp.requests {
		if r.taking && (len(r.Deliveries) > 0 || dp.due(r.until) || !r.Concurrent && dp.blocksAck(r)) {
			r.taking, r.until = false, dp.now.Mono+storeTimeout
			r.addErrors()
		}
		if r.done != nil && !r.taking && (r.stored() || dp.due(r.until)) {
			dp.respond(r)
		}
	}
	dp.requests = slices.DeleteFunc(dp.requests, func(r *request) bool { return r.done == nil })
}

func (dp *dispatcher) respond(r *request) {
	for _, a := range r.stores {
		if a.index >= 0 && a.stream.saves.saved < a.change {
			r.AckErrors[a.index] = cmp.Or(a.stream.closed, error(errNotStoring))
		}
	}
	sent := r.Deliveries[:0]
	for _, d := range r.Deliveries {
		if d.stream != nil {
			d.Picks = dp.sendable(r.Session, d)
		}
		if len(d.Picks) > 0 {
			dp.deliver(r, d)
		}
		if len(d.Picks) > 0 || d.Err != nil {
			sent = append(sent, d)
		}
	}
	r.Deliveries = sent
	if r.Reclaim {
		r.Reclaimed = r.session.reclaimed()
	}
	if r.session.fetch == r {
		r.session.fetch, r.session.pace.emptyAt = nil, 0
		if len(r.Deliveries) == 0 {
			r.session.pace.emptyAt = dp.now.Mono
		}
	}
	r.session.usedAt, r.Lock = dp.now.Mono, dp.rules.Lock
	done := r.done
	r.done = nil
	done(&r.Response, nil)
}

// sendable returns the records of d that may be sent, and takes the others back. Their locks must be stored.
// A member that is leaving the partition gets only the records that it had before.
func (dp *dispatcher) sendable(h state.Holder, d Delivery) []queue.Pick {
	s := d.stream
	if s.closed != nil || s.saves.saved < d.change {
		d.takeBack(h, dp.now.Mono)
		return nil
	}
	if namedAt, leaving := s.partition.leaving[h.Member]; !leaving || namedAt < d.takenAt {
		return d.Picks
	}
	inherited := slices.DeleteFunc(slices.Clone(d.Picks), func(p queue.Pick) bool { return !p.Inherited })
	d.Picks = slices.DeleteFunc(d.Picks, func(p queue.Pick) bool { return p.Inherited })
	if len(d.Picks) > 0 {
		d.takeBack(h, dp.now.Mono)
		s.await()              // the member can leave only once the coordinator knows
		dp.wakeBy(dp.now.Mono) // for the other members' fetches
	}
	return inherited
}

// deliver starts the locks of records that are about to be sent, and accounts for them.
func (dp *dispatcher) deliver(r *request, d Delivery) {
	d.stream.q.Start(r.Session, d.Picks, dp.now.Mono)
	r.session.noteDelivery(d)
	r.session.pace.delivered(r.taken, dp.now.Mono)
	var bytes, repeated int64
	var ranges []dataplane.OffsetRange
	for _, p := range d.Picks {
		bytes += int64(p.Ref().End - p.Ref().Start)
		if p.Deliveries > 1 {
			repeated++
		}
		if n := len(ranges); n > 0 && ranges[n-1].Last+1 == p.Label() {
			ranges[n-1].Last++
		} else {
			ranges = append(ranges, dataplane.OffsetRange{Partition: d.ID.Partition, First: p.Label(), Last: p.Label()})
		}
		if d.Redriven {
			if d.entry.labels == nil {
				d.entry.labels = map[wire.Offset]wire.Offset{}
			}
			d.entry.labels[p.Label()] = p.Ref().Offset
		}
	}
	dp.stats.delivered.Add(int64(len(d.Picks)))
	dp.stats.redelivered.Add(repeated)
	dp.counter.counts().delivered.Add(int64(len(d.Picks)))
	dp.counter.counts().redelivered.Add(repeated)
	dp.Data.NoteRead(r.Caller, dp.image, d.ID, bytes, ranges, dp.now)
}

// retryAll makes the waiting fetches try each partition again.
func (dp *dispatcher) retryAll() {
	for _, r := range dp.requests {
		r.tried = false
	}
}

func (dp *dispatcher) failAll(err error) {
	for _, r := range dp.requests {
		r.fail(err)
	}
	dp.requests = nil
}
