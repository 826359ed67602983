package share

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// An acknowledgement takes effect in memory at once, so the next record of its key need not wait for
// the store. Only its confirmation does. Unless that holds the member up, the acknowledgement
// lingers: it waits for the save of the next hand-out instead of causing a save of its own.
const (
	maxLinger = 100 * time.Millisecond
	// lingersPerLock keeps a linger well within the margin that a member leaves at the end of a lock.
	lingersPerLock = 40
	// minAckWait is the least for which a fetch waits while its member works on the records that it waits for.
	minAckWait = 2 * time.Millisecond
)

// An ackStore is a change that a request's acknowledgements wait for.
type ackStore struct {
	index  int // in Acks; -1: none reports its failure
	stream *stream
	change uint64
}

// acknowledge applies one partition's acknowledgements. It returns ErrNotHeld if the session does not hold all of
// the records, and normally applies none then. The exception is a Kafka client that may have deliveries from before a
// failover or a lost connection. It can mix their acknowledgements with current ones, and never repeats a refused set.
// So the acknowledgements of the records that it holds count, since their locks would otherwise run out.
func (dp *dispatcher) acknowledge(r *request, index int, acks Acks) error {
	if err := cmp.Or(dp.sessions.authorize(r.Caller, acks.ID.Topic), dp.sessions.absence(acks.ID)); err != nil {
		return err
	}
	p := dp.partitions.byID[acks.ID]
	if p == nil || p.err != nil {
		_, _, err := dp.Data.Reader(acks.ID)
		return cmp.Or(err, queue.ErrNotHeld)
	}
	if !dp.settings.Renew && slices.ContainsFunc(acks.Acks, func(a queue.Ack) bool { return slices.Contains(a.Types, queue.Renew) }) {
		return ErrRenewOff
	}
	e := r.session.byID[acks.ID]
	parts := [2][]queue.Ack{source: acks.Acks}
	if e != nil && len(e.labels) > 0 {
		parts = splitAcks(acks.Acks, e.labels)
	}
	var refusal error
	stale := r.session.hasStale[acks.ID]
	for i, s := range p.streams {
		switch {
		case len(parts[i]) == 0:
		case s == nil || s.q == nil:
			refusal, parts[i] = queue.ErrNotHeld, nil
		case s.q.Check(r.Session, parts[i]) != nil:
			refusal, parts[i] = queue.ErrNotHeld, s.q.Held(r.Session, parts[i])
			stale = stale || s.q.Inherits(r.Session)
		}
	}
	if refusal != nil && (r.Concurrent || !stale) {
		return refusal
	}
	for i, s := range p.streams {
		if len(parts[i]) > 0 {
			r.session.pace.acknowledged(s.q.Apply(parts[i], dp.now.Mono), dp.rules.Lock)
			r.stores = append(r.stores, ackStore{index, s, s.q.Changes()})
		}
	}
	p.dry = false
	return refusal
}

// splitAcks moves the acknowledgements of redriven records to their offsets in the retry topic.
func splitAcks(acks []queue.Ack, labels map[wire.Offset]wire.Offset) (parts [2][]queue.Ack) {
	left := 2 * state.MaxRecords
	for _, a := range acks {
		if a.Last-a.First >= wire.Offset(left) {
			return [2][]queue.Ack{source: acks} // more than can be held, so the source refuses them
		}
		for offset := a.First; offset <= a.Last; offset++ {
			to, at := source, offset
			if retry, ok := labels[offset]; ok {
				to, at = redriven, retry
			}
			parts[to] = append(parts[to], queue.Ack{First: at, Last: at, Types: []int8{a.TypeAt(offset)}, Reason: a.Reason})
			left--
		}
	}
	return parts
}

// lingerOf returns for how long the acknowledgements of a request may wait for another save.
func (dp *dispatcher) lingerOf(req *Request) time.Duration {
	ranges := 0
	for _, acks := range req.Acks {
		ranges += len(acks.Acks)
	}
	if ranges >= wire.MaxQueueRecords { // the member has more to send
		return 0
	}
	return min(maxLinger, dp.rules.Lock/lingersPerLock)
}

// endLingers asks for a save of the acknowledgements that may wait no longer.
func (dp *dispatcher) endLingers() {
	for _, r := range dp.requests {
		if len(r.stores) > 0 && !dp.lingers(r) {
			for _, a := range r.stores {
				a.stream.saves.awaited = max(a.stream.saves.awaited, a.change)
			}
		}
	}
}

// lingers reports whether r's member loses nothing by waiting for its confirmation.
func (dp *dispatcher) lingers(r *request) bool {
	if r.taking { // the response waits for records anyway
		return !r.stored() && !dp.due(r.lingersUntil)
	}
	return r.Concurrent && !dp.due(r.lingersUntil) && !dp.blocksAck(r)
}

// nextAckCheck spaces the checks by the time that the member has been working, so that a long job costs few fetches.
func (dp *dispatcher) nextAckCheck(s *session) time.Duration {
	if s.pace.records == 0 {
		return queue.Never
	}
	return dp.now.Mono + max((dp.now.Mono-s.pace.sentAt)/4, minAckWait)
}

// blocksAck reports whether records wait for an acknowledgement that r's member cannot send before r
// has its response. Kafka's clients send none while a fetch is in flight, and ours has one in flight at a time.
func (dp *dispatcher) blocksAck(r *request) bool {
	if !dp.due(r.checkAt) {
		return false
	}
	r.checkAt = queue.Never
	for _, p := range dp.partitions.list { // including the partitions that the member no longer fetches
		for i, s := range p.streams {
			if s == nil || s.q == nil || !s.q.Holds(r.Session) {
				continue
			}
			if s.q.Awaits(r.Session) || i == redriven && dp.rules.ByKey {
				return true
			}
			r.checkAt = dp.nextAckCheck(r.session)
		}
	}
	dp.wakeBy(r.checkAt)
	return false
}
