package clustersim

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// Kafka's error codes.
const (
	kafkaUnknownMember = 25
	kafkaFencedMember  = 110
)

// kafkaTransient lists the errors that faults and late acknowledgements explain.
var kafkaTransient = map[int16]string{
	5: "LEADER_NOT_AVAILABLE", 6: "NOT_LEADER_OR_FOLLOWER", 7: "REQUEST_TIMED_OUT",
	14: "COORDINATOR_LOAD_IN_PROGRESS", 15: "COORDINATOR_NOT_AVAILABLE", 16: "NOT_COORDINATOR",
	41: "NOT_CONTROLLER", 56: "KAFKA_STORAGE_ERROR", 100: "UNKNOWN_TOPIC_ID",
	121: "INVALID_RECORD_STATE", 122: "SHARE_SESSION_NOT_FOUND", 123: "INVALID_SHARE_SESSION_EPOCH",
}

// A shareHeartbeat is a ShareGroupHeartbeat response of version 1, for one topic.
type shareHeartbeat struct {
	err      kafkaError
	epoch    int32
	topic    [16]byte
	assigned []int32 // nil: unchanged
}

func (h *shareHeartbeat) decode(r *kafkaReader) {
	r.int32() // the throttle
	h.err = r.error()
	r.bytes() // the member id
	h.epoch = r.int32()
	r.int32() // the interval
	if r.int8() >= 0 {
		h.assigned = []int32{}
		for range r.count() {
			h.topic = r.uuid()
			for range r.count() {
				h.assigned = append(h.assigned, r.int32())
			}
			r.end()
		}
		r.end()
	}
	r.end()
}

// A shareRequest is a ShareFetch or a ShareAcknowledge of version 2, for one topic.
type shareRequest struct {
	group, member string
	epoch         int32
	topic         [16]byte
	acks          []shareAck // ascending

	fetch                 bool
	partitions, forgotten []int32
	maxWait, maxRecords   int32
	exact                 bool // maxRecords is a strict limit
}

type shareAck struct {
	*shareTask
	*attempt
}

func (q *shareRequest) renews() bool {
	return slices.ContainsFunc(q.acks, func(a shareAck) bool { return a.kind == ackRenew })
}

// named returns the partitions that are fetched or acknowledged.
func (q *shareRequest) named() []int32 {
	all := slices.Clone(q.partitions)
	for _, a := range q.acks {
		all = append(all, a.partition)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (q *shareRequest) encode() (key int16, w kafkaWriter) {
	w = w.text(q.group).text(q.member).int32(q.epoch)
	if q.fetch {
		minBytes := min(q.maxRecords, 1)
		w = w.int32(q.maxWait).int32(minBytes).int32(minBytes << 20).int32(q.maxRecords).int32(q.maxRecords).flag(q.exact)
	}
	named := q.named()
	w = w.flag(q.renews()).count(min(len(named), 1))
	if len(named) > 0 {
		w = w.uuid(q.topic).count(len(named))
		for _, p := range named {
			w = q.appendAcks(w.int32(p), p).end()
		}
		w = w.end()
	}
	if !q.fetch {
		return kafkaShareAcknowledge, w.end()
	}
	if w = w.count(min(len(q.forgotten), 1)); len(q.forgotten) > 0 {
		w = w.uuid(q.topic).count(len(q.forgotten))
		for _, p := range q.forgotten {
			w = w.int32(p)
		}
		w = w.end()
	}
	return kafkaShareFetch, w.end()
}

// appendAcks makes a batch of each run of consecutive offsets.
func (q *shareRequest) appendAcks(w kafkaWriter, partition int32) kafkaWriter {
	type batch struct {
		first, last wire.Offset
		types       []ackType
	}
	var batches []batch
	for _, a := range q.acks {
		if a.partition != partition {
			continue
		}
		if len(batches) == 0 || batches[len(batches)-1].last != a.offset-1 {
			batches = append(batches, batch{first: a.offset})
		}
		b := &batches[len(batches)-1]
		b.last, b.types = a.offset, append(b.types, a.kind)
	}
	w = w.count(len(batches))
	for _, b := range batches {
		if slices.Min(b.types) == slices.Max(b.types) {
			b.types = b.types[:1]
		}
		w = w.int64(int64(b.first)).int64(int64(b.last)).count(len(b.types))
		for _, t := range b.types {
			w = w.int8(int8(t))
		}
		w = w.end()
	}
	return w
}

// A shareResponse is the response to a shareRequest.
type shareResponse struct {
	err        kafkaError
	partitions []shareResult
}

type shareResult struct {
	number           int32
	fetchErr, ackErr kafkaError
	records          []byte
	acquired         []acquiredRun
}

type acquiredRun struct {
	first, last wire.Offset
	count       int16
}

func (resp *shareResponse) decode(r *kafkaReader, fetch bool) {
	r.int32() // the throttle
	resp.err = r.error()
	r.int32() // the lock's duration
	for range r.count() {
		r.uuid()
		for range r.count() {
			resp.partitions = append(resp.partitions, decodeShareResult(r, fetch))
		}
		r.end()
	}
	for range r.count() { // the leaders' endpoints
		r.int32()
		r.bytes()
		r.int32()
		r.bytes()
		r.end()
	}
	r.end()
}

func decodeShareResult(r *kafkaReader, fetch bool) (p shareResult) {
	if p.number = r.int32(); fetch {
		p.fetchErr = r.error()
	}
	p.ackErr = r.error()
	r.take(8) // the leader and its epoch
	r.end()
	if fetch {
		p.records = r.bytes()
		for range r.count() {
			p.acquired = append(p.acquired, acquiredRun{wire.Offset(r.int64()), wire.Offset(r.int64()), r.int16()})
			r.end()
		}
	}
	r.end()
	return p
}

// configureGroup stores settings, each as name and value, with IncrementalAlterConfigs.
func (w *shares) configureGroup(group string, settings [][2]string, done func()) {
	const groupResource, set = 32, 0
	c := w.c
	again := func() { c.backOff(func() { w.configureGroup(group, settings, done) }) }
	k := c.dialKafka(c.anyNode("bootstrap").id)
	if k == nil {
		again()
		return
	}
	req := kafkaWriter{}.count(1).int8(groupResource).text(group).count(len(settings))
	for _, s := range settings {
		req = req.text(s[0]).int8(set).text(s[1]).end()
	}
	var result kafkaError
	k.send(kafkaAlterConfigs, 1, req.end().flag(false).end(), &kafkaCall{func(r *kafkaReader) {
		r.int32() // the throttle
		r.count()
		result = r.error()
		r.int8()
		r.bytes()
		r.end()
		r.end()
	}, func(arrived bool) {
		if k.close(); arrived && result.code == 0 {
			done()
			return
		}
		c.Note("configure "+group+": "+result.message, int64(result.code))
		again()
	}})
}
