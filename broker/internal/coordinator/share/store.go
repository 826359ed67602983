package share

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

const (
	// lazySave is how long a change may stay unstored if no request waits for it.
	lazySave = 500 * time.Millisecond
	// checkInterval bounds for how long a seek goes unnoticed while there is nothing to store, unless the machine rests.
	checkInterval = 5 * time.Second

	maxLoadStreams = 32
	maxSaveBytes   = 2 << 20 // beyond which a request takes no more states
	saveOverhead   = 128     // bytes for each of them
)

// store is a machine's progress in saving. One request is in flight at a time, so the changes
// that arrive meanwhile share the next.
type store struct {
	saving    bool
	notBefore time.Duration
	first     int // the stream at which the next request begins, if the last one was full
}

// failureOf returns the outcome of a request to the coordinator for its stream i. After
// an error it leaves the results alone, since a late response may still be written there.
func failureOf(results *[]brokerapi.ShareResult, i int, err error) error {
	switch {
	case err != nil:
		return err
	case i >= len(*results):
		return wire.Errorf(wire.CodeInternal, "the coordinator sent only %d results", len(*results))
	case (*results)[i].Code != wire.CodeOK:
		return (*results)[i].Code
	}
	return nil
}

func (m *machine) load() {
	var streams []*stream
	for _, p := range m.partitions {
		for _, s := range p.streams {
			if s != nil && s.q == nil && !s.loading && m.mayLoad(s) && m.due(s.loadAfter) {
				streams = append(streams, s)
			}
		}
	}
	for len(streams) > 0 {
		n := min(len(streams), maxLoadStreams)
		m.loadStreams(streams[:n])
		streams = streams[n:]
	}
}

// mayLoad reports whether a stream's stored state is this broker's to continue. In a mirror's copy that
// takes a member's request. Otherwise the sessions left from before a failback would let the locks of
// the other cluster run out here.
func (m *machine) mayLoad(s *stream) bool {
	return s.wanted || m.image.TopicByID(s.partition.id.Topic).Config.Mirror != coord.MirrorTarget
}

func (m *machine) loadStreams(streams []*stream) {
	req := brokerapi.LoadSharesRequest{Group: m.group, Token: m.random()}
	for _, s := range streams {
		s.loading, s.token = true, req.Token
		req.Partitions = append(req.Partitions, brokerapi.ShareOfLeader{ID: s.id, Epoch: m.image.Partition(s.id).LeaderEpoch})
	}
	resp := new(brokerapi.LoadSharesResponse)
	m.callCoordinator(wire.GroupCoordinator, m.group, &req, resp, func(err error) {
		if err == nil {
			m.leaders = int(resp.Leaders)
		}
		for i, s := range streams {
			switch err := failureOf(&resp.Results, i, err); {
			case s.closed != nil:
			case err == wire.CodeUnstableOffset: // a predecessor's dead letters; their transaction would time out
				m.Abort(resp.Results[i].Pending)
				m.failLoad(s, err)
			case err != nil:
				m.failLoad(s, err)
			case resp.Results[i].Offset >= 0 || s.isRedriven():
				m.start(s, state.Decode(max(resp.Results[i].Offset, 0), resp.Results[i].Metadata))
			default:
				m.reset(s)
			}
		}
	})
}

func (m *machine) failLoad(s *stream, err error) {
	s.storing.note(err, m.now.Mono)
	s.loading, s.loadAfter = false, m.now.Mono+s.storing.pause(m.now.Mono)
	if wire.CodeOf(err) == wire.CodeUnknownGroup { // the client's mistake, or its first heartbeat is late
		s.storing, s.loadAfter = trouble{}, m.now.Mono+tickInterval
	}
}

// reset starts a stream that has no offset where share.auto.offset.reset says.
func (m *machine) reset(s *stream) {
	query := func(kind wire.OffsetKind, time int64) wire.OffsetQuery {
		return wire.OffsetQuery{Topic: s.id.Topic, Partition: s.id.Partition, Epoch: wire.NoEpoch, Kind: kind, Time: time}
	}
	queries := []wire.OffsetQuery{query(wire.Latest, 0)}
	kept := slices.Contains(m.image.TopicByID(s.id.Topic).BacklogGroups(), m.group)
	if m.settings.ResetEarliest || kept && !m.settings.ResetGiven {
		queries = append(queries, query(wire.Earliest, 0))
	} else if age := m.settings.ResetAge; age > 0 {
		queries = append(queries, query(wire.AtEventTime, max(m.now.Wall-age.Milliseconds(), 0)))
	}
	m.Data.ListOffsets(nil, queries, m.settings.ReadCommitted, func(results []wire.OffsetResult, err error) {
		var at wire.Offset
		for _, r := range results {
			if r.Code != wire.CodeOK {
				err = r.Code
			} else if r.Offset >= 0 {
				at = r.Offset
			}
		}
		m.post(func() {
			if err != nil {
				m.failLoad(s, err)
			} else if s.closed == nil {
				m.start(s, state.At(at))
				s.q.Touch()
				s.await()
			}
		})
	})
}

