package share

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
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

// A store loads and saves the states of a machine's streams at the group's coordinator. One save
// is in flight at a time, so the changes that arrive meanwhile share the next save.
type store struct {
	*env
	calls      *callTable
	partitions *partitionSet
	sessions   *sessionTable

	saving    bool
	notBefore time.Duration
	first     int // the stream at which the next save begins, if the last save was full

	// From the coordinator's last response.
	leaders int  // that a member may be fetching from
	backlog bool // see peer.SaveSharesResponse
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

// ready reports whether a save may begin.
func (so *store) ready() bool { return !so.saving && so.due(so.notBefore) }

// needed reports whether a stream needs a save now.
func (so *store) needed() (needed bool) {
	so.partitions.eachStream(func(s *stream) {
		needed = needed || !s.saves.moving && (s.saves.awaited > s.saves.saved || s.unsaved() && so.due(s.saves.savedAt+lazySave) || so.needsCheck(s))
	})
	return needed
}

// maybeSave stores all changed streams once any of them needs it. The store must be ready.
func (so *store) maybeSave() {
	if !so.needed() {
		return
	}
	var due []*stream
	so.partitions.eachStream(func(s *stream) {
		if !s.saves.moving && (s.unsaved() || so.needsCheck(s)) {
			due = append(due, s)
		}
	})
	req := peer.SaveSharesRequest{Group: so.group}
	var streams []*stream
	for size := 0; len(streams) < len(due) && size < maxSaveBytes; {
		s := due[(so.first+len(streams))%len(due)]
		st := peer.ShareState{ID: s.id, Token: s.saves.token}
		if s.unsaved() {
			st = s.snapshot(so.now)
		}
		streams, req.States = append(streams, s), append(req.States, st)
		size += len(st.Metadata) + saveOverhead
	}
	so.saving, so.first = true, (so.first+len(streams))%len(due)
	resp := new(peer.SaveSharesResponse)
	so.calls.toCoordinator(wire.GroupCoordinator, so.group, &req, resp, func(err error) {
		so.saving = false
		if err == nil {
			so.leaders, so.backlog = int(resp.Leaders), resp.Backlog
		}
		for i, s := range streams {
			err := failureOf(&resp.Results, i, err)
			if err == nil {
				s.partition.noteLeaving(resp.Results[i].Leaving, so.now.Mono)
			}
			so.finishSave(s, req.States[i], err)
		}
	})
}

func (so *store) finishSave(s *stream, st peer.ShareState, err error) {
	s.saves.trouble.note(err, so.now.Mono)
	switch {
	case err == nil:
		s.saves.confirm(st, so.now.Mono)
	case wire.CodeOf(err) == wire.CodeConflict:
		so.partitions.reload(s)
	default:
		so.notBefore = so.now.Mono + retryPause
	}
}
