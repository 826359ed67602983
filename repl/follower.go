package repl

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A follower copies the leader's log: it reports its position and applies each
// result. The event loop owns it.
type follower struct {
	// Constant.
	loop     *eventLoop
	role     *role
	events   *publisher
	count    *replicationCounters
	log      *localLog
	repairer *repair.Repairer

	readUntil atomic.Int64 // consumers count as present until then; Set.Follower stores

	followerState
	cursor   fetch.Cursor
	backfill backfill
}

// followerState is what a follower has learned in one leader epoch.
type followerState struct {
	highWatermark wire.Offset // the leader's, capped at the local log end
	leaderStart   wire.Offset // the leader's log start
	near          bool        // the last result reached the leader's high watermark
	behind        bool        // it did not; both are false before the first result
	caughtUp      bool        // near has been true
	backlog       wire.Offset // the log end when it first was
	aged          bool        // the ager has run
	corrupt       int         // consecutive results that failed their CRC
	disputed      bool        // the leader lacks records that are or may be committed; no position is reported
	paused        bool        // a log edit is scheduled or running; no position is reported
}

// fetchRetry is the pause after a result that brought no progress.
const fetchRetry = 100 * time.Millisecond

// CaughtUp implements repair.Follower.
func (f *follower) CaughtUp() bool { return f.caughtUp }

// stop forgets the leader, and any edit that has not started.
func (f *follower) stop() {
	f.cursor.Stop()
	f.log.editor.Cancel()
	f.followerState = followerState{}
}

// upToDate reports whether the replica has its leader's committed records, as far as it knows.
// The leader of an idle partition sends no result, so until the first one the ISR has to tell.
func (f *follower) upToDate() bool {
	return f.near || !f.behind && f.role.inSync() && f.role.current.Leader != wire.NoNode
}

// leftISR moves the follower off the sync lane.
func (f *follower) leftISR() { f.near = false }

// report queues the replica's position for the leader.
func (f *follower) report(now mem.Now) {
	leader := f.role.current.Leader
	if leader == wire.NoNode || f.paused || f.disputed || f.backfill.waiting {
		return
	}
	if o := &f.log.offsets; !f.cursor.Started() && mem.Mutant("truncate to HW") && o.highWatermark < o.end {
		f.truncate(o.highWatermark)
		return
	}
	f.cursor.Report(leader, f.lane(), f.position(now), now)
}

func (f *follower) lane() fetch.Lane {
	switch a := f.role.current; {
	case f.near || f.role.inSync():
		return fetch.LaneSync
	case !a.Adding && !f.backfill.created: // it has only fallen behind
		return fetch.LaneUnthrottled
	}
	return fetch.LaneCatchUp
}

func (f *follower) position(now mem.Now) peer.ReplicaPosition {
	o, log := f.log.offsets, f.log.view()
	if !f.caughtUp && f.repairer.Inconclusive() {
		o.highWatermark = max(o.highWatermark-1, 0) // makes an idle leader respond; the repair may need CaughtUp
	}
	return peer.ReplicaPosition{
		ID:             f.log.name.ID,
		LeaderEpoch:    f.role.current.LeaderEpoch,
		PartitionEpoch: f.role.current.PartitionEpoch,
		LastEpoch:      log.EpochBefore(o.end),
		Start:          f.log.checkpoints.DurableStart(),
		End:            o.end,
		Flushed:        o.flushed,
		Cleaned:        log.Cleaned(),
		HighWatermark:  o.highWatermark,
		LeaderStart:    f.leaderStart,
		CleanedByAll:   f.log.cleanedByAll,
		Sync:           f.log.flush.Syncing() || f.backlogAtRisk(),
		Verify:         f.corrupt > 0,
		Damaged:        f.loop.withUpkeep && f.repairer.Pending(),
		Readers:        int64(now.Mono) < f.readUntil.Load(),
	}
}

// backlogAtRisk reports whether a move is adding this replica and the copy is not
// durable yet. Until it is, only flushed records count: the move deletes a durable
// replica, and a power cut could then lose records of any age.
func (f *follower) backlogAtRisk() bool {
	return f.role.current.Adding && !f.role.inSync() && (!f.caughtUp || f.log.offsets.flushed < f.backlog)
}

// needsFlush reports whether only a flush keeps the replica from joining the ISR.
func (f *follower) needsFlush() bool { return f.caughtUp && f.backlogAtRisk() }