func (m *machine) start(s *stream, st state.State) {
	m.endHolders(st)
	st = withoutUndoneGrowth(st, m.image.TopicByID(s.id.Topic).Growths)
	s.q, s.loading, s.storing = queue.Restore(st, m.rulesFor(s), m.now), false, trouble{}
	s.savedAt, s.checkAt, s.savedStart = m.now.Mono, m.now.Mono+checkInterval, st.Start()
	s.partition.dry = false
	if s.isRedriven() {
		s.partition.forgetLetters()
	}
}

// restart replaces a stream by one with another state, under the same token.
func (m *machine) restart(old *stream, st state.State) {
	token, changes, moving := old.token, old.q.Changes(), old.moving
	m.reload(old)
	for _, s := range old.partition.streams {
		if s != nil && s.id == old.id && s.lineage == old.lineage && !moving {
			s.token = token
			m.start(s, st)
			s.q.Succeed(changes)
			s.await()
		}
	}
}

// snapshot returns a stream's state for the store, without the table if that is there already.
func (m *machine) snapshot(s *stream) brokerapi.ShareState {
	if s.sent == s.q.Changes() { // the coordinator ignores a repeated sequence, which may have another table
		s.q.Touch()
	}
	offset, metadata, table := s.q.Encode(m.now)
	if state.TableOf(metadata) != s.savedTable {
		metadata, s.savedTable = metadata+table, "" // either may be stored until the response
	}
	s.sent = s.q.Changes()
	return brokerapi.ShareState{ID: s.id, Token: s.token, Sequence: s.q.Changes(), Offset: offset, Metadata: metadata}
}

func (m *machine) noteSaved(s *stream, st brokerapi.ShareState) {
	if s.checkAt = m.now.Mono + checkInterval; st.Sequence > s.saved {
		s.saved, s.savedAt, s.savedStart = st.Sequence, m.now.Mono, st.Offset
	}
	if st.Sequence == s.sent {
		head, _ := state.Split(st.Metadata)
		s.savedTable = state.TableOf(head)
	}
}

func (m *machine) needsCheck(s *stream) bool {
	return s.partition.sessions > 0 && m.now.Mono >= s.checkAt
}

func (m *machine) needsSave() (needed bool) {
	m.eachStream(func(s *stream) {
		needed = needed || !s.moving && (s.awaited > s.saved || s.q.Changes() > s.saved && m.due(s.savedAt+lazySave) || m.needsCheck(s))
	})
	return needed
}

// save stores all changed streams once any of them needs it.
func (m *machine) save() {
	if m.store.saving || !m.due(m.store.notBefore) {
		return
	}
	if !m.needsSave() {
		m.endLingers()
		if !m.needsSave() {
			return
		}
	}
	var due []*stream
	m.eachStream(func(s *stream) {
		if !s.moving && (s.q.Changes() > s.saved || m.needsCheck(s)) {
			due = append(due, s)
		}
	})
	req := brokerapi.SaveSharesRequest{Group: m.group}
	var streams []*stream
	for size := 0; len(streams) < len(due) && size < maxSaveBytes; {
		s := due[(m.store.first+len(streams))%len(due)]
		st := brokerapi.ShareState{ID: s.id, Token: s.token}
		if s.q.Changes() > s.saved {
			st = m.snapshot(s)
		}
		streams, req.States = append(streams, s), append(req.States, st)
		size += len(st.Metadata) + saveOverhead
	}
	m.store.saving, m.store.first = true, (m.store.first+len(streams))%len(due)
	resp := new(brokerapi.SaveSharesResponse)
	m.callCoordinator(wire.GroupCoordinator, m.group, &req, resp, func(err error) {
		m.store.saving = false
		if err == nil {
			m.leaders, m.backlog = int(resp.Leaders), resp.Backlog
		}
		for i, s := range streams {
			m.finishSave(s, req.States[i], failureOf(&resp.Results, i, err))
		}
	})
}

func (m *machine) finishSave(s *stream, st brokerapi.ShareState, err error) {
	switch s.storing.note(err, m.now.Mono); {
	case err == nil:
		m.noteSaved(s, st)
	case wire.CodeOf(err) == wire.CodeConflict:
		m.reload(s)
	default:
		m.store.notBefore = m.now.Mono + retryPause
	}
}
