package differential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The producer txn1 uses transaction version 1, and txn2 version 2.
const (
	txnParam = "producer=txn1|txn2 "
	// identityMistakes are those that identity makes.
	identityMistakes = "stale-epoch future-epoch wrong-producer unknown-txn "
)

var txnActions = []action{
	{"InitProducerID", "producer=txn1|txn2|txn1|txn2|idempotent timeout=long|long|long|long|long|long|long|short resume=no|no|yes",
		"stale-epoch future-epoch wrong-producer unknown-txn empty-id no-timeout huge-timeout half-identity", initProducerID},
	{"TxnProduce", txnParam + batchParams + "retry=no|no|no|yes", identityMistakes + "unknown-topic not-added sequence-gap old-sequence no-txn-id not-transactional", txnProduce},
	{"AddPartitionsToTxn", partitionParam + "producer=txn1", identityMistakes + partitionMistakes, addPartitionsToTxn},
	{"AddOffsetsToTxn", "producer=txn1", identityMistakes + "empty-group", addOffsetsToTxn},
	{"TxnOffsetCommit", txnParam + commitParams, identityMistakes + commitMistakes + "not-added", txnOffsetCommit},
	{"EndTxn", txnParam + "end=commit|abort retry=no|no|no|yes", identityMistakes, endTxn},
	{"DescribeTransactions", txnParam, "unknown-txn empty-id twice", describeTransactions},
	{"ListTransactions", "state=any|any|Ongoing|Empty|CompleteCommit|CompleteAbort", "unknown-state bad-pattern", listTransactions},
	{"DescribeProducers", partitionParam, partitionMistakes + "bad-name", describeProducers},
	{"WriteTxnMarkers", txnParam + partitionParam, "unknown-topic stale-epoch", writeTxnMarkers},
}

type identity struct {
	id    int64
	epoch int16
}

type partitionID struct {
	topic     [16]byte
	partition int32
}

type producer struct {
	name     string
	txnID    string
	current  identity
	previous *identity             // before the last change
	next     map[partitionID]int32 // sequences
	refused  bool                  // one of its writes was
	timesOut bool                  // each of its transactions does
	txnState string                // as last described; "TimedOut" until the next InitProducerID
}

func producerKey(id int64) string { return fmt.Sprint("producer ", id) }

func (s *side) adopt(p *producer, next identity) {
	if next != p.current {
		if p.next != nil {
			p.previous = new(p.current)
		}
		p.current, p.next = next, map[partitionID]int32{}
	}
	s.aliases[producerKey(next.id)] = p.name
}

// identity returns what the step's requests say about their producer.
func (s *side) identity(p *producer) (txnID string, _ identity) {
	id := p.current
	switch s.arg("mistake") {
	case "stale-epoch":
		if p.previous != nil {
			id = *p.previous
		}
	case "future-epoch", "new-epoch":
		id.epoch += 5
	case "wrong-producer":
		id.id += 1 << 40
	case "unknown-txn":
		return p.txnID + "-unknown", id
	}
	return p.txnID, id
}

// stamp gives a batch for the step's partition its producer and sequence.
func (s *side) stamp(b *kmsg.RecordBatch, p *producer) {
	_, id := s.identity(p)
	next := p.next[partitionID{s.target().id, s.partition()}]
	wrong := map[string]int32{"sequence-gap": next + 10, "old-sequence": max(next-2, 0), "no-sequence": -1, "new-epoch": 0}
	if sequence, ok := wrong[s.arg("mistake")]; ok {
		next = sequence
	}
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = id.id, id.epoch, next
}

func (p *producer) acknowledged(t *topic, partition int32, b *kmsg.RecordBatch) {
	if key := (partitionID{t.id, partition}); p.current == (identity{b.ProducerID, b.ProducerEpoch}) {
		p.next[key] = max(p.next[key], b.FirstSequence+b.NumRecords)
	}
}

// firstV2 has the versions from which requests use transaction version 2.
var firstV2 = map[kmsg.Key]int16{kmsg.Produce: 12, kmsg.EndTxn: 5, kmsg.TxnOffsetCommit: 5, kmsg.InitProducerID: 5}

// txnVersion returns the version nearest to the step's that fits the producer.
func (s *side) txnVersion(key kmsg.Key) int16 {
	switch {
	case s.is("producer", "txn2"):
		return max(s.version(key), firstV2[key])
	case key == kmsg.Produce:
		return min(max(s.version(key), firstProduceVersion), firstV2[key]-1)
	}
	return min(s.version(key), firstV2[key]-1)
}

