package backup

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// askTimeout is how long the other replicas get to search for damaged records.
const askTimeout = 10 * time.Second

// bypass continues an upload whose read has met damage below an offset. It looks for an intact
// copy of the next batch in the damaged range itself, on the other replicas, and in tiered storage.
func (u *upload) bypass(to wire.Offset) error {
	p, v, err := u.leader()
	if err = cmp.Or(u.checkUnchanged(), err); err != nil {
		return err
	}
	if u.at < v.Log.Start() { // tiered storage has the only copy
		return u.leaveHole(min(to, v.Log.Start()))
	}
	batch, to, err := v.Log.IntactBatch(u.at, to)
	if err != nil {
		return waiting("read offset %d of %v: %v", u.at, u.part, err)
	}
	if batch != nil {
		return u.addCopy(batch)
	}
	damage, donors := storage.CorruptRange{From: u.at, To: to}, u.donors()
	if u.part.Topic.Compacted && slices.ContainsFunc(donors, u.missedCut) {
		if slices.ContainsFunc(u.s.Node.LiveNodes(u.s.Node.Image()), u.missedCut) {
			return overtaken(u.part, "may have been compacted")
		}
		return u.errSilentReplica()
	}
	p.RequestRepair(damage)
	var once sync.Once
	resume := func(f func() error) { once.Do(func() { u.then(f) }) }
	u.s.after(askTimeout, func() { resume(u.errSilentReplica) })
	p.AskReplicas(damage, donors, true, func(found []byte, lost storage.CorruptRange) {
		resume(func() error {
			if found != nil {
				return u.addCopy(found)
			}
			return u.searchTier(lost.To)
		})
	})
	return nil
}

// searchTier continues an upload whose next offsets, below to, no replica has.
func (u *upload) searchTier(to wire.Offset) error {
	end, _ := tier.Archived(u.s.Node.Image(), u.id)
	if u.at >= end {
		return u.leaveHole(to)
	}
	found, _, _, _, err := u.s.Data.Remote.Read(u.id, u.at, end, 1)
	if u.awaits(err, func() error { return u.searchTier(to) }) {
		return nil
	}
	if bad, ok := errors.AsType[*storage.CorruptRange](err); ok {
		return u.leaveHole(min(to, bad.To))
	}
	if err != nil || found.Len == 0 {
		return waiting("read offset %d of %v: %v", u.at, u.part, cmp.Or(err, error(wire.CodeOffsetNotAvailable)))
	}
	defer found.Done()
	batch := make([]byte, found.Len)
	if _, err := found.R.ReadAt(batch, found.Off); err != nil {
		return err
	}
	return u.addCopy(batch)
}

// donors returns the replicas that must lack a record before it counts as lost.
func (u *upload) donors() (nodes []wire.NodeID) {
	image := u.s.Node.Image()
	if state := image.Partition(u.id); state != nil {
		nodes = slices.Clone(state.Replicas)
	}
	live := u.s.Node.LiveNodes(image)
	return slices.DeleteFunc(nodes, func(n wire.NodeID) bool {
		return u.job.Request.SkipDamaged && !slices.Contains(live, n)
	})
}

// missedCut reports whether a broker may not have held compaction.
func (u *upload) missedCut(node wire.NodeID) bool { return !slices.Contains(u.plan.Brokers, node) }

func (u *upload) errSilentReplica() error {
	const format = "offset %d of %v is damaged, and a replica does not respond; --skip-damaged waits for none that is down"
	return waiting(format, u.at, u.part)
}

func (u *upload) addCopy(batches []byte) error {
	for b, err := range wire.Batches(batches) {
		if err != nil || b.Verify() != nil {
			return waiting("a replica sent a damaged copy of offset %d of %v", u.at, u.part)
		}
	}
	if err := u.add(append(u.buf, batches...)); err != nil {
		return waiting("read offset %d of %v: %v", u.at, u.part, err)
	}
	u.then(u.fill)
	return nil
}

// leaveHole gives up the offsets below to. A dry run stores its holes too, for the driver to list.
func (u *upload) leaveHole(to wire.Offset) error {
	switch err := u.checkUnchanged(); {
	case err != nil:
		return err
	case to <= u.at:
		return waiting("the damage at offset %d of %v has no known end", u.at, u.part)
	case !u.job.Request.SkipDamaged && !u.job.DryRun:
		return errDamagedLog(holeIn(u.part, u.at, to, ""))
	case len(u.buf) > 0:
		return u.store() // the next chunk meets the damage again
	}
	_, v, err := u.leader()
	if err != nil {
		return err
	}
	aborted, err := u.abortedAt(v, u.at-1)
	if u.awaits(err, u.fill) {
		return nil
	}
	if err != nil && !errors.Is(err, wire.CodeCorrupt) {
		return waiting("read offset %d of %v: %v", u.at-1, u.part, err)
	}
	hole := repo.Hole{From: u.at, To: to, Indexed: err == nil}
	for _, t := range aborted {
		if t.First < u.at && t.Last >= u.at {
			hole.Aborted = append(hole.Aborted, t.Producer)
		}
	}
	for _, t := range v.Log.OpenTxns() {
		if t.First < u.at {
			hole.Open = append(hole.Open, t.Producer)
		}
	}
	if err := u.repo.PutHole(u.part, u.chunk(), hole); err != nil {
		return err
	}
	u.at = to
	u.moved(0, u.nextGap)
	return nil
}

// abortedAt returns at least the aborted transactions that span an offset.
func (u *upload) abortedAt(v *repl.View, at wire.Offset) ([]wire.AbortedTxn, error) {
	if at < u.part.Start {
		return nil, nil
	}
	if at >= v.Log.Start() || !u.s.Data.Remote.Holds(u.id.Topic) {
		return v.Log.Aborted(nil, at, at+1), nil
	}
	found, _, _, aborted, err := u.s.Data.Remote.Read(u.id, at, v.Committed, 1)
	if err == nil && found.Len > 0 {
		found.Done()
	}
	return aborted, err
}
