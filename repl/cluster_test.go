package repl

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A cluster is three manual sets with one replicated partition, a network that
// can hold messages back, and a controller whose elections the test decides.
type cluster struct {
	*testing.T
	settings Settings
	nodes    [4]*node // from 1
	ms       int
	starts   int
	state    Assignment

	messages  []message
	held      [4][4]bool // by sender and receiver
	tamper    func(*peer.ReplicaFetchResponse)
	positions int // sent in requests
	requests  int
	empty     int // responses without results
	delay     int // of a message, in ms

	proposals []func()
	frozen    bool // the controller does not answer
	sequence  int32
}

type node struct {
	id     wire.NodeID
	fs     *vfs.MemFS
	boot   int
	dir    *storage.Dir
	set    *Set // nil while down
	p      *Partition
	stale  bool // gets no metadata
	stuck  bool // its flushes do not start
	events []Event
}

type message struct {
	from, to wire.NodeID
	due      int // ms
	deliver  func()
}

const partitionPath = "data/topics/t/partition-0003"

func newCluster(t *testing.T, st Settings) *cluster { return newDelayedCluster(t, st, 0) }

func newDelayedCluster(t *testing.T, st Settings, delay int) *cluster {
	c := &cluster{T: t, settings: st, ms: 1, delay: delay}
	all := []wire.NodeID{1, 2, 3}
	c.state = Assignment{Leader: 1, Replicas: all, ISR: all, MinISR: 2}
	for _, id := range all {
		c.nodes[id] = &node{id: id, fs: vfs.NewMemFS(uint64(id))}
		c.start(id)
	}
	c.run(0)
	return c
}

// start opens and registers a node, and returns whether its replica was trusted.
func (c *cluster) start(id wire.NodeID) (trusted bool) {
	c.Helper()
	n := c.open(id)
	trusted = n.p.Trusted()
	c.starts++
	c.must(n.set.Registered(int64(c.starts)))
	c.must(n.dir.Recovered())
	n.p.Assign(c.state)
	return trusted
}

func (c *cluster) open(id wire.NodeID) *node {
	c.Helper()
	n := c.nodes[id]
	var err error
	n.dir, err = storage.OpenDir(n.fs, "data", storage.DirOptions{Node: id, Boot: fmt.Sprint(n.boot), Format: true, Reserve: -1,
		NewID: func() wire.UUID { return wire.UUID{1} }})
	c.must(err)
	n.set = NewSet(SetConfig{Dirs: []*storage.Dir{n.dir}, Self: id, Manual: true, ProposeISR: c.propose,
		OnEvent: func(e Event) { n.events = append(n.events, e) },
		Call: func(to wire.NodeID, _ Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
			c.call(n, c.nodes[to], req, resp, done)
		}})
	n.set.Steps(nil, at(c.ms))
	c.must(n.set.Open("t", testID, n.dir, c.settings, n.dir.Start().Empty, at(c.ms)))
	n.p = n.set.Replica(testID)
	return n
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) call(from, to *node, req, resp wire.Message, done func(*mem.Buf, error)) {
	caller, ended := from.set, false
	end := func(body *mem.Buf, err error) {
		if !ended && from.set == caller {
			ended = true
			done(body, err)
		}
	}
	cancel := caller.rt.Wheel.At(at(c.ms+1000).Mono, func() { end(nil, wire.CodeTimeout) })
	if r, ok := req.(*peer.ReplicaFetchRequest); ok {
		c.positions += len(r.Positions)
		c.requests++
	}
	c.messages = append(c.messages, message{from.id, to.id, c.ms + c.delay, func() {
		if to.set == nil {
			end(nil, wire.CodeNotLeader)
			return
		}
		rpc.CallLocal(to.set.ServePeer, req, resp, func(body *mem.Buf, err error) {
			if r, ok := resp.(*peer.ReplicaFetchResponse); ok {
				if len(r.Results)+len(r.Watermarks) == 0 {
					c.empty++
				}
				if c.tamper != nil {
					c.tamper(r)
				}
			}
			c.messages = append(c.messages, message{to.id, from.id, c.ms + c.delay, func() { cancel(); end(body, err) }})
		})
	}})
}

func (c *cluster) propose(change ISRChange, done func(error)) {
	c.proposals = append(c.proposals, func() {
		defer done(wire.CodeTimeout)
		if change.PartitionEpoch != c.state.PartitionEpoch {
			return
		}
		var isr []wire.NodeID
		for _, m := range change.ISR {
			if s := c.nodes[m.Node].set; !slices.Contains(c.state.ISR, m.Node) && (s == nil || s.fetchClient.BrokerEpoch() != m.BrokerEpoch) {
				return
			}
			isr = append(isr, m.Node)
		}
		c.setISR(isr...)
	})
}

func (c *cluster) setISR(isr ...wire.NodeID) {
	c.state.ISR = slices.Sorted(slices.Values(isr))
	c.state.PartitionEpoch++
	for _, n := range c.nodes[1:] {
		if n.set != nil && !n.stale {
			n.p.Assign(c.state)
		}
	}
}

// elect makes the first member of isr the leader.
func (c *cluster) elect(isr ...wire.NodeID) {
	c.state.Leader = isr[0]
	c.state.LeaderEpoch++
	c.setISR(isr...)
}

