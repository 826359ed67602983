package repl

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A follower is the state of a replica that copies its leader's log. It belongs
// to the holder of the turn.
type follower struct {
	sent             wire.ReplicaPosition // last given to the fetcher
	token            uint64               // whose result is awaited; 0: none
	issued, reserved uint64               // the newest token, and the last one of its block
	paused           bool                 // a log edit is pending
	retryAt          time.Duration        // no new token before then
	near             bool                 // the last result reached the leader's high watermark
	corrupt          int                  // consecutive results that failed their CRC

	highWatermark, leaderStart wire.Offset // from the leader, at most the log end

	caughtUp bool        // near has been true under this leader
	backlog  wire.Offset // the log end when it first was
}

// fetchRetry is the pause after a result that brought no progress.
const fetchRetry = 100 * time.Millisecond

// newToken returns a token above all earlier ones of the partition. They are
// reserved in blocks, so that fetches do not share a counter.
func (f *follower) newToken(s *Set) uint64 {
	const block = 256
	if f.issued == f.reserved {
		f.reserved = s.tokens.Add(block)
		f.issued = f.reserved - block
	}
	f.issued++
	return f.issued
}

// follow gives the fetcher the replica's position if it changed.
func (p *Partition) follow(now mem.Now) {
	f := &p.follower
	if f.retryAt <= now.Mono {
		f.retryAt = 0
	}
	if p.role.Leader == wire.NoNode || f.paused {
		return
	}
	lane := LaneCatchUp
	if f.near || slices.Contains(p.role.ISR, p.set.config.Self) {
		lane = LaneSync
	}
	if f.sent.Token == 0 && p.truncateToHighWatermark() {
		return
	}
	to := p.fetcher.Load()
	if to == nil || to.lane != lane {
		p.leaveFetcher()
		to, f.token, f.retryAt = p.set.fetcherFor(p.role.Leader, lane), 0, 0
		p.fetcher.Store(to)
	}
	if f.token == 0 && f.retryAt == 0 {
		f.token = f.newToken(p.set)
	}
	at := p.position()
	if at == f.sent {
		return
	}
	f.sent.Flushed = at.Flushed
	urgent := at.Sync || at != f.sent // a background flush can wait for the next request
	f.sent = at
	to.update(p, at, urgent)
}

// truncateToHighWatermark is a planted bug for the simulator.
func (p *Partition) truncateToHighWatermark() bool {
	planted := mem.Mutant("truncate to HW") && p.offsets.committed < p.offsets.end
	if planted {
		p.truncate(p.offsets.committed)
	}
	return planted
}

func (p *Partition) position() wire.ReplicaPosition {
	f, o, log := &p.follower, p.offsets, p.log.View()
	if p.repair.unsure && !f.caughtUp {
		o.committed = max(o.committed-1, 0) // makes an idle leader respond; see repairJob.apply
	}
	return wire.ReplicaPosition{
		ID: p.id, Token: max(f.token, f.sent.Token), LeaderEpoch: p.role.LeaderEpoch, PartitionEpoch: p.role.PartitionEpoch,
		LastEpoch: log.EpochBefore(o.end), Start: p.provedStart, End: o.end, Flushed: o.flushed, Cleaned: log.Cleaned(),
		HighWatermark: o.committed, LeaderStart: f.leaderStart, CleanedByAll: p.cleanedByAll,
		Sync: p.leader.flush.mode == Sync || p.backlogAtRisk(), Verify: f.corrupt > 0, Damaged: p.awaitsRepair(),
	}
}

// backlogAtRisk reports whether a move is adding this replica and the copy is not
// durable yet. Until it is, only flushed records count: the move deletes a durable
// replica, and a power cut could then lose records of any age.
func (p *Partition) backlogAtRisk() bool {
	f := &p.follower
	return p.role.Adding && !slices.Contains(p.role.ISR, p.set.config.Self) && (!f.caughtUp || p.offsets.flushed < f.backlog)
}

// unfollow forgets the leader and whatever it asked for.
func (p *Partition) unfollow() {
	p.leaveFetcher()
	p.follower, p.job.waiting = follower{}, nil
	p.quiescing.Store(false)
}

func (p *Partition) leaveFetcher() {
	if old := p.fetcher.Swap(nil); old != nil {
		old.remove(p)
	}
}