// withProducer runs f if the step's producer is initialized, and then waits for its coordinator.
func (s *side) withProducer(f func(p *producer)) {
	if p := s.producers[s.arg("producer")]; p != nil {
		f(p)
		s.settle(p)
	}
}

// settle waits until p's transaction is not ending or about to time out. It
// observes the transaction's state, and the new markers.
func (s *side) settle(p *producer) {
	var state string
	s.await("Transaction", func() bool {
		state = check[*kmsg.DescribeTransactionsResponse](s, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{p.txnID}}).TransactionStates[0].State
		if state == "Ongoing" && p.timesOut {
			p.txnState = "TimedOut"
			return false
		}
		return !strings.HasPrefix(state, "Prepare")
	})
	if p.txnState != "TimedOut" {
		p.txnState = state
	}
	s.observe("Transaction", state)
	s.observeMarkers()
}

func (s *side) observeMarkers() {
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		t := s.topics[name]
		for _, partition := range usedPartitions[:min(int(t.partitions), len(usedPartitions))] {
			count := s.offsetAt(t, partition, latest, readUncommitted) - int64(len(t.records[partition]))
			s.observe(fmt.Sprintf("Markers[%s/%d]", name, partition), count-t.markers[partition])
			t.markers[partition] = count
		}
	}
}

func initProducerID(s *side) {
	name := s.arg("producer")
	p := s.producers[name]
	req := &kmsg.InitProducerIDRequest{Version: s.version(kmsg.InitProducerID), TransactionTimeoutMillis: 600_000, ProducerID: -1, ProducerEpoch: -1}
	txnID := s.prefix + name
	if p == nil {
		p = &producer{name: name, txnID: txnID, current: identity{-1, -1}}
	} else if s.flag("resume") {
		var id identity
		txnID, id = s.identity(p)
		req.ProducerID, req.ProducerEpoch = id.id, unless(s, id.epoch, "half-identity", -1)
	}
	if name != "idempotent" {
		req.Version, req.TransactionalID = s.txnVersion(kmsg.InitProducerID), new(unless(s, txnID, "empty-id", ""))
	}
	if s.is("timeout", "short") {
		req.TransactionTimeoutMillis = int32((300*time.Millisecond + 4*s.grace).Milliseconds())
	}
	req.TransactionTimeoutMillis = unless(s, unless(s, req.TransactionTimeoutMillis, "no-timeout", 0), "huge-timeout", 1<<30)
	resp := s.exchange(&s.client, req).(*kmsg.InitProducerIDResponse)
	if resp.ErrorCode == 0 && txnID == p.txnID {
		s.adopt(p, identity{resp.ProducerID, resp.ProducerEpoch})
		s.producers[name], p.timesOut, p.txnState = p, s.is("timeout", "short"), ""
	}
	s.observeResponse(resp)
	if name != "idempotent" && s.producers[name] != nil {
		s.settle(p)
	}
}

func (s *side) addPartition(txnID string, id identity) (added bool) {
	topics := []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	req := &kmsg.AddPartitionsToTxnRequest{TransactionalID: txnID, ProducerID: id.id, ProducerEpoch: id.epoch, Topics: topics}
	return call[*kmsg.AddPartitionsToTxnResponse](s, req).Topics[0].Partitions[0].ErrorCode == 0
}

func addPartitionsToTxn(s *side) {
	s.withProducer(func(p *producer) { s.addPartition(s.identity(p)) })
}

func txnProduce(s *side) {
	s.withProducer(func(p *producer) {
		if s.errs("not-transactional") && p.refused {
			return // Kafka would go on expecting the refused batch's sequence in the next transaction
		}
		if s.is("producer", "txn1") && !s.errs("not-added") && !s.addPartition(p.txnID, p.current) && p.txnState != "TimedOut" {
			return
		}
		b := s.nextBatch()
		s.stamp(b, p)
		b.Attributes |= unless[int16](s, transactionalBit, "not-transactional", 0)
		req := produceRequest(s.target(), s.partition(), -1, encodeBatch(b))
		txnID, _ := s.identity(p)
		req.Version, req.TransactionID = s.txnVersion(kmsg.Produce), unless(s, &txnID, "no-txn-id", nil)
		s.write(req, b, p)
	})
}

func (s *side) addOffsets(txnID string, id identity) (added bool) {
	req := &kmsg.AddOffsetsToTxnRequest{TransactionalID: txnID, ProducerID: id.id, ProducerEpoch: id.epoch, Group: s.groupName()}
	return call[*kmsg.AddOffsetsToTxnResponse](s, req).ErrorCode == 0
}

