package differential

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const batchParams = partitionParam + "records=1|3 codec=none|none|gzip|snappy|lz4|zstd key=k1|k1|k2|k3|empty|null value=text|text|text|empty|null headers=no|yes time=rising|rising|falling|none "

// firstProduceVersion is the lowest that is served, though both brokers advertise the earlier ones.
const firstProduceVersion = 3

var produceActions = []action{
	{"Produce", batchParams + "producer=plain|plain|idempotent acks=-1|-1|-1|1|0 retry=no|no|no|yes",
		partitionMistakes + "no-key any-zstd bad-name bad-acks bad-crc truncated no-batch no-records two-batches too-large wrong-count offset-gap base-offset " +
			"wrong-max-time future-time old-magic unknown-codec bad-compression control sequence-gap old-sequence no-sequence new-epoch stale-epoch", produce},
}

// padding makes a value worth compressing.
var padding = strings.Repeat(".", 200)

// nextBatch returns the step's batch, without a producer.
func (s *side) nextBatch() *kmsg.RecordBatch {
	s.counter++
	first := map[string]int64{"rising": s.start + 1000 + 10*s.counter, "falling": s.start + 1000 - 10*s.counter, "none": -1}[s.arg("time")]
	b := &kmsg.RecordBatch{Magic: 2, PartitionLeaderEpoch: -1, MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1}
	b.FirstTimestamp = unless(s, first, "future-time", time.Now().Add(24*time.Hour).UnixMilli())
	key, codec := s.keyAndCodec()
	records := make([]kmsg.Record, unless(s, s.number("records"), "no-records", 0))
	for i := range records {
		special := map[string][]byte{"empty": {}, "null": nil}
		r := kmsg.Record{OffsetDelta: int32(i) + unless[int32](s, 0, "offset-gap", 1), Key: []byte(key)}
		if special, ok := special[key]; ok {
			r.Key = special
		} else if i == 1 {
			r.Key = fmt.Append(nil, "unique", s.counter)
		}
		r.Value = fmt.Append(nil, s.counter, "/", i, padding)
		if value, ok := special[s.arg("value")]; ok {
			r.Value = value
		}
		if s.errs("too-large") {
			r.Value = make([]byte, 20_000)
			rand.NewChaCha8([32]byte{}).Read(r.Value)
		}
		if s.flag("headers") {
			r.Headers = []kmsg.Header{{Key: "h", Value: []byte("1")}, {Key: "h"}}
		}
		if first >= 0 {
			r.TimestampDelta64 = []int64{0, 5, 2}[i]
		}
		records[i] = r
	}
	setRecords(b, records, codec)
	return b
}

// keyAndCodec replaces the arguments that would be mistakes, unless the step asks for those.
func (s *side) keyAndCodec() (key, codec string) {
	const firstZstdVersion = 7
	key, codec = s.arg("key"), s.arg("codec")
	if key == "null" && strings.Contains(s.target().policy, "compact") {
		key = "k1"
	}
	if codec == "zstd" && s.version(kmsg.Produce) < firstZstdVersion {
		codec = "lz4"
	}
	return unless(s, key, "no-key", "null"), unless(s, codec, "any-zstd", "zstd")
}

// encodeWithMistake returns the bytes that the step sends for a batch.
func (s *side) encodeWithMistake(b kmsg.RecordBatch) []byte {
	switch s.arg("mistake") {
	case "wrong-count":
		b.NumRecords++
		b.LastOffsetDelta++
	case "base-offset":
		b.FirstOffset = 5
	case "wrong-max-time":
		b.MaxTimestamp = -1
	case "old-magic":
		b.Magic = 1
	case "unknown-codec":
		b.Attributes |= codecBits
	case "bad-compression":
		b.Attributes, b.Records = b.Attributes&^codecBits|1, []byte("this is not gzip")
	case "control":
		b.Attributes |= controlBit
	}
	raw := encodeBatch(&b)
	switch s.arg("mistake") {
	case "bad-crc":
		raw[crcAt]++
	case "truncated":
		return raw[:len(raw)-1]
	case "no-batch":
		return []byte{}
	case "two-batches":
		return slices.Concat(raw, raw)
	}
	return raw
}

func produceRequest(t *topic, partition int32, acks int16, batch []byte) *kmsg.ProduceRequest {
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}
	return &kmsg.ProduceRequest{Acks: acks, TimeoutMillis: timeoutMillis, Topics: []kmsg.ProduceRequestTopic{{Topic: t.name, Partitions: partitions}}}
}

func produce(s *side) {
	b, p := s.nextBatch(), s.producers[s.arg("producer")]
	acks := unless(s, int16(s.number("acks")), "bad-acks", 2)
	if p != nil {
		s.stamp(b, p)
		acks = unless[int16](s, -1, "bad-acks", 2)
	}
	req := produceRequest(s.target(), s.partition(), acks, s.encodeWithMistake(*b))
	req.Version = s.version(kmsg.Produce)
	if acks == 0 && req.Version >= firstProduceVersion {
		s.writeSilently(req)
		return
	}
	req.Acks = cmp.Or(acks, 1)
	s.write(req, b, p)
}

// write sends a batch, with the argument retry twice, and notes where it is stored.
func (s *side) write(req *kmsg.ProduceRequest, b *kmsg.RecordBatch, p *producer) {
	t, partition := s.target(), s.partition()
	for range s.attempts() {
		time.Sleep(2 * time.Millisecond) // so that append times differ
		resp := s.exchange(&s.client, req).(*kmsg.ProduceResponse)
		r := &resp.Topics[0].Partitions[0]
		if r.ErrorCode != 0 && p != nil {
			p.refused = true
		}
		if r.ErrorCode == 0 {
			t.noteRecords(partition, r.BaseOffset, r.BaseOffset+int64(b.NumRecords))
			if p != nil {
				p.acknowledged(t, partition, b)
			}
		}
		r.BaseOffset, r.LogStartOffset = t.position(partition, r.BaseOffset), t.position(partition, r.LogStartOffset)
		s.observeResponse(resp)
		if req.Version < firstProduceVersion {
			return
		}
	}
}

// noteRecords adds the offsets from first to end, exclusive, unless they are known.
func (t *topic) noteRecords(partition int32, first, end int64) {
	for offset := first; offset < end && t.exists; offset++ {
		if known := t.records[partition]; len(known) == 0 || offset > known[len(known)-1] {
			t.records[partition] = append(known, offset)
		}
	}
}

// writeSilently sends a request with acks=0. A broker refuses it by closing the connection.
func (s *side) writeSilently(req *kmsg.ProduceRequest) {
	t, partition := s.target(), s.partition()
	before := s.offsetAt(t, partition, latest, readUncommitted)
	c := conn{Endpoint: s.client.Endpoint, clientID: s.client.clientID}
	defer c.close()
	err := c.write(req)
	for i := 0; i < 2 && err == nil; i++ {
		_, err = c.roundTrip(new(kmsg.ApiVersionsRequest))
		time.Sleep(s.grace)
	}
	after := s.offsetAt(t, partition, latest, readUncommitted)
	t.noteRecords(partition, before, after)
	s.observe("Unacknowledged", fmt.Sprintf("stored:%d closed:%t", after-before, err != nil))
}