// settled is the follower's part of upkeep.settled.
func (f *follower) settled(now mem.Now) bool {
	return f.near && f.role.inSync() && !f.paused && !f.disputed && f.corrupt == 0 &&
		f.leaderStart <= f.log.offsets.start && f.cursor.Deadline() <= now.Mono
}

// Deliver implements fetch.Follower. Any goroutine may call it.
func (f *follower) Deliver(bytes int, inline bool, round mem.Now) {
	switch owner := f.loop.signal(dueResults); {
	case !owner:
	case bytes == 0:
		f.loop.iterateInline(round)
	case inline && f.log.canAppendInline(int64(bytes)):
		f.loop.iterateInline(mem.Now{}) // with the round's time, many slow appends would look like one that hangs
	default:
		f.loop.handOff()
	}
}

// AfterIteration implements fetch.Follower. Any goroutine may call it.
func (f *follower) AfterIteration() { f.loop.AfterIteration() }

// Poll implements fetch.Follower. Any goroutine may call it.
func (f *follower) Poll() { f.loop.Poll() }

// Apply acts on the leader's result for the current position; see fetch.Follower.
func (f *follower) Apply(r *peer.ReplicaResult, now mem.Now) (complete bool) {
	if f.loop.Err() != nil {
		return false
	}
	wasBehind := f.log.flush.End() < r.HighWatermark
	complete = f.obey(r, now)
	if !complete || wasBehind || f.leaderStart > f.log.offsets.start {
		f.loop.withUpkeep = true
	}
	return complete
}

func (f *follower) obey(r *peer.ReplicaResult, now mem.Now) (complete bool) {
	switch r.Code {
	case wire.CodeOK:
		// A result sent ahead may continue another session's result for the same token.
		return (r.Offset == 0 || r.Offset == f.log.flush.End()) && f.replicate(r, now)
	case wire.CodeTruncated:
		_, end := f.log.view().EpochEnd(r.Epoch)
		f.truncate(min(end, r.Offset))
	case wire.CodeOutOfRange:
		f.restart(r.Offset, slices.Clone(r.State))
	case wire.CodeCorrupt:
		f.skip(r.Offset, r.Epoch)
	default:
		f.cursor.Delay(now.Mono + fetchRetry)
		f.backfill.turn.Failed(f.cursor.Deadline())
	}
	return false
}

// replicate appends the result's batches and adopts its watermarks.
func (f *follower) replicate(r *peer.ReplicaResult, now mem.Now) (complete bool) {
	switch err := f.append(r, now); {
	case err == nil:
		f.corrupt, complete = 0, true
	case errors.Is(err, storage.ErrMisaligned) && f.log.offsets.start == f.log.flush.End():
		f.truncate(-1) // an empty log has no epoch to reveal that its history was replaced
		return false
	case errors.Is(err, wire.ErrCorrupt):
		f.refetch(err, now)
	default:
		if refusal := f.log.appendFailed(err, now); refusal == nil {
			return false // offline
		}
		f.cursor.Delay(now.Mono + disk.ShortageRetry)
	}
	f.Commit(r.HighWatermark)
	f.leaderStart = r.Start
	f.log.cleanedByAll = r.CleanedByAll
	if !complete {
		f.backfill.turn.Failed(max(f.cursor.Deadline(), now.Mono))
	} else if f.behind {
		f.backfill.turn.Appended(r.HighWatermark-f.log.flush.End(), now.Mono)
	}
	if !f.near && f.log.dir.flusher.OverDirtyLimit() {
		f.cursor.Delay(now.Mono + fetchRetry)
	}
	return complete
}

// Commit adopts the leader's high watermark; see fetch.Follower.
func (f *follower) Commit(highWatermark wire.Offset) {
	end := f.log.flush.End()
	f.highWatermark = min(highWatermark, end)
	f.near = end >= highWatermark
	f.behind = !f.near
	if f.near && !f.caughtUp {
		f.caughtUp, f.backlog = true, end
	}
}

// append stores the result's batches.
func (f *follower) append(r *peer.ReplicaResult, now mem.Now) error {
	// Only committed records are compacted. Outside the ISR the high watermark does not
	// show which those are, since that of a new leader may lag.
	if !f.role.inSync() || f.log.flush.End() < r.HighWatermark {
		if err := f.log.storage.PrepareCopy(r.Data, f.role.epoch); err != nil {
			return err
		}
	}
	return f.log.appendReplicated(r.Data, f.role.epoch, r.DeferFrom, now)
}

