package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// createCoordinators creates the internal topics of the given kinds.
func (cl *client) createCoordinators(kinds []wire.CoordinatorKind, done func()) {
	if len(kinds) == 0 {
		done()
		return
	}
	cl.insist(&wire.FindCoordinatorRequest{Kind: kinds[0], Create: true}, new(wire.FindCoordinatorResponse), func(err error) {
		cl.c.expect(err)
		cl.createCoordinators(kinds[1:], done)
	})
}

// shardOf returns the partition of an internal topic that holds key.
func (c *cluster) shardOf(topic wire.TopicID, key string) wire.PartitionID {
	return wire.PartitionID{Topic: topic, Partition: wire.ShardOf(key, len(c.image.TopicByID(topic).States))}
}

// askShard repeats a request to the coordinator of key while it fails with a
// retriable error.
func (cl *client) askShard(topic wire.TopicID, key string, req, resp wire.Message, done func(error)) {
	cl.insistAt(cl.c.shardOf(topic, key), req, resp, done)
}

// repeatPeerCalls delivers some requests between brokers again later, as happens
// to those left in a connection that their sender has given up.
func (c *cluster) repeatPeerCalls(apis ...wire.API) {
	hold := c.net.hold
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		if api := req.API(); slices.Contains(apis, api) && !c.healed && c.OneIn("late peer call", 4) {
			body := req.AppendTo(nil, api.MaxVersion())
			c.After(c.Between("late peer call", 0, 500*time.Millisecond), func() {
				if n := c.node(to); n.serving() && !n.process.paused {
					n.process.b.ServePeerCall(rpc.NewCall(api, api.MaxVersion(), body, func([]byte, []wire.FileRange) {}))
					n.process.received(api)
				}
			})
		}
		if hold == nil {
			return 0
		}
		return hold(from, to, req)
	}
}

// durableSettings returns topic settings under which this seed loses nothing.
func (c *cluster) durableSettings() []string {
	if c.blackouts || c.OneIn("plan durable", 3) {
		return []string{"flush=sync"}
	}
	return []string{"flush=async"}
}

// anyFlushSettings returns settings for a topic whose records must
// survive a blackout in every flush mode.
func anyFlushSettings(c *cluster) []string {
	return []string{"flush=" + []string{"async", "async", "async", "interval", "sync"}[c.Rand("plan flush").IntN(5)]}
}

// keyedBatch encodes records whose keys are their values.
func (c *cluster) keyedBatch(o wire.BuilderOptions, values ...[]byte) wire.Batch {
	var records []wire.Record
	for _, v := range values {
		records = append(records, wire.Record{Key: v, Value: v})
	}
	return c.batchOf(o, records...)
}

// batchOf encodes records with the present time.
func (c *cluster) batchOf(o wire.BuilderOptions, records ...wire.Record) wire.Batch {
	builder := wire.NewBuilder(o)
	for _, r := range records {
		_, err := builder.Add(c.Now.Wall, r.Key, r.Value, r.Headers)
		c.expect(err)
	}
	buf, err := builder.Build()
	c.expect(err)
	defer buf.Release()
	return slices.Clone(buf.B)
}

// expect reports err, if there is one, as a violation.
func (c *cluster) expect(err error) {
	if err != nil {
		c.Violate("%v", err)
	}
}