func addOffsetsToTxn(s *side) {
	s.withProducer(func(p *producer) { s.addOffsets(s.identity(p)) })
}

func txnOffsetCommit(s *side) {
	s.withProducer(func(p *producer) {
		if s.errs("not-added") && p.txnState == "Ongoing" {
			return // adding another group may have added this one's partition of Kafka's offsets topic
		}
		if s.is("producer", "txn1") && !s.errs("not-added") && !s.addOffsets(p.txnID, p.current) && p.txnState != "TimedOut" {
			return
		}
		txnID, id := s.identity(p)
		who, c := s.sender(), s.nextCommit()
		partitions := []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: c.Partition, Offset: c.Offset, LeaderEpoch: c.LeaderEpoch, Metadata: c.Metadata}}
		s.observeResponse(s.exchange(&s.client, &kmsg.TxnOffsetCommitRequest{
			Version: s.txnVersion(kmsg.TxnOffsetCommit), TransactionalID: txnID, ProducerID: id.id, ProducerEpoch: id.epoch,
			Group: s.groupName(), Generation: who.epoch, MemberID: who.id, InstanceID: who.instance,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: s.target().name, Partitions: partitions}},
		}))
		s.observeGroup()
	})
}

func endTxn(s *side) {
	s.withProducer(func(p *producer) {
		txnID, id := s.identity(p)
		req := &kmsg.EndTxnRequest{Version: s.txnVersion(kmsg.EndTxn), TransactionalID: txnID, ProducerID: id.id, ProducerEpoch: id.epoch, Commit: s.is("end", "commit")}
		for range s.attempts() {
			resp := s.exchange(&s.client, req).(*kmsg.EndTxnResponse)
			if resp.ErrorCode == 0 && s.is("producer", "txn2") {
				s.adopt(p, identity{resp.ProducerID, resp.ProducerEpoch})
			}
			s.observeResponse(resp)
		}
	})
}

func describeTransactions(s *side) {
	id := unless(s, s.prefix+unless(s, s.arg("producer"), "unknown-txn", "unknown"), "empty-id", "")
	s.send(&kmsg.DescribeTransactionsRequest{TransactionalIDs: repeated(s, id)})
}

func listTransactions(s *side) {
	req := &kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: new(unless(s, s.prefix+".*", "bad-pattern", "("))}
	req.ProducerIDFilters = []int64{1 << 50} // without a filter, the response would grow with every sequence
	for _, p := range s.producers {
		req.ProducerIDFilters = append(req.ProducerIDFilters, p.current.id)
	}
	if state := unless(s, s.arg("state"), "unknown-state", "Open"); state != "any" {
		req.StateFilters = []string{state}
	}
	s.send(req)
}

func describeProducers(s *side) {
	t, partition := s.target(), s.partition()
	topics := []kmsg.DescribeProducersRequestTopic{{Topic: t.name, Partitions: []int32{partition}}}
	resp := ask[*kmsg.DescribeProducersResponse](s, &kmsg.DescribeProducersRequest{Topics: topics})
	active := resp.Topics[0].Partitions[0].ActiveProducers
	slices.SortFunc(active, func(a, b kmsg.DescribeProducersResponseTopicPartitionActiveProducer) int {
		return cmp.Compare(a.ProducerID, b.ProducerID)
	})
	for i := range active {
		active[i].CurrentTxnStartOffset = t.position(partition, active[i].CurrentTxnStartOffset)
	}
	s.observeResponse(resp)
}

// writeTxnMarkers aborts a transaction as kafka-transactions does, if the partition has one of the producer.
func writeTxnMarkers(s *side) {
	s.withProducer(func(p *producer) {
		t := s.topicNamed(s.arg("topic"))
		topics := []kmsg.DescribeProducersRequestTopic{{Topic: t.name, Partitions: []int32{s.partition()}}}
		for _, active := range check[*kmsg.DescribeProducersResponse](s, &kmsg.DescribeProducersRequest{Topics: topics}).Topics[0].Partitions[0].ActiveProducers {
			if _, id := s.identity(p); active.ProducerID == p.current.id && active.CurrentTxnStartOffset >= 0 {
				s.send(&kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
					ProducerID: id.id, ProducerEpoch: id.epoch, CoordinatorEpoch: max(active.CoordinatorEpoch, 0),
					Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}},
				}}})
			}
		}
	})
}
