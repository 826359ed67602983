package differential

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Share consumers subscribe to topic a, and fetch its partition 0, which has no markers.
const (
	ackParam      = "ack=accept|accept|release|reject|renew "
	shareMistakes = "session-epoch empty-group no-member unknown-ack reversed-range not-acquired "
)

// ShareFetch releases nothing, since Kafka may or may not hand the records out again in its response.
var shareActions = []action{
	{"StartSharesAtEarliest", "", "", startSharesAtEarliest},
	{"ShareGroupHeartbeat", memberParam + "do=beat|beat|leave", "empty-group unknown-member future-generation no-member no-topics empty-rack", shareGroupHeartbeat},
	{"ShareGroupDescribe", "operations=no|yes", "unknown-group empty-group twice", shareGroupDescribe},
	{"ShareFetch", memberParam + "ack=none|none|accept|reject records=100|100|1", shareMistakes, shareFetch},
	{"ShareAcknowledge", memberParam + ackParam + "close=no|no|no|yes", shareMistakes, shareAcknowledge},
	{"DescribeShareGroupOffsets", partitionParam + "all=no|yes", "unknown-topic unknown-group empty-group", describeShareGroupOffsets},            // Kafka hangs on an unknown partition
	{"AlterShareGroupOffsets", partitionParam + "offset=0|1|2", "unknown-topic unknown-partition also-topic empty-group", alterShareGroupOffsets}, // a negative partition damages Kafka's group
	{"DeleteShareGroupOffsets", topicParam, "unknown-topic unknown-group empty-group", deleteShareGroupOffsets},
}

type shareSession struct {
	epoch    int32   // of the next request
	acquired []int64 // offsets, ascending
}

// startSharesAtEarliest spells out Teralog's default. Kafka's is latest.
func startSharesAtEarliest(s *side) {
	s.configure(kmsg.ConfigResourceTypeGroupConfig, s.prefix+"g", "share.auto.offset.reset=earliest")
}

func shareGroupHeartbeat(s *side) {
	m, who := s.member(), s.sender()
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: s.groupName(), MemberID: who.id, MemberEpoch: who.epoch, RackID: unless(s, nil, "empty-rack", new(""))}
	joins := who.id == ""
	if joins {
		req.MemberID, req.MemberEpoch = s.prefix+m.name, joinEpoch
		req.SubscribedTopicNames = unless(s, []string{s.prefix + "a"}, "no-topics", nil)
	} else if s.is("do", "leave") {
		req.MemberEpoch = leaveEpoch
	}
	req.MemberID = unless(s, req.MemberID, "no-member", "")
	resp := ask[*kmsg.ShareGroupHeartbeatResponse](s, req)
	assignment := resp.Assignment
	resp.Assignment = nil
	s.observeResponse(resp)
	if resp.ErrorCode == 0 && !s.errs("unknown-member") {
		m.id, m.epoch = req.MemberID, resp.MemberEpoch
		if m.epoch == leaveEpoch {
			m.id = ""
		}
	}
	// Kafka assigns partitions only after it has initialized their state.
	if joins && m.id != "" && s.topicNamed("a").exists {
		s.await("Assignment", func() bool {
			if assignment != nil && len(assignment.TopicPartitions) > 0 {
				return true
			}
			next := check[*kmsg.ShareGroupHeartbeatResponse](s, &kmsg.ShareGroupHeartbeatRequest{GroupID: req.GroupID, MemberID: m.id, MemberEpoch: m.epoch})
			m.epoch, assignment = next.MemberEpoch, next.Assignment
			return false
		})
	}
	s.observeGroup()
}

func shareGroupDescribe(s *side) {
	resp := ask[*kmsg.ShareGroupDescribeResponse](s, &kmsg.ShareGroupDescribeRequest{GroupIDs: repeated(s, s.groupName()), IncludeAuthorizedOperations: s.flag("operations")})
	for _, g := range resp.Groups {
		for i := range g.Members {
			g.Members[i].Assignment.TopicPartitions = nil // the assignor's choice
		}
	}
	s.observeResponse(resp)
}

type acknowledgement = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

// acknowledgements covers the first two records that a session has acquired.
func (s *side) acknowledgements(session *shareSession) (acks []acknowledgement) {
	kind := int8(slices.Index([]string{"none", "accept", "release", "reject", "renew"}, s.arg("ack")))
	if kind == 0 {
		return nil
	}
	for _, offset := range session.acquired[:min(len(session.acquired), 2)] {
		first := unless(s, offset, "reversed-range", offset+1)
		acks = append(acks, acknowledgement{FirstOffset: first, LastOffset: offset, AcknowledgeTypes: []int8{unless(s, kind, "unknown-ack", 9)}})
	}
	if s.errs("not-acquired") && session.epoch > 0 {
		return []acknowledgement{{FirstOffset: 500, LastOffset: 500, AcknowledgeTypes: []int8{kind}}}
	}
	return acks
}