// refetch handles batches that failed verification. The network may have
// changed them, so only the second failure is reported.
func (f *follower) refetch(err error, now mem.Now) {
	f.count.corruptFetches.Add(1)
	if f.corrupt++; f.corrupt == 2 {
		f.events.emitInEpoch(Event{Kind: ReplicaFailed, From: f.log.offsets.end, Err: fmt.Errorf("fetch from node %d: %w", f.role.current.Leader, err)})
	}
	if f.corrupt >= 2 {
		f.cursor.Delay(now.Mono + disk.ShortageRetry)
	}
}

// truncate removes the records from to on, which the leader does not have.
func (f *follower) truncate(to wire.Offset) {
	if to < f.log.offsets.start {
		f.editLog(f.log.offsets.start, func() error { return f.log.dir.storage.RestartLog(f.log.storage, 0, nil) })
		return
	}
	f.editLog(to, func() error { return f.log.dir.storage.TruncateLog(f.log.storage, to) })
}

// restart replaces the log by an empty one at the leader's first batch.
func (f *follower) restart(at wire.Offset, producers []byte) {
	a, v := f.role.current, f.log.view()
	from := max(at, f.log.offsets.start)
	keep := from
	// The leader's log no longer shows where this one diverged. Without tiering, retention or
	// a trim has passed those offsets.
	if a.Tiered && v.EpochBefore(v.End()) < max(a.UncleanEpoch, a.UnverifiedEpoch) {
		keep = v.Start()
	}
	f.editLogKeeping(from, keep, func() error { return f.log.dir.storage.RestartLog(f.log.storage, at, producers) })
}

// skip moves a follower's log end past records that the leader has lost.
func (f *follower) skip(to wire.Offset, epoch wire.Epoch) {
	if to > f.log.offsets.end {
		f.editLog(to, func() error { return f.log.dir.storage.SkipLog(f.log.storage, to, epoch) })
	}
}

// editLog schedules work, which removes the records from offset from on. If that
// would lose committed records without an unclean election, the replica keeps them.
func (f *follower) editLog(from wire.Offset, work func() error) { f.editLogKeeping(from, from, work) }

// editLogKeeping is editLog with the offset from which records go to quarantine after an unclean election.
func (f *follower) editLogKeeping(from, keep wire.Offset, work func() error) {
	o := f.log.offsets
	switch {
	case f.role.current.rewriteEpoch() > f.log.view().EpochBefore(from+1):
	case from < o.highWatermark:
		f.dispute(from)
		return
	case from < o.end && f.role.current.DoubtsLeader:
		f.disputed = true
		f.events.emitInEpoch(Event{Kind: LeaderDoubted, From: from, To: o.end})
		return
	}
	// The high watermark may lag, so all that an unclean election or a stale copy gave up is kept.
	if a := f.role.current; max(a.UncleanEpoch, a.UnverifiedEpoch) > max(f.log.view().EpochBefore(keep+1), 0) {
		work = f.log.quarantineFirst(keep, f.role.epoch, work)
	}
	f.pauseFor(repair.Edit{Work: work, Done: func() {
		if from < o.end {
			f.count.truncations.Add(1)
			f.events.emitInEpoch(Event{Kind: LogTruncated, From: from, To: o.end})
		}
	}})
}

// dispute stops following a leader that lacks the committed records from an offset on.
func (f *follower) dispute(from wire.Offset) {
	a, to := f.role.current, f.log.offsets.highWatermark
	err := fmt.Errorf("the leader, node %d in epoch %d, lacks committed offsets %d to %d; this replica keeps them",
		a.Leader, a.LeaderEpoch, from, to-1)
	f.disputed = true
	f.events.emitInEpoch(Event{Kind: LeaderStale, From: from, To: to, Err: err})
}

// pauseFor schedules edit, and stops fetching until resume.
func (f *follower) pauseFor(edit repair.Edit) {
	f.paused = true
	f.log.editor.Schedule(edit)
}

// resume follows the end of an edit.
func (f *follower) resume(edited bool) {
	f.paused = false
	if edited {
		f.highWatermark = 0 // it may lie beyond the new log end
	}
}
