package repl

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/wire"
)

// An ISRChange asks the controller to replace a partition's ISR if both epochs
// are still current. The controller must then raise the partition epoch, even if
// the ISR stays the same.
type ISRChange struct {
	ID             wire.PartitionID
	LeaderEpoch    wire.Epoch
	PartitionEpoch int32
	ISR            []Member // includes the leader
}

// A Member is one replica of a proposed ISR.
type Member struct {
	Node        wire.NodeID
	BrokerEpoch int64 // -1 for a current member that has not fetched from this leader
}

// ReplicaProgress is what a leader knows of one replica. Unknown values are -1.
type ReplicaProgress struct {
	Node   wire.NodeID
	InSync bool

	Start, End, Flushed, HighWatermark, Cleaned wire.Offset

	Lag time.Duration // since the leader had no more than the replica has now
}

// Progress returns the state of every replica, the leader first, or nil if this
// node does not lead the partition. Any goroutine may call it.
func (p *Partition) Progress() []ReplicaProgress { return p.AppendProgress(nil) }

// AppendProgress appends what Progress returns to all.
func (p *Partition) AppendProgress(all []ReplicaProgress) []ReplicaProgress {
	v, now := p.View(), p.set.mono()
	if !v.Leading {
		return all
	}
	all = append(all, ReplicaProgress{p.set.config.Self, true, v.Start, v.End, v.Flushed, v.Committed, v.Log.Cleaned(), 0})
	p.trackerMu.Lock()
	defer p.trackerMu.Unlock()
	for _, f := range p.tracker.Followers {
		at := f.Position
		all = append(all, ReplicaProgress{f.Node, f.InSync, at.Start, at.End, at.Flushed, at.HighWatermark, at.Cleaned, f.Lag(now)})
	}
	return all
}

func (p *Partition) setTracker(t isr.Tracker) {
	p.trackerMu.Lock()
	defer p.trackerMu.Unlock()
	p.tracker = t
}

func (p *Partition) assignFollowers(now mem.Now) {
	p.trackerMu.Lock()
	defer p.trackerMu.Unlock()
	a, c := p.role, &p.set.config
	p.tracker.Eligible = func(n wire.NodeID, brokerEpoch int64) bool { return c.Eligible(p.id, n, brokerEpoch) }
	p.tracker.Assign(c.Self, a.PartitionEpoch, a.Replicas, a.ISR, a.MinISR, now.Mono)
	p.leader.followed = len(p.tracker.Followers) > 0
	p.feeds.reported.Store(true)
}

func (p *Partition) noteISR(old, isr []wire.NodeID) {
	if slices.ContainsFunc(old, func(n wire.NodeID) bool { return !slices.Contains(isr, n) }) {
		p.set.count.shrinks.Add(1)
	}
	if slices.ContainsFunc(isr, func(n wire.NodeID) bool { return !slices.Contains(old, n) }) {
		p.set.count.expands.Add(1)
	}
	p.emit(Event{Kind: ISRChanged})
}

// commitBound returns the offset up to which the high watermark may rise.
func (p *Partition) commitBound(now mem.Now) wire.Offset {
	f := &p.leader.flush
	if !p.leading {
		return p.follower.highWatermark
	}
	p.trackerMu.Lock()
	defer p.trackerMu.Unlock()
	if p.feeds.reported.Swap(false) {
		p.takeReports()
	}
	return min(f.counted(), p.tracker.Advance(f.end, now.Mono))
}

// takeReports gives the tracker the followers' newest positions. One from
// another leader epoch or a diverging log is no progress.
func (p *Partition) takeReports() {
	t, log := &p.tracker, p.log.View()
	t.LagTime, t.LagRecords = p.settings.lagTime(), p.settings.LagRecords
	for i := range t.Followers {
		f := &t.Followers[i]
		f.Connected = false
		brokerEpoch, at, ok := p.feeds.newest(f.Node)
		if !ok || at.LeaderEpoch != p.leader.epoch || brokerEpoch < f.BrokerEpoch {
			continue
		}
		if code, _, _ := compare(log, at.LastEpoch, at.End, p.role.rewritten()); code == wire.CodeOK {
			f.Report(brokerEpoch, at, p.leader.flush.mode == Sync)
		}
	}
}

// lead does the leader's work that follows a new high watermark.
func (p *Partition) lead(now mem.Now) {
	if p.tracker.BelowMinimum() {
		p.leader.commits.fail(errMinISRAfter)
		p.failTrims(errMinISRAfter)
	}
	if p.suspended() {
		p.leader.commits.fail(errSuspendedLate)
		p.failTrims(errSuspendedLate)
		p.waiters.wakeAll()
	}
	was := p.ready
	if p.ready = p.View().Ready(); p.ready && !was {
		p.emit(Event{Kind: LeaderReady})
	}
	p.maybeResign()
	p.answerTrims()
	p.checkDrain(now)
	if p.leader.followed && p.closing.Load() == nil {
		p.proposeISR(now)
	}
}

// reportUnfit asks for another leader, once per assignment.
func (p *Partition) reportUnfit(why error) {
	if p.unfitIn != p.role {
		p.unfitIn = p.role
		p.emit(Event{Kind: LeaderUnfit, Err: why})
	}
}

func (p *Partition) proposeISR(now mem.Now) {
	p.trackerMu.Lock()
	members, ok := p.tracker.Propose(p.offsets.committed, p.offsets.end, now.Mono)
	p.trackerMu.Unlock()
	if !ok {
		return
	}
	c := ISRChange{p.id, p.leader.epoch, p.role.PartitionEpoch, []Member{{p.set.config.Self, p.set.brokerEpoch.Load()}}}
	for _, f := range members {
		c.ISR = append(c.ISR, Member{f.Node, f.BrokerEpoch})
	}
	p.set.config.ProposeISR(c, func(error) {
		p.post(func(now mem.Now) { p.tracker.Answered(c.PartitionEpoch, now.Mono) })
	})
}
