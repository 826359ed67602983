package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A spot is a batch in a segment file.
type spot struct {
	id        wire.PartitionID
	file      string
	off, size int64
	deletable bool // the whole file may be lost
}

// corruptSegments flips a bit in, or deletes, segments of several logs while the
// broker is down.
func (inj *injector) corruptSegments(n *node) bool {
	c := inj.c
	if inj.forfeited != 0 || inj.rotten != nil && inj.rotten != n || n.diskFaulty {
		return false
	}
	var spots []spot
	for id := range c.partitions {
		if s, ok := inj.pickSpot(n, id); ok && c.OneIn("corrupt", 2) {
			spots = append(spots, s)
		}
	}
	if len(spots) == 0 || !c.blackouts && !inj.mayDamage(n) {
		return false
	}
	inj.kill(n)
	if inj.rotten == nil && c.OneIn("corrupt", 2) {
		c.every("scrub", time.Second, func() { c.logs.scrub() })
	}
	inj.rotten = n
	for _, s := range spots {
		inj.corrupt(n, s)
	}
	if c.OneIn("corrupt", 2) && inj.blackOut(n) {
		c.Count("damage with a blackout")
	}
	return true
}

// corruptAfterCompaction damages replicas that are compacted further than their donors.
func (inj *injector) corruptAfterCompaction(n *node) bool {
	c := inj.c
	for id := range c.partitions {
		if v := n.view(id); v != nil && v.End > 0 && c.image.TopicByID(id.Topic).Config.Cleanup.Compacts() {
			n.compact(id)
		}
	}
	c.After(2200*time.Millisecond, func() {
		if !c.healed && !n.retired && inj.corruptSegments(n) {
			c.Count("segment corrupted")
		}
	})
	return true
}

// corruptLeader damages, while n runs, committed records that a follower which is down has yet to fetch from it.
func (inj *injector) corruptLeader(n *node) bool {
	c := inj.c
	follower := c.anyNode("corrupt leader")
	if c.blackouts || follower == n || !follower.serving() || follower.retired || c.unhealthy() != "" {
		return false
	}
	ends := map[wire.PartitionID]wire.Offset{}
	for id, p := range c.partitions {
		if v := follower.view(id); v != nil && p.Leader == n.id && id.Topic >= wire.FirstUserTopic && len(p.ISR) > 2 {
			ends[id] = v.End
		}
	}
	follower.crash(false)
	c.After(time.Second, func() {
		if !c.healed && inj.forfeited == 0 && (inj.rotten == nil || inj.rotten == n) && !n.diskFaulty && inj.mayDamage(n) {
			inj.corruptFrom(n, ends)
		}
		if !follower.retired {
			follower.start()
		}
	})
	return true
}

// corruptFrom flips a bit in the batches at some offsets, and lets the running broker find that.
func (inj *injector) corruptFrom(n *node, offsets map[wire.PartitionID]wire.Offset) {
	c := inj.c
	for id, p := range c.partitions {
		from, chosen := offsets[id]
		v := n.view(id)
		if !chosen || v == nil || len(p.ISR) < 2 || from < v.Start || from >= v.Committed {
			continue
		}
		r, err := v.Log.Find(from, v.Committed, 1)
		if err != nil || r.Len == 0 {
			continue
		}
		inj.rotten = n
		inj.corrupt(n, spot{id: id, file: r.R.(vfs.File).Name(), off: r.Off, size: r.Len})
		r.Done()
	}
	c.logs.scrub()
}

