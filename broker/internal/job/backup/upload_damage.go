package backup

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// askTimeout is how long the other replicas get to search for damaged records.
const askTimeout = 10 * time.Second

// findCopy follows a read that has met damage below an offset. It looks for an intact copy of the
// next batch in the damaged range itself, on the other replicas, and in tiered storage. If there
// is none, it returns where the loss ends.
func (u *upload) findCopy(to wire.Offset) (batches []byte, lostTo wire.Offset, _ error) {
	p, v, err := u.leader()
	if err := cmp.Or(u.checkUnchanged(), err); err != nil {
		return nil, 0, err
	}
	if u.at < v.Log.Start() { // tiered storage has the only copy
		return nil, min(to, v.Log.Start()), nil
	}
	batches, to, err = v.Log.IntactBatch(u.at, to)
	if err != nil {
		return nil, 0, waiting("read offset %d of %v: %v", u.at, u.part, err)
	}
	if batches == nil {
		batches, to, err = u.askReplicas(p, to)
	}
	if err != nil || batches != nil {
		return batches, 0, err
	}
	return u.searchTier(to)
}

func (u *upload) askReplicas(p *repl.Partition, to wire.Offset) (batches []byte, lostTo wire.Offset, _ error) {
	damage, donors := storage.CorruptRange{From: u.at, To: to}, u.donors()
	if u.part.Topic.Compacted && slices.ContainsFunc(donors, u.missedCut) {
		if slices.ContainsFunc(u.s.Node.LiveNodes(u.s.Node.Image()), u.missedCut) {
			return nil, 0, overtaken(u.part, "may have been compacted")
		}
		return nil, 0, u.errSilentReplica()
	}
	p.RequestRepair(damage)
	type response struct {
		found []byte
		lost  storage.CorruptRange
	}
	r, err := task.AwaitWithin(u.co, askTimeout, u.errSilentReplica(), func(done func(response, error)) {
		p.AskReplicas(damage, donors, true, func(found []byte, lost storage.CorruptRange) {
			done(response{found, lost}, nil)
		})
	})
	return r.found, r.lost.To, cmp.Or(u.cancelled(), err)
}

// searchTier looks for the next offsets, below to, which no replica has.
func (u *upload) searchTier(to wire.Offset) (batch []byte, lostTo wire.Offset, _ error) {
	end, _ := tier.Archived(u.s.Node.Image(), u.id)
	if err := u.cancelled(); err != nil || u.at >= end {
		return nil, to, err
	}
	found, _, _, _, err := u.s.Data.Remote.Read(u.id, u.at, end, 1)
	if u.awaitTier(err) {
		return u.searchTier(to)
	}
	if bad, ok := errors.AsType[*storage.CorruptRange](err); ok {
		return nil, min(to, bad.To), nil
	}
	if err != nil || found.Len == 0 {
		err = cmp.Or(err, error(wire.CodeOffsetNotAvailable))
		return nil, 0, waiting("read offset %d of %v: %v", u.at, u.part, err)
	}
	defer found.Done()
	batch = make([]byte, found.Len)
	_, err = found.R.ReadAt(batch, found.Off)
	return batch, 0, err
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
	u.co.Yield()
	return u.cancelled()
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
	if u.awaitTier(err) {
		return nil // the next read meets the damage again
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
	return u.moved(0)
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
