package delay

import (
	"testing"
	"time"
	"unique"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/wire"
)

// countLookups counts the visits of targets and routes by their look-ups in the metadata.
func (r *rig) countLookups() *int {
	n, leader := new(int), r.c.config.Leader
	r.c.config.Leader = func(id wire.PartitionID) (wire.NodeID, bool) {
		*n++
		return leader(id)
	}
	return n
}

func TestTickSkipsIdleTargets(t *testing.T) {
	const targets, minutes = 1000, 5
	r := newRig(t)
	r.inspect(func(m *machine) {
		for n := range int32(targets) {
			e := entry{rank{due: r.now().Wall + time.Hour.Milliseconds()}, appendBody(nil, new(wire.Record))}
			m.store(m.target(wire.PartitionID{Topic: 2001, Partition: n}), unique.Make(Writer{}), []entry{e}, transaction{})
		}
	})
	r.add(0, "on time", minutes*time.Minute)
	visits := r.countLookups()
	r.wantAfter(minutes*time.Minute+5*time.Millisecond, 0, "on time")
	if *visits > targets*(minutes+1)+2*60 { // the near one is watched for less than two sweeps
		t.Errorf("%d visits of %d targets in %d minutes", *visits, targets, minutes)
	}
}

// idleTopics are empty delay topics and their leader.
type idleTopics struct {
	fakeTopic
	r       *rig
	routes  []Route
	fetches int
	last    *wire.FetchRequest
}

func (f *idleTopics) Routes(int32) []Route { return f.routes }

func (f *idleTopics) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	f.fetches, f.last = f.fetches+1, req.(*wire.FetchRequest)
	resp.(*wire.FetchResponse).Partitions = make([]wire.FetchResult, len(f.last.Partitions))
	f.r.c.shards.DoAt(0, func(m *machine) {
		m.shard.NewTimer(func() { done(nil) }).Reset(time.Duration(f.last.MaxWaitMillis) * time.Millisecond)
	}, done)
}

func TestIdleDelayTopicsRest(t *testing.T) {
	r := newRig(t)
	topics := &idleTopics{r: r}
	r.c.config.Topics, r.c.config.Net = topics, topics
	add := func(n int) {
		for range n {
			topics.routes = append(topics.routes, Route{wire.PartitionID{Topic: wire.TopicID(3000 + len(topics.routes))}, 2000})
		}
		topics.image = imageWithClaims(t, topics.routes...)
		r.c.RoutesChanged(0, func(error) {})
		r.Settle()
	}
	add(1000)
	r.Advance(5 * time.Second)
	visits, before := r.countLookups(), topics.fetches
	r.Advance(time.Minute)
	if fetches := topics.fetches - before; fetches > 4 || *visits > 6*1000 {
		t.Errorf("%d fetches and %d visits of 1000 routes in a minute", fetches, *visits)
	}
	add(1)
	if got := len(topics.last.Partitions); got != 1001 {
		t.Errorf("after a new route, %d partitions are being fetched", got)
	}
}
