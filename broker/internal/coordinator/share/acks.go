package share

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/brokerapi"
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

// acknowledge applies one partition's acknowledgements.
func (m *machine) acknowledge(r *request, index int, acks Acks) error {
	if err := cmp.Or(m.authorize(r.Caller, acks.ID.Topic), m.absence(acks.ID)); err != nil {
		return err
	}
	p := m.byID[acks.ID]
	if p == nil || p.err != nil {
		_, _, err := m.Data.Reader(acks.ID)
		return cmp.Or(err, queue.ErrNotHeld)
	}
	if !m.settings.Renew && slices.ContainsFunc(acks.Acks, func(a queue.Ack) bool { return slices.Contains(a.Types, queue.Renew) }) {
		return ErrRenewOff
	}
	e := r.session.byID[acks.ID]
	parts := [2][]queue.Ack{source: acks.Acks}
	if e != nil && len(e.labels) > 0 {
		parts = splitAcks(acks.Acks, e.labels)
	}
	for i, s := range p.streams {
		if len(parts[i]) > 0 && (s == nil || s.q == nil || s.q.Check(r.Session, parts[i]) != nil) {
			return queue.ErrNotHeld
		}
	}
	for i, s := range p.streams {
		if len(parts[i]) > 0 {
			r.session.pace.acknowledged(s.q.Apply(parts[i], m.now.Mono), m.rules.Lock)
			r.stores = append(r.stores, ackStore{index, s, s.q.Changes()})
		}
	}
	p.dry = false
	return nil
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
func (m *machine) lingerOf(req *Request) time.Duration {
	ranges := 0
	for _, acks := range req.Acks {
		ranges += len(acks.Acks)
	}
	if ranges >= brokerapi.MaxQueueRecords { // the member has more to send
		return 0
	}
	return min(maxLinger, m.rules.Lock/lingersPerLock)
}

// endLingers asks for a save of the acknowledgements that may wait no longer.
func (m *machine) endLingers() {
	for _, r := range m.requests {
		if len(r.stores) > 0 && !m.lingers(r) {
			for _, a := range r.stores {
				a.stream.awaited = max(a.stream.awaited, a.change)
			}
		}
	}
}

// lingers reports whether r's member loses nothing by waiting for its confirmation.
func (m *machine) lingers(r *request) bool {
	if r.taking { // the response waits for records anyway
		return !r.stored() && !m.due(r.lingersUntil)
	}
	return r.Concurrent && !m.due(r.lingersUntil) && !m.blocksAck(r)
}

// nextAckCheck spaces the checks by the time that the member has been working, so that a long job costs few fetches.
func (m *machine) nextAckCheck(s *session) time.Duration {
	if s.pace.records == 0 {
		return queue.Never
	}
	return m.now.Mono + max((m.now.Mono-s.pace.sentAt)/4, minAckWait)
}

// blocksAck reports whether records wait for an acknowledgement that r's member cannot send before r
// has its response. Kafka's clients send none while a fetch is in flight, and ours has one in flight at a time.
func (m *machine) blocksAck(r *request) bool {
	if !m.due(r.checkAt) {
		return false
	}
	r.checkAt = queue.Never
	own := func(h state.Holder) bool { return h == r.Session }
	for _, p := range m.partitions { // also those that it has ceased to fetch
		for i, s := range p.streams {
			if s == nil || s.q == nil || !s.q.Holds(own) {
				continue
			}
			if s.q.Awaits(r.Session) || i == redriven && m.rules.ByKey {
				return true
			}
			r.checkAt = m.nextAckCheck(r.session)
		}
	}
	m.wakeBy(r.checkAt)
	return false
}
