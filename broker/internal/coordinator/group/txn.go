package group

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxVerifying bounds one producer's commits that await verification.
const maxVerifying = 64

// A TxnCommit stages offsets in a producer's open transaction.
type TxnCommit struct {
	wire.GroupMember
	Offsets  []wire.GroupOffset
	Order    wire.CommitOrder
	Shares   []peer.ShareState // in place of Offsets, from the leader of a share group's partitions
	Producer wire.ProducerID
	// Verify makes sure that the transaction includes this partition of the group
	// topic, and reports the transaction's number, on any goroutine.
	Verify func(partition int32, done func(number int64, err error))
}

// A pendingOffset waits for the end of its transaction. It is stored as a plain
// record under a key of its own, so the group topic holds no markers.
type pendingOffset struct {
	offset
	producer wire.ProducerID
	number   int64
}

// A verification queues one producer's commits; the first is being verified.
type verification struct {
	commits []queuedCommit
	ended   int64 // the highest transaction number that ended meanwhile, or -1
}

type queuedCommit struct {
	TxnCommit
	done func(error)
}

// CommitTxn stores offsets that take effect when EndTxn commits their transaction.
func (c *Coordinator) CommitTxn(req TxnCommit, done func(error)) {
	c.inShard(req.Group, done, func(s *machine) error {
		v := s.verifying[req.Producer]
		if v == nil {
			v = &verification{ended: -1}
			s.verifying[req.Producer] = v
		}
		if len(v.commits) >= maxVerifying {
			return wire.Errorf(wire.CodeBusy, "too many offset commits of producer %d are in progress", req.Producer)
		}
		if v.commits = append(v.commits, queuedCommit{req, done}); len(v.commits) == 1 {
			s.verifyFirst(v)
		}
		return nil
	})
}

func (s *machine) verifyFirst(v *verification) {
	c := v.commits[0]
	c.Verify(s.Partition(), func(number int64, err error) {
		s.Post(func() {
			if v.commits = v.commits[1:]; len(v.commits) > 0 {
				s.verifyFirst(v)
			} else {
				delete(s.verifying, c.Producer)
			}
			if err == nil && number <= v.ended { // nothing would ever resolve the offsets
				err = wire.Errorf(wire.CodeInvalidTxnState, "the transaction ended before its offsets were stored")
			}
			if err == nil {
				err = s.stage(&c.TxnCommit, number)
			}
			if err != nil {
				c.done(err)
				return
			}
			s.Commit(c.done)
		})
	})
}

func (s *machine) stage(req *TxnCommit, number int64) error {
	if len(req.Shares) > 0 {
		return s.stageShares(req, number)
	}
	who := req.GroupMember
	if g := s.groups[who.Group]; who.Generation < 0 && (g == nil || len(g.members) == 0) {
		// A consumer that assigns its own partitions may have chosen a member id, as librdkafka does.
		who.Member, who.Instance = "", ""
	}
	g, err := s.checkCommit(who, req.Offsets, true)
	if err != nil {
		return err
	}
	var records []shard.Record
	for _, o := range req.Offsets {
		i := g.pendingIndex(o.ID, req.Producer)
		if req.Order.Before(g.offsets[o.ID].order) || i >= 0 && req.Order.Before(g.pending[o.ID][i].order) {
			continue
		}
		g.create()
		p := pendingOffset{s.newOffset(o, req.Order), req.Producer, number}
		g.setPending(o.ID, p)
		records = append(records, shard.Record{Key: g.pendingKey(o.ID, p.producer), Value: p.encode()})
	}
	s.Append(records...)
	return nil
}

func (g *group) pendingIndex(id wire.PartitionID, producer wire.ProducerID) int {
	return slices.IndexFunc(g.pending[id], func(p pendingOffset) bool { return p.producer == producer })
}

// pendingBefore returns how many pending offsets precede a commit that arrives now.
func (g *group) pendingBefore(id wire.PartitionID, order wire.CommitOrder) int {
	if i := slices.IndexFunc(g.pending[id], func(p pendingOffset) bool { return order.Before(p.order) }); i >= 0 {
		return i
	}
	return len(g.pending[id])
}

func (g *group) setPending(id wire.PartitionID, p pendingOffset) {
	g.unsetPending(id, p.producer)
	g.pending[id] = append(g.pending[id], p)
	g.shard.noteOffset(g, id)
	g.shard.bytes += p.size()
	if g.shard.txnGroups[p.producer] == nil {
		g.shard.txnGroups[p.producer] = map[string]int{}
	}
	g.shard.txnGroups[p.producer][g.name]++
}

func (g *group) unsetPending(id wire.PartitionID, producer wire.ProducerID) {
	i := g.pendingIndex(id, producer)
	if i < 0 {
		return
	}
	g.shard.bytes -= g.pending[id][i].size()
	g.shard.noteOffset(g, id)
	if g.pending[id] = slices.Delete(g.pending[id], i, i+1); len(g.pending[id]) == 0 {
		delete(g.pending, id)
	}
	counts := g.shard.txnGroups[producer]
	if counts[g.name]--; counts[g.name] == 0 {
		delete(counts, g.name)
	}
	if len(counts) == 0 {
		delete(g.shard.txnGroups, producer)
	}
}

// dropPending removes g.pending[id][from:to] and returns the tombstones to append.
func (g *group) dropPending(id wire.PartitionID, from, to int) (tombstones []shard.Record) {
	for range to - from {
		producer := g.pending[id][from].producer
		g.unsetPending(id, producer)
		tombstones = append(tombstones, shard.Record{Key: g.pendingKey(id, producer)})
	}
	return tombstones
}

// ListStaged is a txn.ListFunc for the pending offsets.
func (c *Coordinator) ListStaged(visit func(shard int32, producer wire.ProducerID, number int64), done func()) {
	c.runtime.Each(func(s *machine) {
		groups := map[string]*group{}
		for _, names := range s.txnGroups {
			for name := range names {
				groups[name] = s.groups[name]
			}
		}
		for _, g := range sortedValues(groups) {
			for _, id := range sortedIDs(g.pending) {
				for _, p := range g.pending[id] {
					visit(s.Partition(), p.producer, p.number)
				}
			}
		}
	}, func(error) { done() })
}

// EndTxn commits or aborts the offsets that a transaction staged in one shard. It
// takes the place of a marker. It is safe to repeat, and a late call cannot touch
// a transaction with a higher number.
func (c *Coordinator) EndTxn(partition int32, producer wire.ProducerID, number int64, commit bool, done func(error)) {
	c.runtime.DoAt(partition, func(s *machine) {
		if v := s.verifying[producer]; v != nil {
			v.ended = max(v.ended, number)
		}
		for _, name := range slices.Sorted(maps.Keys(s.txnGroups[producer])) {
			s.groups[name].endTxn(producer, number, commit)
		}
		s.Confirm(done) // a deposed coordinator may not have seen the offsets
	}, done)
}

func (g *group) endTxn(producer wire.ProducerID, number int64, commit bool) {
	var records []shard.Record
	for _, id := range sortedIDs(g.pending) {
		i := g.pendingIndex(id, producer)
		if i < 0 || g.pending[id][i].number > number {
			continue
		}
		from := i
		if p := g.pending[id][i]; commit && p.number == number {
			records = append(records, g.commit(id, p.offset)...)
			from = 0 // the later offset wins, whichever transaction ends later
		}
		records = append(records, g.dropPending(id, from, i+1)...)
	}
	g.shard.appendAll(records)
}
