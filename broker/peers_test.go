package broker

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A trio is three brokers that keep the metadata together, over a network and
// disks in memory, in a bubble.
type trio struct {
	t       *testing.T
	net     *rpc.MemNet
	adapt   func(i int, c *Config) // may be nil
	members []HarnessNode
}

func newTrio(t *testing.T) *trio {
	c := &trio{t: t, net: rpc.NewMemNet()}
	var ids [3]byte // they seed the election timeouts, and must not repeat after a restart
	c.members = FoundCluster(t, 3, NodeSetup{Net: c.net, Adapt: func(config *Config, env *Env) {
		i := int(config.Node) - 1
		env.NewID = func() wire.UUID {
			ids[i]++
			return wire.UUID{byte(i + 1), 0, ids[i]}
		}
		if c.adapt != nil {
			c.adapt(i, config)
		}
	}})
	return c
}

func (c *trio) start(which ...int) {
	c.t.Helper()
	for _, i := range which {
		c.members[i].Launch()
	}
	for _, i := range which {
		if err := c.members[i].AwaitStart(); err != nil {
			c.t.Fatal(err)
		}
	}
	synctest.Wait()
}

func (c *trio) stop(i int) {
	c.t.Helper()
	c.members[i].Interrupt()
	if err := c.members[i].Wait(); err != nil {
		c.t.Fatalf("node %d: %v", i+1, err)
	}
}

// do has a command decided through node i, again while nobody leads.
func (c *trio) do(i int, cmd coord.Command) coord.Result {
	c.t.Helper()
	for range 100 {
		type outcome struct {
			r   coord.Result
			err error
		}
		told := make(chan outcome, 1)
		c.members[i].Broker().node.Submit(cmd, func(r coord.Result, err error) { told <- outcome{r, err} })
		switch o := <-told; {
		case o.err == nil:
			return o.r
		case !wire.CodeOf(o.err).Retriable():
			c.t.Fatalf("node %d: %+v: %v", i+1, cmd, o.err)
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.t.Fatalf("node %d: %+v: nobody leads", i+1, cmd)
	return coord.Result{}
}

// leader returns the number of the node that leads, as they all say.
func (c *trio) leader() int {
	c.t.Helper()
	for range 100 {
		var said []raft.NodeID
		for _, m := range c.members {
			if m.Broker() != nil {
				said = append(said, m.Broker().node.Coord().Status().Leader.ID)
			}
		}
		if at := int(said[0]) - 1; said[0] != 0 && len(slices.Compact(said)) == 1 && c.members[at].Broker() != nil {
			return at
		}
		time.Sleep(100 * time.Millisecond)
	}
	c.t.Fatal("they do not agree who leads")
	return 0
}

// agree expects all nodes to know the same topics, soon.
func (c *trio) agree(topics ...string) {
	c.t.Helper()
	time.Sleep(3 * time.Second)
	for i, m := range c.members {
		if m.Broker() == nil {
			continue
		}
		var names []string
		for _, topic := range m.Broker().Image().Topics() {
			names = append(names, topic.Name)
		}
		if !slices.Equal(names, topics) {
			c.t.Fatalf("node %d knows the topics %q, want %q", i+1, names, topics)
		}
	}
}

func newTopic(name string) coord.CreateTopic {
	return coord.CreateTopic{Name: name, Partitions: 2, Replication: 1}
}

// TestHandOver stops the node that leads: before it has gone another one leads,
// though the shortest election timeout has not passed.
func TestHandOver(t *testing.T) {
	const shortest = 500 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		c.start(0, 1, 2)
		c.do(0, newTopic("a"))
		for range 5 {
			first := c.leader()
			began := time.Now()
			c.stop(first)
			synctest.Wait()
			for i, m := range c.members {
				if m.Broker() != nil && m.Broker().node.Coord().Status().Leader.ID == 0 {
					t.Fatalf("node %d left, and node %d knows no leader", first+1, i+1)
				}
			}
			if next := c.leader(); next == first || time.Since(began) >= shortest {
				t.Fatalf("node %d leads %v after node %d was stopped", next+1, time.Since(began), first+1)
			}
			c.start(first)
			c.do(first, coord.Barrier{})
		}
		for i := range c.members {
			c.stop(i)
		}
	})
}

func TestHandOverWithNobodyLeft(t *testing.T) {
	for name, test := range map[string]struct {
		stopping bool // the controller has recorded the stop, so only its own role is left
		limit    time.Duration
	}{
		"partitions and metadata": {false, 2 * time.Second},
		"metadata only":           {true, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newTrio(t)
				c.start(0, 1, 2)
				c.do(0, newTopic("a"))
				last := c.leader()
				b := c.members[last].Broker()
				if id := b.config.Node; test.stopping {
					c.do(last, coord.StopBroker{Node: id, Epoch: b.Image().Broker(id).Epoch})
				}
				c.stop((last + 1) % 3)
				c.stop((last + 2) % 3)
				if !b.Quorum().Leads {
					t.Fatal("the last node gave up at once")
				}
				began := time.Now()
				c.stop(last)
				if took := time.Since(began); took > test.limit {
					t.Fatalf("the stop took %v, want at most %v", took, test.limit)
				}
			})
		})
	}
}

// TestPeerListener asks a node for what only nodes may, where clients connect,
// and for what only clients may, where nodes do.
func TestPeerListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		c.start(0, 1, 2)
		f := func(addr string, req, resp wire.Message, want wire.Code) {
			t.Helper()
			conn, err := rpc.Dial(t.Context(), c.net, addr, rpc.DialOptions{Software: build.Software()})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if err := conn.Do(t.Context(), req, resp); wire.CodeOf(err) != want {
				t.Fatalf("%T at %s: %v, want %v", req, addr, err, want)
			}
		}

		f("node1:7400", &peer.RaftRequest{Answer: true}, &peer.RaftResponse{}, wire.CodeUnsupported)
		f("node1:7400", &peer.CommandRequest{}, &peer.CommandResponse{}, wire.CodeUnsupported)
		f("node1:7400", &peer.IntroduceRequest{}, &peer.IntroduceResponse{}, wire.CodeUnsupported)
		f("node1:7401", &wire.MetadataRequest{All: true}, &wire.MetadataResponse{}, wire.CodeUnsupported)
		f("node1:7401", &peer.RaftRequest{Answer: true, Messages: [][]byte{{1, 2, 3}}}, &peer.RaftResponse{}, wire.CodeInvalidRequest)
		f("node1:7401", &peer.CommandRequest{Command: []byte{1, 99}}, &peer.CommandResponse{}, wire.CodeInvalidRequest)
		var who peer.IntroduceResponse
		f("node1:7401", &peer.IntroduceRequest{}, &who, wire.CodeOK)
		if who.Fresh || who.Incarnation != c.members[0].Broker().node.Dirs().Open()[0].ID() {
			t.Fatalf("%+v", who)
		}
		for i := range 3 {
			c.stop(i)
		}
	})
}