// pickSpot draws a batch of n's replica whose loss the cluster must survive. If
// blackouts can strike, that takes flushed copies on the other replicas.
func (inj *injector) pickSpot(n *node, id wire.PartitionID) (spot, bool) {
	c := inj.c
	v := n.view(id)
	if v == nil {
		return spot{}, false
	}
	end := v.End
	for _, other := range c.image.Partition(id).Replicas {
		if o := c.node(other).view(id); c.blackouts && (o == nil || o.Epoch != v.Epoch) {
			return spot{}, false
		} else if c.blackouts {
			end = min(end, o.Committed, o.Flushed)
		}
	}
	if end <= v.Start {
		return spot{}, false
	}
	r, err := v.Log.Find(v.Start+wire.Offset(c.Rand("corrupt").Int64N(int64(end-v.Start))), end, 1)
	if err != nil || r.Len == 0 {
		return spot{}, false
	}
	defer r.Done()
	active := v.Log.ActiveBase()
	return spot{id, r.R.(vfs.File).Name(), r.Off, r.Len, !c.blackouts || r.Next <= active && active < end}, true
}

func (inj *injector) corrupt(n *node, s spot) {
	c := inj.c
	var err error
	if s.deletable && c.OneIn("corrupt", 3) {
		c.Note("delete "+s.file, int64(n.id))
		err = n.fs.Remove(s.file)
	} else {
		at := s.off + c.Rand("corrupt").Int64N(s.size)
		c.Note("flip a bit in "+s.file, int64(n.id), at, s.off, s.size)
		err = n.fs.FlipBit(s.file, at, 3)
	}
	switch t := c.image.TopicByID(s.id.Topic); {
	case err != nil: // the file was being replaced
	case t.Internal():
		c.Count("damage in an internal log")
	case t.Config.Cleanup.Compacts():
		c.Count("damage in a compacted log")
	}
}

// loseISR lets n fall behind. Then a second broker loses its replicas of a topic, a
// third goes down, and the operator does not wait for that one.
func (inj *injector) loseISR(n *node) bool {
	c := inj.c
	if len(inj.expendable) == 0 || inj.forfeited != 0 || inj.rotten != nil || c.unhealthy() != "" {
		return false
	}
	last := len(inj.expendable) - 1 // favored, since the rarer workloads come later
	t := c.image.AnyTopic(inj.expendable[min(c.Rand("unclean").IntN(2*last+1), last)])
	if t == nil || !t.States[0].HasReplica(n.id) {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(t.States[0].Replicas), func(id wire.NodeID) bool { return id == n.id })
	emptied, absent := c.node(others[0]), c.node(others[1])
	if emptied.retired || absent.retired || !inj.mayCutPower(emptied) {
		return false
	}
	inj.forfeited = t.ID
	n.crash(false)
	c.After(c.Between("unclean", 300*time.Millisecond, 1500*time.Millisecond), func() {
		if c.healed {
			return
		}
		absent.crash(false)
		inj.loseTopic(emptied, t.ID)
		n.start()
		emptied.start()
		c.After(3*time.Second, absent.start)
		inj.electUnclean(c.newClient())
	})
	return true
}

// loseTopic kills a broker and deletes its replicas of a topic.
func (inj *injector) loseTopic(n *node, id wire.TopicID) {
	c := inj.c
	t, parent := c.image.TopicByID(id), dataDir+"/topics"
	if t.Internal() {
		parent = dataDir + "/internal"
	}
	n.crash(false)
	c.Note("lose "+t.Name, int64(n.id))
	if _, err := n.fs.Stat(parent); err == nil {
		c.expect(n.fs.RemoveAll(parent + "/" + t.Name))
		c.expect(n.fs.SyncDir(parent))
	}
}

// electUnclean keeps asking for an unclean election of each partition of the
// forfeited topic that is offline.
func (inj *injector) electUnclean(cl *client) {
	for id, p := range inj.c.partitions {
		if id.Topic == inj.forfeited && p.Leader == wire.NoNode {
			req := &wire.AlterClusterRequest{Request: inj.c.newID(), Action: wire.ClusterElectUnclean, Partition: id, Node: wire.NoNode}
			cl.callAny(req, new(wire.AlterClusterResponse), func(error) {})
		}
	}
	inj.c.After(200*time.Millisecond, func() { inj.electUnclean(cl) })
}