func (c *cluster) electUnclean(id wire.NodeID) {
	c.state.UncleanEpoch = c.state.LeaderEpoch + 1
	c.elect(id)
}

func (c *cluster) kill(id wire.NodeID) {
	n := c.nodes[id]
	n.set, n.fs = nil, n.fs.Clone()
}

func (c *cluster) cutPower(id wire.NodeID, model vfs.CrashModel) {
	n := c.nodes[id]
	n.set, n.fs, n.boot = nil, n.fs.Crash(model), n.boot+1
}

func (c *cluster) wipe(id wire.NodeID) {
	n := c.nodes[id]
	n.set, n.fs = nil, vfs.NewMemFS(9)
}

func (c *cluster) isolate(ids ...wire.NodeID) {
	for _, id := range ids {
		for other := range c.held {
			c.held[id][other], c.held[other][id] = true, true
		}
	}
}

func (c *cluster) heal() { c.held = [4][4]bool{} }

// actions returns what may happen next. Messages between two nodes keep their order.
func (c *cluster) actions() (all []func()) {
	for _, n := range c.nodes[1:] {
		if n.set == nil {
			continue
		}
		for _, st := range n.set.Steps(nil, at(c.ms)) {
			if !n.stuck || st.Kind == StepTurn {
				all = append(all, func() { n.set.Step(st, at(c.ms)) })
			}
		}
	}
	blocked := c.held
	for i, m := range c.messages {
		if !blocked[m.from][m.to] && m.due <= c.ms {
			blocked[m.from][m.to] = true
			all = append(all, func() { c.messages = slices.Delete(c.messages, i, i+1); m.deliver() })
		}
	}
	if len(c.proposals) > 0 && !c.frozen {
		all = append(all, func() { f := c.proposals[0]; c.proposals = c.proposals[1:]; f() })
	}
	return all
}

// run lets everything happen that can, while ms milliseconds pass.
func (c *cluster) run(ms int) {
	c.Helper()
	for until := c.ms + ms; ; c.ms = min(c.ms+50, until) {
		for n := 0; ; n++ {
			all := c.actions()
			if len(all) == 0 {
				break
			}
			if all[0](); n > 100_000 {
				c.Fatal("the cluster stays busy while no time passes")
			}
		}
		if c.ms == until {
			return
		}
	}
}

// An outcome is "waiting", the first offset of a write, or its error code.
type outcome struct{ text string }

func (o *outcome) String() string { return o.text }

func (o *outcome) set(offset wire.Offset, err error) {
	if o.text = fmt.Sprint(offset); err != nil {
		o.text = wire.CodeOf(err).Error()
	}
}

func (c *cluster) submit(id wire.NodeID, w Write) *outcome {
	o := &outcome{"waiting"}
	w.Done = func(at storage.Appended, err error) { o.set(at.First, err) }
	c.nodes[id].p.Submit([]Write{w})
	return o
}

// write appends n batches of one unique record and returns the last outcome.
func (c *cluster) write(id wire.NodeID, acks int8, n int) (o *outcome) {
	for range n {
		c.sequence++
		o = c.submit(id, Write{Acks: acks, Batch: testBatch(c, 0, 0, 1, 100, fmt.Sprintf("%05d", c.sequence))})
		c.run(0)
	}
	return o
}

// send appends one idempotent batch of three records with acks=all.
func (c *cluster) send(producer wire.ProducerID, sequence int32) *outcome {
	defer c.run(0)
	return c.submit(c.state.Leader, Write{Acks: wire.AcksAll, Batch: testBatch(c, producer, sequence, 3, 0, "x")})
}

func (c *cluster) trim(before wire.Offset) *outcome {
	o := &outcome{"waiting"}
	c.nodes[c.state.Leader].p.Trim(before, o.set)
	return o
}

func (c *cluster) view(id wire.NodeID) *View { return c.nodes[id].p.View() }

func (c *cluster) want(what string, got, want any) {
	c.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// ranges returns From and To of a node's events of one kind.
func (c *cluster) ranges(id wire.NodeID, kind EventKind) string {
	var all []string
	for _, e := range c.nodes[id].events {
		if e.Kind == kind {
			all = append(all, fmt.Sprintf("%d-%d", e.From, e.To))
		}
	}
	return strings.Join(all, " ")
}

func (c *cluster) read(id wire.NodeID, from, to wire.Offset) (all []byte) {
	c.Helper()
	for from < to {
		data, next, err := repair.ReadVerified(c.view(id).Log, from, to)
		if err != nil || len(data) == 0 {
			c.Fatalf("node %d at offset %d: %d bytes, %v", id, from, len(data), err)
		}
		all, from = append(all, data...), next
	}
	return all
}

// converge heals the network and expects three identical, committed logs.
func (c *cluster) converge() {
	c.Helper()
	c.heal()
	c.run(8000)
	leader := c.view(c.state.Leader)
	for _, n := range c.nodes[1:] {
		v := n.p.View()
		c.must(v.Err)
		c.want(fmt.Sprint("end and high watermark of node ", n.id), []any{v.End, v.Committed}, []any{leader.End, leader.End})
		if from := max(v.Start, leader.Start); !bytes.Equal(c.read(n.id, from, v.End), c.read(c.state.Leader, from, v.End)) {
			c.Fatalf("the log of node %d differs from the leader's", n.id)
		}
	}
	c.want("ISR", c.state.ISR, "[1 2 3]")
}
