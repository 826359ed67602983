package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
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
func (c *cluster) corruptSegments(n *node) bool {
	if c.forfeited != 0 || c.rotten != nil && c.rotten != n || n.diskFaulty {
		return false
	}
	var spots []spot
	for id := range c.partitions {
		if s, ok := c.pickSpot(n, id); ok && c.OneIn("corrupt", 2) {
			spots = append(spots, s)
		}
	}
	if len(spots) == 0 || !c.blackouts && !c.mayDamage(n) {
		return false
	}
	c.kill(n)
	if c.rotten == nil && c.OneIn("corrupt", 2) {
		c.every("scrub", time.Second, func() { c.scrub() })
	}
	c.rotten = n
	for _, s := range spots {
		c.corrupt(n, s)
	}
	if c.OneIn("corrupt", 2) && c.blackOut(n) {
		c.Count("damage with a blackout")
	}
	return true
}

// corruptAfterCompaction damages replicas that are compacted further than their donors.
func (c *cluster) corruptAfterCompaction(n *node) bool {
	for id := range c.partitions {
		if v := n.view(id); v != nil && v.End > 0 && c.image.TopicByID(id.Topic).Config.Cleanup.Compacts() {
			n.compact(id)
		}
	}
	c.After(2200*time.Millisecond, func() {
		if !c.healed && !n.retired && c.corruptSegments(n) {
			c.Count("segment corrupted")
		}
	})
	return true
}

// pickSpot draws a batch of n's replica whose loss the cluster must survive. If
// blackouts can strike, that takes flushed copies on the other replicas.
func (c *cluster) pickSpot(n *node, id wire.PartitionID) (spot, bool) {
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
	return spot{id, r.R.(storage.File).Name(), r.Off, r.Len, !c.blackouts || r.Next <= active && active < end}, true
}

func (c *cluster) corrupt(n *node, s spot) {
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

// scrub reads all logs of the broker with corrupted segments, which tells it of the
// damage, and names one that is not repaired.
func (c *cluster) scrub() (damaged string) {
	if c.rotten == nil || c.rotten.diskFaulty {
		return ""
	}
	for id := range c.partitions {
		if v := c.rotten.view(id); v != nil {
			if _, err := readView(v); err != nil {
				damaged = fmt.Sprintf("%s is not repaired on node %d: %v", c.name(id), c.rotten.id, err)
			}
		}
	}
	return damaged
}

// intact reports whether a node's replica has no damage, known to it or not.
func (c *cluster) intact(n wire.NodeID, v *repl.View) bool {
	var err error
	if c.node(n) == c.rotten {
		_, err = readView(v)
	}
	return err == nil && len(v.Log.Damage()) == 0
}

// loseISR lets n fall behind. Then a second broker loses its replicas of a topic, a
// third goes down, and the operator does not wait for that one.
func (c *cluster) loseISR(n *node) bool {
	if len(c.expendable) == 0 || c.forfeited != 0 || c.rotten != nil || c.unhealthy() != "" {
		return false
	}
	last := len(c.expendable) - 1 // favored, since the rarer workloads come later
	t := c.image.AnyTopic(c.expendable[min(c.Rand("unclean").IntN(2*last+1), last)])
	if t == nil || !t.States[0].HasReplica(n.id) {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(t.States[0].Replicas), func(id wire.NodeID) bool { return id == n.id })
	emptied, absent := c.node(others[0]), c.node(others[1])
	if emptied.retired || absent.retired || !c.mayCutPower(emptied) {
		return false
	}
	c.forfeited = t.ID
	n.crash(false)
	c.After(c.Between("unclean", 300*time.Millisecond, 1500*time.Millisecond), func() {
		if c.healed {
			return
		}
		absent.crash(false)
		c.loseTopic(emptied, t.ID)
		n.start()
		emptied.start()
		c.After(3*time.Second, absent.start)
		c.electUnclean(c.newClient())
	})
	return true
}

// loseTopic kills a broker and deletes its replicas of a topic.
func (c *cluster) loseTopic(n *node, id wire.TopicID) {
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
func (c *cluster) electUnclean(cl *client) {
	for id, p := range c.partitions {
		if id.Topic == c.forfeited && p.Leader == wire.NoNode {
			req := &wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterElectUnclean, Partition: id, Node: wire.NoNode}
			cl.callAny(req, new(wire.AlterClusterResponse), func(error) {})
		}
	}
	c.After(200*time.Millisecond, func() { c.electUnclean(cl) })
}