// fetched applies the leader's result. One for an older token was computed for
// another position or leader, and is dropped.
func (p *Partition) fetched(r *wire.ReplicaResult, now mem.Now) {
	f := &p.follower
	if p.down != nil || r.Token != f.token {
		return
	}
	f.token = 0
	switch r.Code {
	case wire.CodeOK:
		p.replicate(r, now)
	case wire.CodeTruncated:
		_, end := p.log.View().EpochEnd(r.Epoch)
		p.truncate(min(end, r.Offset))
	case wire.CodeOutOfRange:
		p.restart(r.Offset, slices.Clone(r.State))
	case wire.CodeCorrupt:
		p.skip(r.Offset, r.Epoch)
	default:
		f.retryAt = now.Mono + fetchRetry
	}
}

// replicate appends the result's batches and adopts its watermarks.
func (p *Partition) replicate(r *wire.ReplicaResult, now mem.Now) {
	f := &p.follower
	switch err := p.appendFetched(r.Data, now); {
	case err == nil:
		f.corrupt = 0
	case errors.Is(err, storage.ErrMisaligned) && p.offsets.start == p.offsets.end:
		p.truncate(-1) // an empty log has no epoch to reveal that its history was replaced
		return
	case errors.Is(err, wire.ErrCorrupt):
		p.refetch(err, now)
	case definite(err) != nil:
		p.dir.noteFull(err, now)
		f.retryAt = now.Mono + jobRetry
	default:
		p.appendFailed(err)
		return
	}
	end := p.leader.flush.end
	f.highWatermark, f.leaderStart, f.near = min(r.HighWatermark, end), r.Start, end >= r.HighWatermark
	if f.near && !f.caughtUp {
		f.caughtUp, f.backlog = true, end
	}
	p.cleanedByAll = r.CleanedByAll
	if !f.near && p.dir.back.full() {
		f.retryAt = max(f.retryAt, now.Mono+fetchRetry)
	}
}

func (p *Partition) appendFetched(data []byte, now mem.Now) error {
	if len(data) == 0 {
		return nil
	}
	p.writing.Store(max(int64(now.Mono), 1))
	at, err := p.log.AppendReplicated(data, p.leader.epoch)
	p.writing.Store(0)
	if err != nil {
		return err
	}
	p.set.count.recordsIn.Add(int64(at.Last + 1 - at.First))
	p.leader.flush.appended(at.Last+1, at.Bytes, now)
	p.dir.back.dirtied(p, at.Bytes)
	if at.Rolled {
		p.tellRolled()
	}
	return nil
}

// refetch handles batches that failed verification. The network may have
// changed them, so only the second failure is reported.
func (p *Partition) refetch(err error, now mem.Now) {
	f := &p.follower
	p.set.count.corruptFetches.Add(1)
	if f.corrupt++; f.corrupt == 2 {
		p.emit(Event{Kind: ReplicaFailed, From: p.offsets.end, Err: fmt.Errorf("fetch from node %d: %w", p.role.Leader, err)})
	}
	if f.corrupt >= 2 {
		f.retryAt = now.Mono + jobRetry
	}
}

// truncate removes the records from to on, which the leader does not have.
func (p *Partition) truncate(to wire.Offset) {
	if to < p.offsets.start {
		p.editLog(p.offsets.start, func() error { return p.dir.dir.RestartLog(p.log, 0, nil) })
		return
	}
	p.editLog(to, func() error { return p.dir.dir.TruncateLog(p.log, to) })
}

// restart replaces the log by an empty one at the leader's first batch.
func (p *Partition) restart(at wire.Offset, producers []byte) {
	p.editLog(max(at, p.offsets.start), func() error { return p.dir.dir.RestartLog(p.log, at, producers) })
}

// editLog schedules work, which removes the records from offset from on. If that
// would lose committed records without an unclean election, the replica goes
// offline and keeps them.
func (p *Partition) editLog(from wire.Offset, work func() error) {
	o := p.offsets
	if from < o.committed && max(p.role.UncleanEpoch, p.role.RewindEpoch) <= p.log.View().EpochBefore(from+1) {
		p.goOffline(fmt.Errorf("the leader, node %d in epoch %d, lacks committed offsets %d to %d; this replica keeps them",
			p.role.Leader, p.role.LeaderEpoch, from, o.committed-1))
		return
	}
	p.follower.paused = true
	p.job.waiting = &logEdit{work: work, done: func() {
		if from < o.end {
			p.set.count.truncations.Add(1)
			p.emit(Event{Kind: LogTruncated, From: from, To: o.end})
		}
	}}
}
