package differential

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	readUncommitted int8 = iota
	readCommitted
)

// Times with a special meaning in ListOffsets.
const (
	latest   = -1
	earliest = -2
)

const (
	isolationParam = "committed=no|yes epoch=none|current "
	epochMistakes  = "future-epoch "
	wholeLog       = 1 << 20 // bytes
)

var readActions = []action{
	{"Fetch", partitionParam + isolationParam + "from=start|start|first|middle|last|end bytes=all|all|all|partition|response session=none|none|none|use|use|close",
		partitionMistakes + epochMistakes + "bad-name beyond-end negative-offset unknown-session session-epoch", fetch},
	{"ListOffsets", partitionParam + isolationParam + "time=-1|-1|-2|-2|-3|-4|-5|-6|zero|early|middle|late",
		partitionMistakes + epochMistakes + "bad-name twice unknown-time", listOffsets},
	{"OffsetForLeaderEpoch", partitionParam + "epoch=none|current of=current|current|none|future", partitionMistakes + epochMistakes, offsetForLeaderEpoch},
	{"DeleteRecords", partitionParam + "before=first|middle|middle|last|end|all", partitionMistakes + "beyond-end negative-offset", deleteRecords},
}

func (s *side) isolation() int8 {
	if s.flag("committed") {
		return readCommitted
	}
	return readUncommitted
}

func (s *side) leaderEpoch() int32 {
	return s.epochNamed(unless(s, s.arg("epoch"), "future-epoch", "future"))
}

func (s *side) epochNamed(name string) int32 {
	current := s.target().epochs[s.partition()]
	return map[string]int32{"none": -1, "current": current, "future": current + 3}[name]
}

func listOffsetsRequest(t *topic, isolation int8, partitions ...kmsg.ListOffsetsRequestTopicPartition) *kmsg.ListOffsetsRequest {
	topics := []kmsg.ListOffsetsRequestTopic{{Topic: t.name, Partitions: partitions}}
	return &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: isolation, TimeoutMillis: timeoutMillis, Topics: topics}
}

// offsetAt returns -1 for a partition that does not exist.
func (s *side) offsetAt(t *topic, partition int32, time int64, isolation int8) int64 {
	q := kmsg.ListOffsetsRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: -1, Timestamp: time}
	return check[*kmsg.ListOffsetsResponse](s, listOffsetsRequest(t, isolation, q)).Topics[0].Partitions[0].Offset
}

// offsetOf returns the offset of a place in the step's partition: a record, or the end.
func (s *side) offsetOf(place string) int64 {
	t, partition := s.target(), s.partition()
	records, end := t.records[partition], max(s.offsetAt(t, partition, latest, readUncommitted), 0)
	index := map[string]int{"first": 0, "middle": len(records) / 2, "last": len(records) - 1, "end": len(records)}[place]
	switch {
	case s.errs("beyond-end"):
		return end + 1
	case s.errs("negative-offset"):
		return -7
	case place == "all":
		return -1
	case place == "start":
		index = int(t.position(partition, s.offsetAt(t, partition, earliest, readUncommitted)))
	}
	if index < 0 || index >= len(records) {
		return end
	}
	return records[index]
}

func fetchRequest(t *topic, partition int32, offset int64) *kmsg.FetchRequest {
	q := kmsg.NewFetchRequestTopicPartition()
	q.Partition, q.FetchOffset, q.PartitionMaxBytes = partition, offset, wholeLog
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes, req.SessionEpoch = -1, wholeLog, -1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: t.name, TopicID: t.id, Partitions: []kmsg.FetchRequestTopicPartition{q}}}
	return req
}

func (s *side) readFrom(t *topic, partition int32, offset int64) []record {
	r := check[*kmsg.FetchResponse](s, fetchRequest(t, partition, offset)).Topics[0].Partitions[0]
	return s.consume(r.RecordBatches, nil)
}

func (s *side) consume(raw []byte, aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) []record {
	records, err := consume(raw, aborted)
	if err != nil {
		s.fail("Records", err)
	}
	return records
}

// A fetchSession covers one partition.
type fetchSession struct {
	id, epoch int32
	version   int16
	isolation int8
	topic     *topic
	partition int32
}

