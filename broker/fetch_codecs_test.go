package broker

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/wire"
)

// kafkaCodecBatch returns a batch in lz4 or xerial, as the Kafka listener stores it.
func kafkaCodecBatch(t *testing.T, topic wire.TopicID, codec wire.Codec, value string) wire.Batch {
	const length, crc, attributes = 8, 17, 21 // positions in Kafka's header
	plain := batchOf(t, wire.BuilderOptions{Topic: topic}, value)
	k := plain.AppendKafkaHeader(nil)
	if codec == wire.LZ4 {
		records := plain[wire.HeaderSize:]
		k = binary.LittleEndian.AppendUint32(append(k, "\x04\x22\x4d\x18\x60\x40\x82"...), 1<<31|uint32(len(records)))
		k = append(append(k, records...), 0, 0, 0, 0)
		k[attributes+1] = byte(wire.LZ4)
	} else {
		block := batchOf(t, wire.BuilderOptions{Topic: topic, Codec: wire.Snappy}, value)[wire.HeaderSize:]
		k = binary.BigEndian.AppendUint32(append(k, "\x82SNAPPY\x00\x00\x00\x00\x01\x00\x00\x00\x01"...), uint32(len(block)))
		k = append(k, block...)
		k[attributes+1] = byte(wire.Snappy)
	}
	binary.BigEndian.PutUint32(k[length:], uint32(len(k)-length-4))
	binary.BigEndian.PutUint32(k[crc:], crc32.Checksum(k[attributes:], crc32.MakeTable(crc32.Castagnoli)))
	var d wire.Decoder
	defer d.Release()
	b, err := wire.FromKafka(append(make([]byte, wire.HeaderSize-wire.KafkaHeaderSize), k...), wire.PartitionID{Topic: topic}, &d)
	if err != nil || b.Codec() != codec {
		t.Fatalf("%v: %v", codec, err)
	}
	return b
}

func TestFetchVersion0DecompressesKafkaCodecs(t *testing.T) {
	r := newRig(t)
	for _, codec := range []wire.Codec{wire.LZ4, wire.Xerial} {
		id := r.create(codec.String(), 1)
		values := []string{strings.Repeat("longer than the scan window ", 400), "short", strings.Repeat("kafka ", 200), "last"}
		r.write(id, 0, values[0])
		r.write(id, 0, values[1])
		r.b.data.Produce(&dataplane.Produce{Acks: wire.AcksAll, Validated: true, Batches: []wire.Batch{kafkaCodecBatch(t, id, codec, values[2])}, Done: func(error) {}})
		r.settle()
		r.write(id, 0, values[3])
		for from := range values {
			data := r.read(fetchOf(id, 0, wire.Offset(from)))[0].Data
			if got := valuesOf(t, data); !slices.Equal(got, values[from:]) {
				t.Fatalf("%v from %d: got %.10q", codec, from, got)
			}
			for b := range wire.Batches(data) {
				if !b.Codec().Known() {
					t.Errorf("from %d: a version 0 client received %v", from, b.Codec())
				}
			}
		}
	}
}
