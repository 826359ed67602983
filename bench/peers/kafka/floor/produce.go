package main

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Between brokers, these take the place of Kafka's API key:
//
//	| replicateKey u16  | write's number u64 | partition u32 | batch | partition u32 | batch | …
//	| replicatedKey u16 | write's number u64 |
const (
	replicateKey  = 1000
	replicatedKey = 1001
)

// A partition is what its leader keeps in memory.
type partition struct {
	batches       []batch // all so far, as copies in the ring
	committed     int     // how many of them both followers have
	end           int64   // the next offset
	highWatermark int64
}

// append adds a batch whose base offset is end.
func (p *partition) append(b batch) {
	p.batches = append(p.batches, b)
	p.end += b.records()
}

// commitNext moves the high watermark over one batch.
func (p *partition) commitNext() {
	p.highWatermark += p.batches[p.committed].records()
	p.committed++
}

// A write is a produce request that waits for the followers.
type write struct {
	from          *conn
	correlationID int32
	response      *kmsg.ProduceResponse
	missing       int // followers that have yet to confirm it
}

// produce stores a request's batches, one for each partition, and passes them on to the followers.
func (b *broker) produce(c *conn, correlationID int32, r *kmsg.ProduceRequest) {
	topic := r.Topics[0]
	results := kmsg.ProduceResponseTopic{Topic: topic.Topic}
	for _, in := range topic.Partitions {
		p := &b.partitions[in.Partition]
		results.Partitions = append(results.Partitions, kmsg.ProduceResponseTopicPartition{Partition: in.Partition, BaseOffset: p.end, LogAppendTime: -1})
		batch(in.Records).setBaseOffset(p.end)
		b.store.append(in.Partition, in.Records)
		p.append(b.recent.keep(in.Records))
	}
	response := r.ResponseKind().(*kmsg.ProduceResponse)
	response.Topics = append(response.Topics, results)
	b.lastWrite++
	b.writes[b.lastWrite] = &write{from: c, correlationID: correlationID, response: response, missing: len(b.followers)}

	for _, f := range b.followers {
		start := b.beginFrame(f)
		f.out = binary.BigEndian.AppendUint16(f.out, replicateKey)
		f.out = binary.BigEndian.AppendUint64(f.out, b.lastWrite)
		for _, in := range topic.Partitions {
			f.out = binary.BigEndian.AppendUint32(f.out, uint32(in.Partition))
			f.out = append(f.out, in.Records...)
		}
		f.endFrame(start)
	}
}

// replicate stores a leader's write and confirms it.
func (b *broker) replicate(leader *conn, body []byte) {
	number, rest := body[:8], body[8:]
	for len(rest) > 0 {
		partition, next := int32(binary.BigEndian.Uint32(rest)), batch(rest[4:])
		size := next.size()
		b.store.append(partition, next[:size])
		rest = next[size:]
	}
	start := b.beginFrame(leader)
	leader.out = binary.BigEndian.AppendUint16(leader.out, replicatedKey)
	leader.out = append(leader.out, number...)
	leader.endFrame(start)
}

// replicated takes a follower's confirmation. Each follower confirms in order, so writes commit in order.
func (b *broker) replicated(number uint64) {
	w := b.writes[number]
	w.missing--
	if w.missing > 0 {
		return
	}
	delete(b.writes, number)
	for _, result := range w.response.Topics[0].Partitions {
		b.partitions[result.Partition].commitNext()
	}
	b.respond(w.from, w.correlationID, w.response)
	b.advanced = true
}