func fetch(s *side) {
	t, partition, from := s.target(), s.partition(), s.offsetOf(s.arg("from"))
	req := fetchRequest(t, partition, from)
	req.Version, req.IsolationLevel = s.version(kmsg.Fetch), s.isolation()
	q := &req.Topics[0].Partitions[0]
	q.CurrentLeaderEpoch = s.leaderEpoch()
	switch {
	case t.compacted: // the first batch may be empty, or several merged
	case s.is("bytes", "partition"):
		q.PartitionMaxBytes = 1
	case s.is("bytes", "response"):
		req.MaxBytes = 1
	}
	s.joinSession(req, t, partition)
	c := &s.client
	if req.SessionID != 0 || req.SessionEpoch >= 0 {
		c = &s.fetcher
	}
	resp := s.exchange(c, req).(*kmsg.FetchResponse)
	if resp.ErrorCode == 0 && req.SessionEpoch >= 0 {
		s.session = fetchSession{resp.SessionID, req.SessionEpoch + 1, req.Version, req.IsolationLevel, t, partition}
	} else if req.SessionID != 0 {
		endFetchSession(s)
	}
	var records []record
	for _, topic := range resp.Topics {
		for i := range topic.Partitions {
			r := &topic.Partitions[i]
			records = append(records, s.consume(r.RecordBatches, r.AbortedTransactions)...)
			r.RecordBatches, r.AbortedTransactions = nil, nil
			for _, offset := range []*int64{&r.HighWatermark, &r.LastStableOffset, &r.LogStartOffset} {
				*offset = t.position(partition, *offset)
			}
		}
	}
	s.observeResponse(resp)
	s.observeRecords(t, partition, records, from)
}

// joinSession makes req open, continue or close the session, as the step says.
func (s *side) joinSession(req *kmsg.FetchRequest, t *topic, partition int32) {
	const firstVersion = 7
	switch old := s.session; {
	case req.Version < firstVersion:
	case s.errs("unknown-session"):
		req.SessionID, req.SessionEpoch = 12345, 1
	case s.is("session", "close"):
		req.SessionID = old.id
	case s.is("session", "use") && old.id != 0 && old.topic == t && old.partition == partition:
		req.Version, req.IsolationLevel = old.version, old.isolation
		req.SessionID, req.SessionEpoch = old.id, unless(s, old.epoch, "session-epoch", old.epoch+5)
	case s.is("session", "use"):
		req.SessionID, req.SessionEpoch = old.id, 0
	}
}

func endFetchSession(s *side) {
	if s.session.id != 0 {
		req := kmsg.NewPtrFetchRequest()
		req.Version, req.ReplicaID, req.SessionID, req.SessionEpoch = s.session.version, -1, s.session.id, -1
		s.session = fetchSession{}
		s.exchange(&s.fetcher, req)
	}
}

// observeRecords observes the records from an offset on, by their positions.
func (s *side) observeRecords(t *topic, partition int32, records []record, from int64) {
	list := &node{children: map[string]*node{}, isList: true}
	for _, r := range records {
		if r.Offset >= from {
			r.Offset = t.position(partition, r.Offset)
			key := fmt.Sprint(r.Offset)
			if len(r.Value) < len(padding) {
				key += " small"
			}
			r.Value = strings.Replace(r.Value, padding, "...", 1)
			for list.children[key] != nil {
				key += "+"
			}
			list.children[key] = s.describe(r)
		}
	}
	s.observed = append(s.observed, observation{label: "Records", value: list})
}

func listOffsets(s *side) {
	t, partition := s.target(), s.partition()
	times := map[string]int64{"zero": 0, "early": s.start + 990, "middle": s.start + 1033, "late": s.start + 2*recordAge.Milliseconds()}
	time, ok := times[s.arg("time")]
	if !ok {
		time = int64(s.number("time"))
	}
	q := kmsg.ListOffsetsRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: s.leaderEpoch(), MaxNumOffsets: 1, Timestamp: unless(s, time, "unknown-time", -20)}
	resp := ask[*kmsg.ListOffsetsResponse](s, listOffsetsRequest(t, s.isolation(), repeated(s, q)...))
	for i := range resp.Topics[0].Partitions {
		r := &resp.Topics[0].Partitions[i]
		r.Offset = t.position(partition, r.Offset)
	}
	s.observeResponse(resp)
}

func offsetForLeaderEpoch(s *side) {
	t, partition := s.target(), s.partition()
	q := kmsg.OffsetForLeaderEpochRequestTopicPartition{Partition: partition, CurrentLeaderEpoch: s.leaderEpoch(), LeaderEpoch: s.epochNamed(s.arg("of"))}
	topics := []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: t.name, Partitions: repeated(s, q)}}
	resp := ask[*kmsg.OffsetForLeaderEpochResponse](s, &kmsg.OffsetForLeaderEpochRequest{ReplicaID: -1, Topics: topics})
	r := &resp.Topics[0].Partitions[0]
	r.EndOffset = t.position(partition, r.EndOffset)
	s.observeResponse(resp)
}

func deleteRecords(s *side) {
	t, partition := s.target(), s.partition()
	q := kmsg.DeleteRecordsRequestTopicPartition{Partition: partition, Offset: s.offsetOf(s.arg("before"))}
	topics := []kmsg.DeleteRecordsRequestTopic{{Topic: t.name, Partitions: repeated(s, q)}}
	const waitMillis = 1000 // Teralog waits this long for an open transaction
	resp := ask[*kmsg.DeleteRecordsResponse](s, &kmsg.DeleteRecordsRequest{Topics: topics, TimeoutMillis: waitMillis})
	r := &resp.Topics[0].Partitions[0]
	r.LowWatermark = t.position(partition, r.LowWatermark)
	t.trimmed = t.trimmed || r.LowWatermark > 0
	s.observeResponse(resp)
}
