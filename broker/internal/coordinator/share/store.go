package share

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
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

// A store loads and saves the states of a machine's streams at the group's coordinator. The changes
// between two saves share the second. Several saves may be in flight: each has whole states, and the
// coordinator ignores one that arrives after its successor.
type store struct {
	*env
	calls      *callTable
	partitions *partitionSet
	sessions   *sessionTable

	overlap   task.Overlap
	saves     []*save // in flight, oldest first
	notBefore time.Duration
	first     int // the stream at which the next save begins, if the last save was full

	// From the coordinator's last response.
	leaders int  // that a member may be fetching from
	backlog bool // see peer.SaveSharesResponse
}

// A save is one request to store states.
type save struct {
	streams []*stream
	req     peer.SaveSharesRequest // its states are parallel to streams
	resp    peer.SaveSharesResponse
	since   time.Duration
	ended   bool
	err     error
}

// failureOf returns the outcome of a request to the coordinator for its stream i. After
// an error it leaves the results alone, since a late response may still be written there.
func failureOf(results *[]peer.ShareResult, i int, err error) error {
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

func (so *store) load() {
	var streams []*stream
	for _, p := range so.partitions.list {
		for _, s := range p.streams {
			if s != nil && s.q == nil && !s.saves.loading && so.mayLoad(s) && so.due(s.saves.loadAfter) {
				streams = append(streams, s)
			}
		}
	}
	for len(streams) > 0 {
		n := min(len(streams), maxLoadStreams)
		so.loadStreams(streams[:n])
		streams = streams[n:]
	}
}

// mayLoad reports whether a stream's stored state is this broker's to continue. A mirror's copy is loaded
// only for a member's request. Otherwise the sessions left from before a failback would let the locks of
// the other cluster run out here.
func (so *store) mayLoad(s *stream) bool {
	// The local replica can lag behind the metadata. A load would then carry the new leader's epoch, and fence it.
	if so.leaderOf(s.partition.id) != so.Node.ID() {
		return false
	}
	return s.saves.wanted || so.image.TopicByID(s.partition.id.Topic).Config.Mirror != coord.MirrorTarget
}

func (so *store) loadStreams(streams []*stream) {
	req := peer.LoadSharesRequest{Group: so.group, Token: so.random()}
	for _, s := range streams {
		s.saves.loading, s.saves.token = true, req.Token
		req.Partitions = append(req.Partitions, peer.ShareOfLeader{ID: s.id, Epoch: so.image.Partition(s.id).LeaderEpoch})
	}
	resp := new(peer.LoadSharesResponse)
	so.calls.toCoordinator(wire.GroupCoordinator, so.group, &req, resp, func(err error) {
		if err == nil {
			so.leaders = int(resp.Leaders)
		}
		for i, s := range streams {
			switch err := failureOf(&resp.Results, i, err); {
			case s.closed != nil:
			case err == wire.CodeUnstableOffset: // an earlier leader's dead letters, whose transaction need not wait for its time-out
				so.Abort(resp.Results[i].Pending)
				so.failLoad(s, err)
			case err != nil:
				so.failLoad(s, err)
			case resp.Results[i].Offset >= 0 || s.isRedriven():
				so.start(s, state.Decode(max(resp.Results[i].Offset, 0), resp.Results[i].Metadata))
				if v, _, err := so.Data.Reader(s.id); err == nil && !s.isRedriven() { // without a worker, no read would notice
					s.q.DropBelow(v.Start)
				}
			default:
				so.reset(s)
			}
		}
	})
}

func (so *store) failLoad(s *stream, err error) {
	s.saves.trouble.note(err, so.now.Mono)
	s.saves.loading, s.saves.loadAfter = false, so.now.Mono+s.saves.trouble.pause(so.now.Mono)
	if wire.CodeOf(err) == wire.CodeUnknownGroup { // the client's mistake, or its first heartbeat is late
		s.saves.trouble, s.saves.loadAfter = trouble{}, so.now.Mono+tickInterval
	}
}

// reset starts a stream that has no offset where share.auto.offset.reset says.
func (so *store) reset(s *stream) {
	query := func(kind wire.OffsetKind, time int64) wire.OffsetQuery {
		return wire.OffsetQuery{Topic: s.id.Topic, Partition: s.id.Partition, Epoch: wire.NoEpoch, Kind: kind, Time: time}
	}
	queries := []wire.OffsetQuery{query(wire.Latest, 0)}
	kept := slices.Contains(so.image.TopicByID(s.id.Topic).BacklogGroups(), so.group)
	if so.settings.ResetEarliest || kept && !so.settings.ResetGiven {
		queries = append(queries, query(wire.Earliest, 0))
	} else if age := so.settings.ResetAge; age > 0 {
		queries = append(queries, query(wire.AtEventTime, max(so.now.Wall-age.Milliseconds(), 0)))
	}
	so.Data.ListOffsets(nil, queries, so.settings.ReadCommitted, func(results []wire.OffsetResult, err error) {
		var at wire.Offset
		for _, r := range results {
			if r.Code != wire.CodeOK {
				err = r.Code
			} else if r.Offset >= 0 {
				at = r.Offset
			}
		}
		so.post(func() {
			if err != nil {
				so.failLoad(s, err)
			} else if s.closed == nil {
				so.start(s, state.At(at))
				s.q.Touch()
				s.await()
			}
		})
	})
}

func (so *store) start(s *stream, st state.State) {
	so.sessions.endHolders(st)
	st = withoutUndoneGrowth(st, so.image.TopicByID(s.id.Topic).Growths)
	s.q, s.saves.loading, s.saves.trouble = queue.Restore(st, so.rulesFor(s), so.now), false, trouble{}
	s.saves.savedAt, s.saves.checkAt, s.saves.savedStart = so.now.Mono, so.now.Mono+checkInterval, st.Start()
	s.partition.dry = false
	if s.isRedriven() {
		s.partition.forgetLetters()
	}
}

// restart replaces a stream by a new stream with another state, under the same token.
func (so *store) restart(old *stream, st state.State) {
	token, changes, moving := old.saves.token, old.q.Changes(), old.saves.moving
	so.partitions.reload(old)
	for _, s := range old.partition.streams {
		if s != nil && s.id == old.id && s.lineage == old.lineage && !moving {
			s.saves.token = token
			so.start(s, st)
			s.q.Succeed(changes)
			s.await()
		}
	}
}

func (so *store) needsCheck(s *stream) bool {
	return s.partition.sessions > 0 && so.now.Mono >= s.saves.checkAt
}

// ready reports whether a save may begin, now or at a time that needs no response.
func (so *store) ready() bool {
	_, ok := so.overlap.Next()
	return ok && so.due(so.notBefore)
}

// needed reports whether a stream needs another save now. Only a waiting request justifies one beside others.
func (so *store) needed() (needed bool) {
	idle := len(so.saves) == 0
	so.partitions.eachStream(func(s *stream) {
		needed = needed || !s.saves.moving &&
			(s.saves.awaited > s.saves.covered() || idle && (s.unsaved() && so.due(s.saves.savedAt+lazySave) || so.needsCheck(s)))
	})
	return needed
}

// maybeSave stores all changed streams once any of them needs it. The store must be ready.
func (so *store) maybeSave() {
	if at, _ := so.overlap.Next(); !so.needed() || !so.due(at) {
		return
	}
	var due []*stream
	so.partitions.eachStream(func(s *stream) {
		if !s.saves.moving && (s.unsent() || so.needsCheck(s)) {
			due = append(due, s)
		}
	})
	sv := &save{req: peer.SaveSharesRequest{Group: so.group}, since: so.now.Mono}
	for size := 0; len(sv.streams) < len(due) && size < maxSaveBytes; {
		s := due[(so.first+len(sv.streams))%len(due)]
		st := peer.ShareState{ID: s.id, Token: s.saves.token}
		if s.unsent() {
			st = s.snapshot(so.now)
			s.saves.inFlight = st.Sequence
		}
		sv.streams, sv.req.States = append(sv.streams, s), append(sv.req.States, st)
		size += len(st.Metadata) + saveOverhead
	}
	so.saves, so.first = append(so.saves, sv), (so.first+len(sv.streams))%len(due)
	so.overlap.Start(so.now.Mono)
	so.calls.toCoordinator(wire.GroupCoordinator, so.group, &sv.req, &sv.resp, func(err error) {
		// Outcomes count in the order of their saves, so that an old one cannot replace a newer one.
		sv.ended, sv.err = true, err
		for len(so.saves) > 0 && so.saves[0].ended {
			oldest := so.saves[0]
			so.saves = slices.Delete(so.saves, 0, 1)
			so.finishSave(oldest)
		}
	})
	if len(sv.streams) < len(due) {
		so.wakeBy(so.now.Mono)
	}
}

func (so *store) finishSave(sv *save) {
	so.overlap.End(so.now.Mono - sv.since)
	if sv.err == nil {
		so.leaders, so.backlog = int(sv.resp.Leaders), sv.resp.Backlog
	}
	for i, s := range sv.streams {
		st, err := sv.req.States[i], failureOf(&sv.resp.Results, i, sv.err)
		if mem.Mutant("share save confirms those behind it") {
			st.Sequence = max(st.Sequence, s.saves.inFlight)
		}
		if s.saves.inFlight == st.Sequence {
			s.saves.inFlight = 0
		}
		s.saves.trouble.note(err, so.now.Mono)
		switch {
		case err == nil:
			s.partition.noteLeaving(sv.resp.Results[i].Leaving, so.now.Mono)
			s.saves.confirm(st, so.now.Mono)
		case wire.CodeOf(err) == wire.CodeConflict:
			so.partitions.reload(s)
		default:
			so.notBefore = so.now.Mono + retryPause
		}
	}
}
