package clustersim

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A client sends requests for a workload, over one connection per broker.
//
// Each call ends exactly once, in a later event. A failure of the network has a
// retriable code: NOT_LEADER if nothing was sent, TIMEOUT otherwise.
type client struct {
	c         *cluster
	timeout   time.Duration // after which a call's connection is given up
	routeTime time.Duration // for which it keeps a route
	conns     [maxNodes + 1]*conn
	leaders   map[wire.PartitionID]route
	failed    wire.NodeID // where callAny last got a retriable error

	kafka *kafkaClient // if not nil, history.produce uses it

	rack     string                           // of its fetches, if any
	referred map[wire.PartitionID]wire.NodeID // the followers that it reads from
}

// A route is a client's belief about a leader.
type route struct {
	node    wire.NodeID
	expires time.Duration
}

func (c *cluster) newClient() *client {
	return &client{c: c, timeout: 3 * time.Second, routeTime: 100 * time.Millisecond, leaders: map[wire.PartitionID]route{}}
}

// call sends a request to one broker.
func (cl *client) call(to wire.NodeID, req, resp wire.Message, done func(error)) {
	k := cl.connect(to)
	if k == nil {
		cl.c.After(time.Millisecond, func() { done(fmt.Errorf("%w: %w", wire.CodeNotLeader, errRefused)) })
		return
	}
	answered := false
	k.GoBuf(req, resp, func(_ *mem.Buf, err error) {
		if answered = true; errors.Is(err, wire.ErrConnLost) {
			err = fmt.Errorf("%w: %w", wire.CodeTimeout, err)
		}
		done(err)
	})
	cl.c.After(cl.timeout, func() {
		if !answered {
			k.Close()
		}
	})
}

func (cl *client) connect(to wire.NodeID) *conn {
	if to == wire.NoNode {
		return nil
	}
	if k := cl.conns[to]; k == nil || k.closed {
		if cl.conns[to] = cl.c.net.newConn(nil, dial{clientHost, to, clientPort}); !cl.conns[to].accept() {
			cl.conns[to] = nil
		}
	}
	return cl.conns[to]
}

// callAny sends a request to a random broker.
func (cl *client) callAny(req, resp wire.Message, done func(error)) {
	to := cl.c.anyNode("bootstrap").id
	if cl.c.lasting && to == cl.failed { // the Go client moves on too; else bad luck alone could exceed maxStall
		to = to%wire.NodeID(len(cl.c.nodes)) + 1
	}
	cl.call(to, req, resp, func(err error) {
		if wire.CodeOf(err).Retriable() {
			cl.failed = to
		}
		done(err)
	})
}

// callLeader sends a request to the broker that the client takes for the leader
// of a partition, also of an internal topic. It learns leaders from the metadata
// of a random broker, so it also talks to deposed ones.
func (cl *client) callLeader(id wire.PartitionID, req, resp wire.Message, done func(error)) {
	if fetch, ok := req.(*wire.FetchRequest); ok && cl.rack != "" {
		cl.fetchNearby(id, cl.leader(id), fetch, resp.(*wire.FetchResponse), done)
		return
	}
	cl.call(cl.leader(id), req, resp, done)
}

func (cl *client) leader(id wire.PartitionID) wire.NodeID {
	c, r := cl.c, cl.leaders[id]
	if c.Now.Mono >= r.expires {
		image := c.image
		if n := c.anyNode("bootstrap"); n.serving() && !n.retired && (!c.lasting || !n.process.paused) {
			image = n.process.b.Image()
		}
		r = route{wire.NoNode, c.Now.Mono + cl.routeTime}
		if p := image.Partition(id); p != nil {
			r.node = p.Leader
		}
		cl.leaders[id] = r
	}
	return r.node
}

// insist repeats a request at random brokers while it fails with a retriable error.
func (cl *client) insist(req, resp wire.Message, done func(error)) {
	cl.callAny(req, resp, func(err error) {
		if wire.CodeOf(err).Retriable() {
			cl.c.backOff(func() { cl.insist(req, resp, done) })
			return
		}
		done(err)
	})
}

// insistAt is insist at the leader of a partition.
func (cl *client) insistAt(id wire.PartitionID, req, resp wire.Message, done func(error)) {
	cl.callLeader(id, req, resp, func(err error) {
		if wire.CodeOf(err).Retriable() {
			cl.c.backOff(func() { cl.insistAt(id, req, resp, done) })
			return
		}
		done(err)
	})
}

// produceOnce makes one attempt to append a batch without a producer id.
func (cl *client) produceOnce(id wire.PartitionID, records []wire.Record, done func(wire.ProduceResult)) {
	batch := cl.c.batchOf(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, records...)
	req, resp := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, new(wire.ProduceResponse)
	cl.callLeader(id, req, resp, func(err error) {
		if err != nil {
			done(wire.ProduceResult{Code: wire.CodeOf(err), Message: err.Error()})
			return
		}
		done(resp.Results[0])
	})
}

// backOff calls f after a pause that suits a retry.
func (c *cluster) backOff(f func()) {
	c.After(c.Between("back-off", 10*time.Millisecond, 150*time.Millisecond), f)
}

func (c *cluster) anyNode(purpose string) *node { return c.nodes[c.Rand(purpose).IntN(len(c.nodes))] }

// createTopic creates a topic with up to three replicas and small segments. Each
// setting is "key=value".
func (c *cluster) createTopic(name string, partitions int32, settings []string, done func(wire.TopicID)) {
	values := map[string]string{"segment.bytes": "4096", "max.batch.bytes": "4096"}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		values[key] = value
	}
	if values["flush"] == "sync" && c.image != nil && c.image.Level() >= feature.SafeTopicDefaults {
		delete(values, "flush") // so that the checks hold the default to it
	}
	req, resp := &wire.CreateTopicRequest{Request: c.newID(), Name: name, Partitions: partitions, Replication: int16(min(len(c.nodes), 3))}, new(wire.CreateTopicResponse)
	if c.layout != "" {
		req.Replication = 0 // the cluster knows what its sites need
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		req.Settings = append(req.Settings, wire.Setting{Key: key, Value: values[key]})
	}
	c.newClient().insist(req, resp, func(err error) {
		if err != nil {
			c.Violate("create topic %s: %v", name, err)
			return
		}
		done(resp.ID)
	})
}

func readView(v *repl.View) (batches []wire.Batch, _ error) {
	for at := v.Log.Start(); at < v.Committed; {
		r, err := v.Log.Find(at, v.Committed, 1<<20)
		if err != nil || r.Len == 0 { // a follower's high watermark can lie inside an empty batch
			return batches, err
		}
		data := make([]byte, r.Len)
		if err = r.Check(); err == nil { // which, like a scrub, tells the broker of damage
			_, err = io.ReadFull(io.NewSectionReader(r.R, r.Off, r.Len), data)
		}
		if r.Done(); err == nil {
			batches, err = appendBatches(batches, data)
		}
		if err != nil {
			return batches, err
		}
		at = r.Next
	}
	return batches, nil
}

func appendBatches(batches []wire.Batch, data []byte) ([]wire.Batch, error) {
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil {
			return batches, err
		}
		batches = append(batches, b)
	}
	return batches, nil
}
