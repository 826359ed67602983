package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// Each topic of RunUnread has so many partitions and groups.
const unreadPartitions, unreadGroups = 100, 10

// RunUnread is like RunPopulated for topics with the default settings, whose stopped groups have not read the record
// in each partition. It measures a minute before the built-in retention ends, and a minute while it waits for the groups.
func RunUnread(topics int, measure func(phase string, run func())) world.Report {
	c := newCluster(1, nil)
	return c.play(func() {
		p := population{c: c, client: c.newClient()}
		c.evenClocks, c.healed, c.invariants.off = true, true, true
		c.configure = append(c.configure, func(_ *broker.Config, env *broker.Env) { env.SnapshotEvery, env.TidyEvery = 0, 0 })
		c.found(3, 3)
		c.await("the coordinator is being created", func(done func()) {
			p.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, done)
		})
		unwatched := p.addUnread("unwatched", 0)
		var unread wire.PartitionID
		for n := 0; n < topics && c.Violation == ""; n++ {
			unread = p.addUnread(fmt.Sprint("unread-", n), unreadGroups)
		}
		p.pass(5 * time.Minute)
		measure("an idle minute", func() { p.pass(time.Minute) })

		const later = 8 * 24 * time.Hour
		for _, n := range c.nodes { // both clocks, as in a pause
			n.skew += later.Milliseconds()
			n.process.suspended -= later
		}
		p.pass(15 * time.Minute)
		measure("an idle minute while retention waits", func() { p.pass(time.Minute) })
		if gone, kept := p.start(unwatched), p.start(unread); gone != 1 || kept != 0 {
			c.Violate("after 8 days, a log without groups starts at %d, and one with groups at %d", gone, kept)
		}
	})
}

// addUnread creates a topic with one replica, a record in each partition, and groups that have read none. It returns partition 0.
func (p population) addUnread(name string, groups int) wire.PartitionID {
	c := p.c
	topic := p.ask(&wire.CreateTopicRequest{Request: c.newID(), Name: name, Partitions: unreadPartitions, Replication: 1}).(*wire.CreateTopicResponse).ID
	var offsets []wire.GroupOffset
	c.await("records are being written", func(done func()) {
		left := unreadPartitions
		for n := range int32(unreadPartitions) {
			id := wire.PartitionID{Topic: topic, Partition: n}
			offsets = append(offsets, wire.GroupOffset{ID: id, Epoch: wire.NoEpoch})
			batch := c.keyedBatch(wire.BuilderOptions{Topic: topic, Partition: n}, []byte("order"))
			p.produce(id, &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, func() {
				if left--; left == 0 {
					done()
				}
			})
		}
	})
	for n := range groups {
		group := fmt.Sprint(name, "-", n)
		p.askShard(coord.GroupsTopic, group, &wire.OffsetCommitRequest{Group: group, Offsets: offsets})
	}
	return offsets[0].ID
}

// start returns the log start at a partition's leader.
func (p population) start(id wire.PartitionID) wire.Offset {
	req := &wire.DescribeTopicsRequest{Topics: []string{p.c.image.TopicByID(id.Topic).Name}}
	return p.ask(req).(*wire.DescribeTopicsResponse).Topics[0].Partitions[id.Partition].Start
}