// advance follows a request that the session has accepted.
func (s *side) advance(session *shareSession, acks []acknowledgement, ackCode int16) {
	session.epoch++
	if ackCode == 0 && !s.is("ack", "renew") {
		session.acquired = slices.DeleteFunc(session.acquired, func(offset int64) bool {
			return slices.ContainsFunc(acks, func(a acknowledgement) bool { return a.FirstOffset == offset })
		})
	}
}

func shareFetch(s *side) {
	m, t := s.member(), s.topicNamed("a")
	if m.id == "" {
		return
	}
	startSharesAtEarliest(s) // a first fetch decides where the group starts
	acks := s.acknowledgements(&m.share)
	partition := kmsg.ShareFetchRequestTopicPartition{}
	for _, a := range acks {
		partition.AcknowledgementBatches = append(partition.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}
	req := &kmsg.ShareFetchRequest{
		GroupID: new(s.groupName()), MemberID: new(unless(s, m.id, "no-member", "")), ShareSessionEpoch: unless(s, m.share.epoch, "session-epoch", m.share.epoch+5),
		MaxWaitMillis: int32((50*time.Millisecond + 2*s.grace).Milliseconds()), MinBytes: 1, MaxBytes: wholeLog, MaxRecords: 100, BatchSize: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: t.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{partition}}},
	}
	if s.version(kmsg.ShareFetch) >= 2 {
		const recordLimit = 1
		req.MaxRecords, req.ShareAcquireMode = s.number("records"), recordLimit
	}
	req.Version = s.version(kmsg.ShareFetch)
	resp := s.exchange(&m.conn, req).(*kmsg.ShareFetchResponse)
	var r kmsg.ShareFetchResponseTopicPartition // a partition without news may be left out
	if len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
		r = resp.Topics[0].Partitions[0]
	}
	resp.Topics = nil
	s.observeResponse(resp)
	if resp.ErrorCode != 0 {
		return
	}
	s.advance(&m.share, acks, r.AcknowledgeErrorCode)
	var deliveries []string
	var records []record
	for _, rec := range s.consume(r.Records, nil) {
		for _, a := range r.AcquiredRecords {
			if a.FirstOffset <= rec.Offset && rec.Offset <= a.LastOffset {
				deliveries, records = append(deliveries, fmt.Sprintf("%d#%d", rec.Offset, a.DeliveryCount)), append(records, rec)
				m.share.acquired = append(m.share.acquired, rec.Offset)
			}
		}
	}
	slices.Sort(m.share.acquired)
	m.share.acquired = slices.Compact(m.share.acquired)
	s.observe("Partition", struct {
		ErrorCode, AcknowledgeErrorCode int16
		Deliveries                      []string
	}{r.ErrorCode, r.AcknowledgeErrorCode, deliveries})
	s.observeRecords(t, 0, records, 0)
}

func shareAcknowledge(s *side) {
	m := s.member()
	if m.id == "" || s.is("ack", "renew") && s.version(kmsg.ShareAcknowledge) < 2 {
		return
	}
	acks := s.acknowledgements(&m.share)
	req := &kmsg.ShareAcknowledgeRequest{
		GroupID: new(s.groupName()), MemberID: new(unless(s, m.id, "no-member", "")), ShareSessionEpoch: m.share.epoch, IsRenewAck: s.is("ack", "renew"),
	}
	if len(acks) > 0 {
		req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.topicNamed("a").id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: acks}}}}
	}
	if s.errs("session-epoch") {
		req.ShareSessionEpoch += 5
	} else if s.flag("close") {
		req.ShareSessionEpoch = -1
	}
	req.Version = s.version(kmsg.ShareAcknowledge)
	resp := s.exchange(&m.conn, req).(*kmsg.ShareAcknowledgeResponse)
	s.observeResponse(resp)
	switch {
	case resp.ErrorCode != 0:
	case req.ShareSessionEpoch == -1:
		m.share = shareSession{}
		time.Sleep(s.grace) // Kafka releases the session's records after its response
	case len(resp.Topics) > 0:
		s.advance(&m.share, acks, resp.Topics[0].Partitions[0].ErrorCode)
	default:
		s.advance(&m.share, nil, 0)
	}
}

func describeShareGroupOffsets(s *side) {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.groupName()}
	if !s.flag("all") {
		g.Topics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	}
	s.send(&kmsg.DescribeShareGroupOffsetsRequest{Groups: repeated(s, g)})
}

func alterShareGroupOffsets(s *side) {
	partitions := []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: s.partition(), StartOffset: int64(s.number("offset"))}}
	s.send(&kmsg.AlterShareGroupOffsetsRequest{GroupID: s.groupName(), Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: s.target().name, Partitions: partitions}}})
	s.observeGroup()
}

func deleteShareGroupOffsets(s *side) {
	s.send(&kmsg.DeleteShareGroupOffsetsRequest{GroupID: s.groupName(), Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: s.target().name}}})
	s.observeGroup()
}
