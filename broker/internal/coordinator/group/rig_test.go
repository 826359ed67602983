package group

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	ordersID    wire.TopicID = 2000
	testSession              = 10 * time.Second
)

// A rig is a coordinator with one shard, in a cluster whose only topic is
// "orders" and whose partitions all end at offset 100.
type rig struct {
	*shardtest.Host
	t          testing.TB
	c          *Coordinator
	image      *coord.Image
	orders     Topic
	rebalances []wire.GroupRebalance
	expired    []string
	ids        uint64
	changed    []wire.TopicID // for the next poll
	lagQueries int
	lookups    int   // of topics by name
	announced  Topic // by ChangedTopics
}

func newRig(t testing.TB, partitions int) *rig {
	r := &rig{Host: shardtest.New(1), t: t, image: new(coord.Image), orders: Topic{"orders", ordersID, partitions}}
	r.c = New(Config{Shard: r.Config(), Cluster: r, Retention: 2 * time.Minute,
		Image: func() *coord.Image { return r.image },
		Follow: func() Poll {
			return func(done func(changes.Topics)) {
				if r.orders.ID != ordersID {
					r.changed = append(r.changed, ordersID)
				}
				done(changes.Topics{IDs: r.changed})
				r.changed = nil
			}
		},
		NewID: func() (id wire.UUID) {
			r.ids++
			binary.BigEndian.PutUint64(id[:], r.ids)
			return id
		},
		OnRebalance: func(_ wire.GroupSummary, b wire.GroupRebalance) { r.rebalances = append(r.rebalances, b) },
		OnExpire:    func(group string) { r.expired = append(r.expired, group) }})
	return r
}

func (r *rig) Topic(name string) Topic {
	r.lookups++
	return map[string]Topic{r.orders.Name: r.orders}[name]
}

func (r *rig) ChangedTopics(_, _ *coord.Image) []string {
	if r.announced == r.orders {
		return []string{"unrelated"}
	}
	r.announced = r.orders
	return []string{"orders"}
}

func (r *rig) TopicByID(id wire.TopicID) Topic {
	return map[wire.TopicID]Topic{r.orders.ID: r.orders}[id]
}
func (r *rig) Leader(wire.PartitionID) wire.NodeID { return 0 }

func (r *rig) Call(_ wire.NodeID, req, resp wire.Message, done func(error)) {
	r.lagQueries++
	lags := &resp.(*peer.PartitionLagResponse).Partitions
	for _, o := range req.(*peer.PartitionLagRequest).Offsets {
		*lags = append(*lags, wire.PartitionLag{End: 100, Lag: wire.Lag{Records: int64(100 - max(o.Offset, 0))}})
	}
	done(nil)
}

// A reply records the outcome of a request.
type reply[T any] struct {
	r       *rig
	arrived bool
	value   T
	err     error
}

func call[T any](r *rig, send func(done func(T, error))) *reply[T] {
	p := &reply[T]{r: r}
	send(func(v T, err error) {
		if p.arrived {
			r.t.Fatal("a request was answered twice")
		}
		p.arrived, p.value, p.err = true, v, err
	})
	r.Settle()
	return p
}

func (r *rig) do(send func(done func(error))) *reply[struct{}] {
	return call(r, func(done func(struct{}, error)) { send(failure(done)) })
}

func (p *reply[T]) want(code wire.Code) T {
	p.r.t.Helper()
	if !p.arrived || wire.CodeOf(p.err) != code {
		p.r.t.Fatalf("arrived %t with error %v, want %v", p.arrived, p.err, code)
	}
	return p.value
}

func (p *reply[T]) ok() T {
	p.r.t.Helper()
	return p.want(wire.CodeOK)
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s is %v, want %v", what, got, want)
	}
}

var nobody = wire.GroupMember{Group: "g"}

func at(partition int32, offset wire.Offset) []wire.GroupOffset {
	return []wire.GroupOffset{{ID: wire.PartitionID{Topic: ordersID, Partition: partition}, Offset: offset}}
}

func (r *rig) commit(who wire.GroupMember, offsets []wire.GroupOffset) *reply[struct{}] {
	return r.do(func(done func(error)) { r.c.Commit(who, offsets, done) })
}

func (r *rig) leave(who wire.GroupMember) *reply[struct{}] {
	return r.do(func(done func(error)) { r.c.Leave(who, done) })
}

func (r *rig) fetch(partition int32) wire.FetchedOffset {
	ids := []wire.PartitionID{{Topic: ordersID, Partition: partition}}
	return call(r, func(done func([]wire.FetchedOffset, error)) { r.c.Fetch("g", ids, true, done) }).ok()[0]
}

func (r *rig) describe() *reply[*wire.GroupDescription] {
	return call(r, func(done func(*wire.GroupDescription, error)) { r.c.DescribeLag("g", done) })
}

// A consumer is a native member that sends heartbeats until it is paused.
type consumer struct {
	wire.GroupMember
	r       *rig
	owned   []int32
	paused  bool
	holding bool // it does not release revoked partitions
	err     error
}

func joinRequest(id string) *wire.JoinGroupRequest {
	return &wire.JoinGroupRequest{GroupMember: wire.GroupMember{Group: "g", Member: id}, Topics: []string{"orders"},
		SessionMillis: uint32(testSession.Milliseconds()), RebalanceMillis: 30_000}
}

func (r *rig) join(id string) *consumer { return r.joinWith(joinRequest(id)) }

func (r *rig) joinWith(req *wire.JoinGroupRequest) *consumer {
	c := &consumer{GroupMember: req.GroupMember, r: r}
	r.c.Join(req, "host", c.receive)
	r.Settle()
	return c
}

func (c *consumer) receive(a wire.GroupAssignment, err error) {
	if c.paused || err != nil && !wire.CodeOf(err).Retriable() {
		c.err = err
		return
	}
	if a.Generation > c.Generation {
		c.Generation, c.owned = a.Generation, nil
		for _, t := range a.Partitions {
			c.owned = append(c.owned, t.Partitions...)
		}
		c.sync()
	}
	c.r.c.Heartbeat(c.GroupMember, time.Minute, c.receive)
}

func (c *consumer) sync() {
	if !c.holding {
		c.r.c.Sync(c.GroupMember, func(err error) {
			if wire.CodeOf(err).Retriable() {
				c.sync()
			}
		})
	}
}
