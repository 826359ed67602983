package clustersim

import (
	"fmt"

	"github.com/teralog/teralog/wire"
)

// rackOf gives each broker a rack of its own, unless the cluster has a layout.
func (c *cluster) rackOf(n wire.NodeID) string {
	if c.layout != "" {
		return string(c.layout[n-1])
	}
	return fmt.Sprint("rack", n)
}

// maybeInRack lets every other client read from the followers on one broker.
func (cl *client) maybeInRack() *client {
	if !cl.c.standalone() && cl.c.OneIn("racks", 2) {
		cl.rack, cl.referred = cl.c.rackOf(1+wire.NodeID(cl.c.Rand("racks").IntN(3))), map[wire.PartitionID]wire.NodeID{}
	}
	return cl
}

// fetchNearby follows a leader's referral, and stays with that follower until it fails.
func (cl *client) fetchNearby(id wire.PartitionID, leader wire.NodeID, req *wire.FetchRequest, resp *wire.FetchResponse, done func(error)) {
	c := cl.c
	to, referred := cl.referred[id]
	if req.Rack = cl.rack; !referred {
		to = leader
	}
	cl.call(to, req, resp, func(err error) {
		switch {
		case err == nil && resp.Partitions[0].Code == wire.CodeOK:
			if referred && resp.Partitions[0].Bytes > 0 {
				c.Count("read from a follower")
			}
		case referred:
			c.Count("reader returned to the leader")
			delete(cl.referred, id)
		case err == nil && resp.Partitions[0].Referred:
			cl.referred[id] = resp.Partitions[0].Replica
		}
		done(err)
	})
}
