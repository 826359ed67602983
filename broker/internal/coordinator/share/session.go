package share

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Session epochs with a special meaning.
const (
	OpenEpoch  = 0
	CloseEpoch = -1
)

// minSessionIdle is how long a session lasts without requests, in addition to the group's lock time.
const minSessionIdle = 2 * time.Minute

// Refusals that Kafka has codes of its own for.
var (
	ErrNoSession    = errors.New("the member has no share session on this broker")
	ErrSessionEpoch = errors.New("the share session expects another epoch")
	ErrSessionLimit = errors.New("the broker has reached its limit of share sessions or their partitions")
)

// A session is what one member fetches from this broker.
type session struct {
	holder  state.Holder
	epoch   int32 // of the next request
	usedAt  time.Duration
	pace    pace
	entries []*entry
	byID    map[wire.PartitionID]*entry
	first   int      // the entry at which the next fetch begins
	fetch   *request // that has yet to be answered
}

// An entry is a partition of a session. It outlasts its removal while the member holds redriven records.
type entry struct {
	id        wire.PartitionID
	budget    *mem.Budget // that it counts against
	partition *partition  // nil unless the member may fetch it
	err       error       // why not
	settled   [2]*stream  // that have no lock of the member's earlier sessions
	// labels maps the offsets under which redriven records were sent to those in the retry topic.
	labels map[wire.Offset]wire.Offset
}

// reclaimed returns the partitions that are known to have no lock of the member's earlier sessions.
func (s *session) reclaimed() (ids []wire.PartitionID) {
	for _, e := range s.entries {
		if p := e.partition; p != nil && p.loaded() && e.settled == p.streams {
			ids = append(ids, e.id)
		}
	}
	return ids
}

func (m *machine) sortedSessions() []*session {
	return slices.SortedFunc(maps.Values(m.sessions), func(a, b *session) int { return cmp.Compare(a.holder.Member, b.holder.Member) })
}

// sessionFor opens or continues the session of a request.
func (m *machine) sessionFor(req *Request) (*session, error) {
	member := queue.Hash([]byte(req.Member))
	s := m.sessions[member]
	switch {
	case req.Epoch == OpenEpoch:
		if s != nil {
			m.endSession(s, ErrNoSession)
		}
		if !m.Service.sessions.TryTake(1) {
			return nil, ErrSessionLimit
		}
		s = &session{holder: state.Holder{Member: member, Session: m.random()}, byID: map[wire.PartitionID]*entry{}}
		m.sessions[member] = s
	case s == nil:
		return nil, ErrNoSession
	case req.Epoch != CloseEpoch && req.Epoch != s.epoch:
		return nil, ErrSessionEpoch
	}
	s.epoch, s.usedAt = s.epoch%math.MaxInt32+1, m.now.Mono
	return s, nil
}

// update adds and removes a session's partitions, and checks the member's rights on them.
func (m *machine) update(s *session, r *request) error {
	var topic wire.TopicID
	var denial error
	refusal := func(id wire.PartitionID) error {
		if id.Topic != topic || topic == 0 {
			topic, denial = id.Topic, m.authorize(r.Caller, id.Topic)
		}
		if denial != nil {
			return denial
		}
		return m.absence(id)
	}
	for _, id := range r.Add {
		if e := s.byID[id]; e != nil {
			if len(e.labels) > 0 && !slices.Contains(s.entries, e) {
				s.entries = append(s.entries, e)
			}
			continue
		}
		e := &entry{id: id, budget: m.entries, err: refusal(id)}
		if e.err != nil { // it is kept since the client will not name it again, but takes no other's place
			e.budget = m.refusedEntries
		}
		switch {
		case e.budget.TryTake(1):
			s.byID[id], s.entries = e, append(s.entries, e)
		case e.err == nil:
			return ErrSessionLimit
		default:
			r.refused = append(r.refused, Delivery{ID: id, Err: e.err})
		}
	}
	if len(r.Forget) > 0 {
		m.forget(s, r.Forget)
	}
	for _, e := range s.entries {
		if e.err = refusal(e.id); e.err != nil {
			m.detach(e)
		} else if e.partition == nil {
			m.attach(e)
		}
	}
	return nil
}

// authorize checks that a topic exists and that the caller may read it.
func (m *machine) authorize(who *admission.Caller, topic wire.TopicID) error {
	_, err := m.Data.Authorize(who, m.Data.Rights.Fetch, m.image, wire.PartitionID{Topic: topic})
	return err
}

// absence returns the error for a partition that does not exist.
func (m *machine) absence(id wire.PartitionID) error {
	_, err := m.Data.Resolve(m.image, id)
	return err
}

func (m *machine) forget(s *session, ids []wire.PartitionID) {
	forgotten := map[wire.PartitionID]bool{}
	for _, id := range ids {
		forgotten[id] = true
	}
	s.entries = slices.DeleteFunc(s.entries, func(e *entry) bool {
		if !forgotten[e.id] {
			return false
		}
		if m.detach(e); len(e.labels) == 0 {
			delete(s.byID, e.id)
			e.budget.Give(1)
		}
		return true
	})
}

func (m *machine) attach(e *entry) {
	e.partition = m.partition(e.id)
	e.partition.want()
	e.partition.sessions++
	for _, s := range e.partition.streams {
		if s != nil {
			s.checkAt = 0 // a seek may have preceded this member
		}
	}
}

func (m *machine) detach(e *entry) {
	if p := e.partition; p != nil {
		p.sessions--
		p.usedAt, e.partition, e.settled = m.now.Mono, nil, [2]*stream{}
	}
}

// endSession leaves the session's locks as they are. Its waiting fetch fails with err, or with nil ends empty.
func (m *machine) endSession(s *session, err error) {
	if r := s.fetch; r != nil && err != nil {
		m.cancel(r)
		r.fail(err)
	} else if r != nil {
		m.cancel(r)
	}
	for _, e := range s.entries {
		m.detach(e)
	}
	for _, e := range s.byID {
		e.budget.Give(1)
	}
	m.Service.sessions.Give(1)
	delete(m.sessions, s.holder.Member)
}

func (m *machine) unlock(matches func(state.Holder) bool) {
	m.eachStream(func(s *stream) {
		s.q.Unlock(matches, m.now.Mono)
		s.partition.dry = false
	})
}

// disconnect ends a session. With order by key its locks stay: the member may still be working, and
// another one would overtake it.
func (m *machine) disconnect(h state.Holder) {
	if s := m.sessions[h.Member]; s != nil && s.holder == h {
		m.endSession(s, ErrNoSession)
	}
	if !m.rules.ByKey {
		m.unlock(func(other state.Holder) bool { return other == h })
	}
}

func (m *machine) expireSessions() {
	for _, s := range m.sortedSessions() {
		if s.fetch == nil && m.now.Mono-s.usedAt > minSessionIdle+m.rules.Lock {
			m.endSession(s, nil)
		}
	}
}

// endHolders ends the sessions that have locks in a state which has just been loaded. Their
// acknowledgements may have been refused meanwhile, and a new session gets the records again.
func (m *machine) endHolders(st state.State) {
	for _, run := range st.Runs {
		if s := m.sessions[run.Holder.Member]; s != nil && s.holder == run.Holder {
			m.endSession(s, ErrNoSession)
		}
	}
}
