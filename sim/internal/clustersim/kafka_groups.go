package clustersim

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	kafkaTopic      = "kafka-shared"
	kafkaPartitions = 6
	kafkaGroup      = "kafka-workers"
)

// kafkaGroups runs a group of Kafka consumers that leave, crash and stall, and that
// rolling restarts move between the classic and the consumer protocol. It checks what
// groups does, and that the group ends in the protocol of its members. Their requests
// go to the coordinator directly.
type kafkaGroups struct {
	c       *cluster
	commits *groups // only for its offsets
	classic bool    // the protocol of members that start now
	members []*kafkaMember
	owners  [kafkaPartitions]wire.GroupMember // the newest that a member has heard of
}

func newKafkaGroups(c *cluster) workload {
	return &kafkaGroups{c: c, commits: &groups{c: c, client: c.newClient()}, classic: c.OneIn("kafka groups", 2)}
}

func (w *kafkaGroups) start() {
	w.c.createTopic(kafkaTopic, kafkaPartitions, nil, func(id wire.TopicID) {
		for p := range int32(kafkaPartitions) {
			w.commits.offsets = append(w.commits.offsets, &storedOffset{group: kafkaGroup, id: wire.PartitionID{Topic: id, Partition: p}, acked: -1})
		}
		w.commits.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, w.run)
	})
}

func (w *kafkaGroups) run() {
	for _, instance := range []string{"", "", "static"} {
		w.members = append(w.members, w.startMember(instance))
	}
	random, restarts := w.c.Rand("kafka groups"), 0
	w.c.every("kafka restarts", 700*time.Millisecond, func() {
		if restarts%len(w.members) == 0 && !w.c.OneIn("kafka groups", 3) {
			w.classic = !w.classic
		}
		w.members[restarts%len(w.members)].disturb()
		restarts++
	})
	w.c.every("kafka fetches", 300*time.Millisecond, func() { w.commits.fetch(w.commits.offsets[random.IntN(kafkaPartitions)]) })
	w.c.every("kafka commits", 100*time.Millisecond, func() {
		if m := w.members[random.IntN(len(w.members))]; !m.committing {
			m.commit(random.Int32N(kafkaPartitions))
		}
	})
}

// claim notes that m has been told that it owns p. Whoever still believes the same
// commits it at once, which must fail.
func (w *kafkaGroups) claim(m *kafkaMember, p int32) {
	owner := &w.owners[p]
	if owner.Generation == m.Generation && cmp.Or(owner.Instance, owner.Member) != cmp.Or(m.Instance, m.Member) {
		w.c.Violate("partition %d has two owners in epoch %d", p, m.Generation)
	}
	if owner.Generation > m.Generation || *owner == m.GroupMember {
		return
	}
	*owner = m.GroupMember
	for _, other := range w.members {
		if other != m {
			other.commit(p)
		}
	}
}

func (w *kafkaGroups) unsettled() string {
	for p := range kafkaPartitions {
		owners := 0
		for _, m := range w.members {
			if m.owned[p] != 0 {
				owners++
			}
		}
		if owners != 1 {
			return "the Kafka group's partitions do not have one owner each"
		}
	}
	if slices.ContainsFunc(w.members, func(m *kafkaMember) bool { return slices.Max(m.owned[:]) == 0 || m.stalled }) {
		return "a member of the Kafka group is not consuming"
	}
	if w.commits.calls > 0 {
		return "requests of the Kafka group are in flight"
	}
	return ""
}

func (w *kafkaGroups) check() {
	w.c.await("the Kafka group is not stable in the protocol of its members", w.awaitProtocol)
	w.commits.check()
}

func (w *kafkaGroups) awaitProtocol(done func()) {
	callKafka(w.commits.client, kafkagroup.Coordinator.DescribeConsumers, kafkaGroup, func(d *kafkagroup.Description, err error) {
		consumers := slices.ContainsFunc(w.members, func(m *kafkaMember) bool { return !m.classic })
		if consumers && err == nil && d.State == wire.GroupStable || !consumers && wire.CodeOf(err) == wire.CodeUnknownGroup {
			done()
			return
		}
		w.c.backOff(func() { w.awaitProtocol(done) })
	})
}

// callKafka is client.callLeader for a method of kafkaGroup's coordinator. It also
// loses some responses, as a connection that breaks would.
func callKafka[Request, Response any](cl *client, method func(kafkagroup.Coordinator, Request, func(Response, error)), req Request, done func(Response, error)) {
	var none Response
	k := cl.connect(cl.leader(cl.c.shardOf(coord.GroupsTopic, kafkaGroup)))
	if k == nil {
		cl.c.After(time.Millisecond, func() { done(none, wire.CodeNotLeader) })
		return
	}
	x := &exchange{done: func(*mem.Buf, error) { done(none, wire.CodeTimeout) }}
	k.calls = append(k.calls, x)
	respond := func(resp Response, err error) {
		if k.broken || k.server.dead || k.server.diskStopped() {
			return
		}
		if !cl.c.healed && cl.c.OneIn("kafka response lost", 20) {
			resp, err = none, wire.CodeTimeout
		}
		k.down.send(0, func() {
			if i := slices.Index(k.calls, x); i >= 0 {
				k.calls = slices.Delete(k.calls, i, i+1)
				done(resp, err)
			}
		})
	}
	k.up.send(0, func() {
		if !k.broken {
			method(kafkagroup.CoordinatorOf(k.server.b), req, respond)
			k.server.wake()
		}
	})
	cl.c.After(cl.timeout, func() {
		if slices.Contains(k.calls, x) {
			k.Close()
		}
	})
}
