package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

const kafkaRebalanceTimeout = 2 * time.Second

// A kafkaMember is one process. Apart from commits it has one request in flight.
type kafkaMember struct {
	wire.GroupMember
	w          *kafkaGroups
	client     *client
	classic    bool
	owned      [kafkaPartitions]int32 // the last epoch in which each was assigned to it; 0: not owned
	stalled    bool                   // it commits, but its next heartbeat is late
	committing bool
	ended      bool

	// The consumer protocol.
	assignor, pattern string
	assigned          []int32 // it takes its time to give up the others
	declared          bool    // the coordinator knows the subscription
	reported          bool    // and what is owned
}

func (w *kafkaGroups) startMember(instance string) *kafkaMember {
	m := &kafkaMember{Group: kafkaGroup, Instance: instance, w: w, client: w.c.newClient(), classic: w.classic}
	if m.classic {
		m.soon(m.join)
		return m
	}
	m.Member, m.assignor = w.c.newID().String(), []string{"", "uniform", "range"}[w.c.Rand("kafka groups").IntN(3)]
	if w.c.OneIn("kafka groups", 3) {
		m.pattern = "kafka-.*"
	}
	m.soon(m.heartbeat)
	return m
}

// soon schedules the next request.
func (m *kafkaMember) soon(send func()) {
	longest, resuming := 150*time.Millisecond, m.stalled
	if resuming {
		longest = 2 * memberSession
	}
	m.w.c.After(m.w.c.Between("kafka groups", 10*time.Millisecond, longest), func() {
		if m.stalled = m.stalled && !resuming; !m.ended {
			send()
		}
	})
}

func (m *kafkaMember) restart() {
	m.ended = true
	m.w.members[slices.Index(m.w.members, m)] = m.w.startMember(m.Instance)
}

func (m *kafkaMember) disturb() {
	leave := kafkagroup.Heartbeat{GroupMember: m.GroupMember, SessionTimeout: memberSession}
	if leave.Generation = kafkagroup.LeaveEpoch; m.Instance != "" {
		leave.Generation = kafkagroup.AwayEpoch
	}
	switch n := m.w.c.Rand("kafka groups").IntN(6); {
	case n == 0:
		m.stalled = true
		return
	case n == 1: // a crash
	case !m.classic:
		callKafka(m.client, kafkagroup.Coordinator.HeartbeatConsumer, leave, func(kafkagroup.HeartbeatResult, error) {})
	case m.Instance == "":
		m.w.commits.ask(m.client, kafkaGroup, &wire.LeaveGroupRequest{GroupMember: m.GroupMember}, new(wire.LeaveGroupResponse), func(error) {})
	}
	m.restart()
}

func (m *kafkaMember) take(partitions []int32) {
	for _, p := range partitions {
		m.owned[p] = m.Generation
		m.w.claim(m, p)
	}
}

// commit commits p if the member believes that it owns it.
func (m *kafkaMember) commit(p int32) {
	c, who, owner := m.w.c, m.GroupMember, m.w.owners[p]
	if who.Generation = m.owned[p]; who.Generation == 0 {
		return
	}
	m.committing = true
	m.w.commits.commit(m.client, who, m.w.commits.offsets[p], func(err error) {
		m.committing = false
		if err == nil && owner.Member != who.Member {
			c.Violate("partition %d has two owners: it was committed in epoch %d, after another member got it in %d", p, who.Generation, owner.Generation)
		}
	})
}

// heartbeat sends only what has changed, except after an error.
func (m *kafkaMember) heartbeat() {
	req := kafkagroup.Heartbeat{GroupMember: m.GroupMember, SessionTimeout: memberSession}
	if !m.declared {
		if req.RebalanceTimeout, req.Assignor, req.Pattern = kafkaRebalanceTimeout, m.assignor, &m.pattern; m.pattern == "" {
			req.Topics = []string{kafkaTopic}
		}
	}
	owned := map[wire.PartitionID]bool{}
	for p, epoch := range m.owned {
		switch {
		case epoch == 0:
		case slices.Contains(m.assigned, int32(p)) || m.w.c.OneIn("kafka groups", 2):
			owned[m.w.commits.offsets[p].id] = true
		default:
			m.owned[p], m.reported = 0, false
		}
	}
	if !m.reported {
		req.Owned = owned
	}
	callKafka(m.client, kafkagroup.Coordinator.HeartbeatConsumer, req, m.receive)
}

func (m *kafkaMember) receive(r kafkagroup.HeartbeatResult, err error) {
	m.declared, m.reported = err == nil, err == nil
	switch code := wire.CodeOf(err); {
	case m.ended:
		return
	case err == nil:
		m.Generation = r.Epoch
	case code == wire.CodeUnknownMember || code == wire.CodeIllegalGeneration || code == wire.CodeFencedInstance:
		m.w.c.Count("Kafka consumer fenced")
		m.Generation, m.assigned = kafkagroup.JoinEpoch, nil
		clear(m.owned[:])
	case !code.Retriable():
		m.w.c.expect(err)
	}
	if r.HasAssignment {
		var assigned []int32
		for _, t := range r.Assignment {
			assigned = append(assigned, t.Partitions...)
		}
		m.assigned, m.reported = assigned, slices.Equal(assigned, m.assigned)
		m.take(assigned)
	}
	if r.Pattern != "" { // as the listener does
		callKafka(m.client, func(g kafkagroup.Coordinator, who wire.GroupMember, done func(bool, error)) {
			g.SetMatches(who, r.Pattern, []string{kafkaTopic}, done)
		}, m.GroupMember, func(bool, error) {})
	}
	m.soon(m.heartbeat)
}
