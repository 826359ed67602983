package clustersim

import (
	"encoding/binary"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// classicPrefix begins both a subscription and an assignment: version 0, and one topic.
const classicPrefix = "\x00\x00\x00\x00\x00\x01\x00" + string(rune(len(kafkaTopic))) + kafkaTopic

const noUserData = "\xff\xff\xff\xff"

// join gives up all partitions first, as a member with an eager assignor does.
func (m *kafkaMember) join() {
	clear(m.owned[:])
	req := kafkagroup.ClassicJoin{Group: kafkaGroup, Member: m.Member, Instance: m.Instance, ProtocolType: "consumer",
		Protocols:      []kafkagroup.Protocol{{Name: "deal", Metadata: []byte(classicPrefix + noUserData)}},
		SessionTimeout: memberSession, RebalanceTimeout: kafkaRebalanceTimeout, RequireMemberID: true, CanSkipAssignment: true}
	callKafka(m.client, kafkagroup.Coordinator.JoinClassic, req, func(j kafkagroup.ClassicJoined, err error) {
		if j.Member != "" {
			m.Member, m.Generation = j.Member, j.Generation
		}
		if m.failed(err, m.join) {
			return
		}
		if j.Leader == "" {
			m.w.c.Count("classic member in a consumer group")
		}
		m.sync(j.Members)
	})
}

// sync deals the partitions out at random, if the member leads.
func (m *kafkaMember) sync(members []kafkagroup.ClassicMember) {
	req := kafkagroup.ClassicSync{GroupMember: m.GroupMember, Assignments: map[string][]byte{}}
	be, deck := binary.BigEndian, m.w.c.Rand("kafka groups").Perm(kafkaPartitions)
	for i, member := range members {
		hand := deck[i*len(deck)/len(members) : (i+1)*len(deck)/len(members)]
		b := be.AppendUint32([]byte(classicPrefix), uint32(len(hand)))
		for _, p := range hand {
			b = be.AppendUint32(b, uint32(p))
		}
		req.Assignments[member.ID] = append(b, noUserData...)
	}
	callKafka(m.client, kafkagroup.Coordinator.SyncClassic, req, func(s kafkagroup.ClassicSynced, err error) {
		if m.failed(err, m.join) {
			return
		}
		var partitions []int32
		for at := len(classicPrefix) + 4; at < len(s.Assignment)-len(noUserData); at += 4 {
			partitions = append(partitions, int32(be.Uint32(s.Assignment[at:])))
		}
		m.take(partitions)
		m.soon(m.classicHeartbeat)
	})
}

func (m *kafkaMember) classicHeartbeat() {
	callKafka(m.client, func(g kafkagroup.Coordinator, who wire.GroupMember, done func(struct{}, error)) {
		g.HeartbeatClassic(who, func(err error) { done(struct{}{}, err) })
	}, m.GroupMember, func(_ struct{}, err error) {
		if !m.failed(err, m.classicHeartbeat) {
			m.soon(m.classicHeartbeat)
		}
	})
}

// failed picks a classic member's next request after an error.
func (m *kafkaMember) failed(err error, retry func()) bool {
	switch code := wire.CodeOf(err); {
	case m.ended:
	case err == nil:
		return false
	case code == wire.CodeUnknownMember || code == wire.CodeFencedInstance:
		m.restart()
	case code == wire.CodeRebalanceInProgress || code == wire.CodeIllegalGeneration || code == wire.CodeMemberIDRequired:
		m.soon(m.join)
	case code.Retriable():
		m.soon(retry)
	default:
		m.w.c.expect(err)
	}
	return true
}
