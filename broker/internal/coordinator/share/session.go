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

	tokens   map[wire.PartitionID]uint64 // by stream: the load from which the session got its last records
	hasStale map[wire.PartitionID]bool   // by partition: the member may have deliveries from an earlier load or session
}

// noteDelivery records whether the member may have stale deliveries beside d.
func (s *session) noteDelivery(d Delivery) {
	last, token := s.tokens[d.stream.id], d.stream.saves.token
	if last != 0 && last != token || slices.ContainsFunc(d.Picks, func(p queue.Pick) bool { return p.Inherited }) {
		s.hasStale[d.ID] = true
	}
	s.tokens[d.stream.id] = token
}

// An entry is a partition of a session. It outlasts its removal while the member holds redriven records.
type entry struct {
	id        wire.PartitionID
	budget    *mem.Budget // that it counts against
	partition *partition  // nil unless the member may fetch it
	err       error       // why not
	served    bool        // the last fetch found no error
	settled   [2]*stream  // that have no lock of the member's earlier sessions
	// labels maps the offsets under which redriven records were sent to those in the retry topic.
	labels map[wire.Offset]wire.Offset
}

// failure returns why the member cannot fetch the partition here, or nil.
func (e *entry) failure() error {
	if e.partition != nil {
		return e.partition.err
	}
	return e.err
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

// A sessionTable holds the sessions of a group on this broker.
type sessionTable struct {
	*env
	partitions *partitionSet
	byMember   map[uint64]*session // by the hash of the member's id
}

// find returns the session that holds locks as h, or nil if that session has ended.
func (t *sessionTable) find(h state.Holder) *session {
	if s := t.byMember[h.Member]; s != nil && s.holder == h {
		return s
	}
	return nil
}

func (t *sessionTable) sorted() []*session {
	return slices.SortedFunc(maps.Values(t.byMember), func(a, b *session) int { return cmp.Compare(a.holder.Member, b.holder.Member) })
}

// resolve opens or continues the session of a request.
func (t *sessionTable) resolve(req *Request) (*session, error) {
	member := queue.Hash([]byte(req.Member))
	s := t.byMember[member]
	switch {
	case req.Epoch == OpenEpoch:
		if s != nil {
			t.end(s, ErrNoSession)
		}
		if !t.sessionBudget.TryTake(1) {
			return nil, ErrSessionLimit
		}
		s = &session{holder: state.Holder{Member: member, Session: t.random()}, byID: map[wire.PartitionID]*entry{}}
		s.tokens, s.hasStale = map[wire.PartitionID]uint64{}, map[wire.PartitionID]bool{}
		t.byMember[member] = s
	case s == nil:
		return nil, ErrNoSession
	case req.Epoch != CloseEpoch && req.Epoch != s.epoch:
		return nil, ErrSessionEpoch
	}
	s.epoch, s.usedAt = s.epoch%math.MaxInt32+1, t.now.Mono
	return s, nil
}

// update adds and removes a session's partitions, and checks the member's rights on them.
func (t *sessionTable) update(s *session, r *request) error {
	var topic wire.TopicID
	var denial error
	refusal := func(id wire.PartitionID) error {
		if id.Topic != topic || topic == 0 {
			topic, denial = id.Topic, t.authorize(r.Caller, id.Topic)
		}
		if denial != nil {
			return denial
		}
		return t.absence(id)
	}
	for _, id := range r.Add {
		if e := s.byID[id]; e != nil {
			if len(e.labels) > 0 && !slices.Contains(s.entries, e) {
				s.entries = append(s.entries, e)
			}
			continue
		}
		e := &entry{id: id, budget: t.entryBudget, err: refusal(id)}
		if e.err != nil { // the client will not name the partition again, so it is kept, but in a budget of its own
			e.budget = t.refusedBudget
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
		t.forget(s, r.Forget)
	}
	for _, e := range s.entries {
		if e.err = refusal(e.id); e.err != nil {
			t.detach(e)
		} else if e.partition == nil {
			t.attach(e)
		}
	}
	if r.Java && t.rules.ByKey && len(r.Add) > len(r.Acks) {
		s.resendOnReturn(r.Request)
	}
	return nil
}

// resendOnReturn lets Java's client get the records again that it holds in the partitions that req adds without
// acknowledgements. It names a partition that way only when it has not been fetching the partition.
//
// Yet it can have locks there. It opens a session with the partitions of an earlier one, a late acknowledgement
// adds a partition too, and a coordinator that has just taken over cannot object. The client drops its
// acknowledgements of those records, so their keys would wait until the locks run out.
func (s *session) resendOnReturn(req *Request) {
	acknowledged := map[wire.PartitionID]bool{}
	for _, acks := range req.Acks {
		acknowledged[acks.ID] = true
	}
	for _, id := range req.Add {
		e := s.byID[id]
		if e == nil || e.partition == nil || acknowledged[id] {
			continue
		}
		e.settled = [2]*stream{}
		for _, st := range e.partition.streams {
			if st != nil && st.q != nil {
				st.q.Resend(s.holder)
			}
		}
	}
}

// authorize checks that a topic exists and that the caller may read it.
func (t *sessionTable) authorize(who *admission.Caller, topic wire.TopicID) error {
	_, err := t.Data.Authorize(who, t.Data.Rights.Fetch, t.image, wire.PartitionID{Topic: topic})
	return err
}

// absence returns the error for a partition that does not exist.
func (t *sessionTable) absence(id wire.PartitionID) error {
	_, err := t.Data.Resolve(t.image, id)
	return err
}

func (t *sessionTable) forget(s *session, ids []wire.PartitionID) {
	forgotten := map[wire.PartitionID]bool{}
	for _, id := range ids {
		forgotten[id] = true
	}
	s.entries = slices.DeleteFunc(s.entries, func(e *entry) bool {
		if !forgotten[e.id] {
			return false
		}
		t.detach(e)
		if len(e.labels) == 0 {
			delete(s.byID, e.id)
			e.budget.Give(1)
		}
		return true
	})
}

func (t *sessionTable) attach(e *entry) {
	e.partition = t.partitions.use(e.id)
	e.partition.want()
	e.partition.sessions++
	for _, s := range e.partition.streams {
		if s != nil {
			s.saves.checkAt = 0 // so that a member which starts after a seek gets no records from before the seek
		}
	}
}

func (t *sessionTable) detach(e *entry) {
	if p := e.partition; p != nil {
		p.sessions--
		p.usedAt, e.partition, e.settled = t.now.Mono, nil, [2]*stream{}
	}
}

// end ends a session, and leaves its locks as they are. Its waiting fetch fails with err, or with nil ends empty.
func (t *sessionTable) end(s *session, err error) {
	if r := s.fetch; r != nil {
		r.cancel(t.now.Mono)
		if err != nil {
			r.fail(err)
		}
	}
	for _, e := range s.entries {
		t.detach(e)
	}
	for _, e := range s.byID {
		e.budget.Give(1)
	}
	t.sessionBudget.Give(1)
	delete(t.byMember, s.holder.Member)
}

// disconnect ends a session. With order by key its locks stay: the member may still be working, and
// another one would overtake it.
func (t *sessionTable) disconnect(h state.Holder) {
	if s := t.find(h); s != nil {
		t.end(s, ErrNoSession)
	}
	if !t.rules.ByKey {
		t.partitions.unlock(func(other state.Holder) bool { return other == h })
	}
}

func (t *sessionTable) expire() {
	for _, s := range t.sorted() {
		if s.fetch == nil && t.now.Mono-s.usedAt > minSessionIdle+t.rules.Lock {
			t.end(s, nil)
		}
	}
}

// endHolders ends the sessions that have locks in a state which has just been loaded. Their acknowledgements
// may have been refused while the state was not loaded, and only a new session gets the records again.
func (t *sessionTable) endHolders(st state.State) {
	for _, run := range st.Runs {
		if s := t.find(run.Holder); s != nil {
			t.end(s, ErrNoSession)
		}
	}
}
