package kafkasource

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

var testID = wire.PartitionID{Topic: wire.FirstUserTopic}

const (
	appendTime    = 0x08
	inTxn         = 0x10
	control       = 0x30
	deleteHorizon = 0x40
)

// kafkaBatch covers the offsets from base to last, and has a record with the key at the last.
// Without a key it is empty.
func kafkaBatch(base, last int64, attr uint16, producer, time int64, key string) []byte {
	be, b := binary.BigEndian, make([]byte, wire.KafkaHeaderSize)
	if key != "" {
		record := append(binary.AppendVarint(binary.AppendVarint([]byte{0, 0}, last-base), int64(len(key))), key+"\x01\x00"...)
		b = append(binary.AppendVarint(b, int64(len(record))), record...)
		b[60] = 1
	}
	for at, v := range map[int]int64{0: base, 27: time, 35: time, 43: producer} {
		be.PutUint64(b[at:], uint64(v))
	}
	b[16] = 2
	be.PutUint32(b[8:], uint32(len(b)-12))
	be.PutUint16(b[21:], attr)
	be.PutUint32(b[23:], uint32(last-base))
	return sealed(b)
}

func sealed(b []byte) []byte {
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], castagnoli))
	return b
}

func data(at int64, key string) []byte          { return kafkaBatch(at, at, 0, 0, 5, key) }
func txn(at, producer int64, key string) []byte { return kafkaBatch(at, at, inTxn, producer, 5, key) }
func abort(at, producer int64) []byte {
	return kafkaBatch(at, at, control, producer, 5, "\x00\x00\x00\x00")
}
func commit(at, producer int64) []byte {
	return kafkaBatch(at, at, control, producer, 5, "\x00\x00\x00\x01")
}

// describe also checks that a log would take the batches. A ! marks those of AbortedProducer.
func describe(t *testing.T, c *Converter) string {
	var words []string
	var end wire.Offset
	var d wire.Decoder
	defer d.Release()
	for b, err := range wire.Batches(c.Data) {
		if err != nil || b.Verify() != nil || b.BaseOffset() != end {
			t.Fatalf("the batch at offset %d does not continue the log: %x", end, c.Data)
		}
		word := "gap"
		if m, ok := b.Marker(); ok {
			word = map[bool]string{true: "commit", false: "abort"}[m.Commit]
		} else if err := b.Records(&d, func(r *wire.Record) error { word = fmt.Sprintf("%d:%s@%d", r.Offset, r.Key, r.Time); return nil }); err != nil {
			t.Fatal(err)
		}
		if id, _, _ := b.Producer(); id == AbortedProducer && b.Transactional() {
			word += "!"
		}
		words, end = append(words, word), b.NextOffset()
	}
	if end != c.End {
		t.Fatalf("the batches end at %d, not %d", end, c.End)
	}
	return strings.Join(words, " ")
}

func TestConvert(t *testing.T) {
	fetch := func(aborted []protocol.AbortedTxn, batches ...[]byte) Result {
		return Result{Stable: 1 << 50, Records: slices.Concat(batches...), Aborted: aborted}
	}
	f := func(want string, fetches ...Result) {
		t.Helper()
		c, failure := &Converter{ID: testID, Now: 1000}, ""
		for _, r := range fetches {
			if err := c.Add(&r); err != nil {
				failure = "; " + err.Error()
			}
		}
		if got := describe(t, c) + failure; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	first, two := []protocol.AbortedTxn{{}}, []protocol.AbortedTxn{{ProducerID: 1, FirstOffset: 1}, {}}
	damaged, old := commit(1, 0), data(1, "b")
	damaged[len(damaged)-3], old[16] = 0, 1

	f("gap 7:a@5 gap 20:b@5", fetch(nil, kafkaBatch(3, 7, deleteHorizon, -1, 5, "a"), data(20, "b")))
	f("gap gap", fetch(nil, kafkaBatch(0, 4, inTxn, 0, -1, ""), kafkaBatch(5, 5, control, 0, -1, ""))) // emptied by the cleaner
	f("0:a@-1 1:b@7", fetch(nil, kafkaBatch(0, 0, 0, -1, -1, "a"), kafkaBatch(1, 1, appendTime, -1, 7, "b")))
	f("0:a@5", fetch(nil, data(0, "a"), data(1, "b")[:65]))
	f("0:a@5", Result{Stable: 1, Records: append(data(0, "a"), txn(1, 0, "open")...)})

	f("0:a@5! 1:b@5 commit abort! 4:c@5 commit", fetch(first, txn(0, 0, "a"), txn(1, 1, "b"), commit(2, 1), abort(3, 0), txn(4, 0, "c"), commit(5, 0)))
	f("0:a@5! 1:b@5! abort! 3:c@5! abort!", fetch(two, txn(0, 0, "a"), txn(1, 1, "b"), abort(2, 0), txn(3, 1, "c"), abort(4, 1)))
	f("0:a@5! abort! gap 3:b@5 commit", fetch(first, txn(0, 0, "a")), fetch(nil, txn(3, 0, "b"), commit(4, 0))) // the marker is gone
	f("gap abort", fetch(first, abort(1, 0)))                                                                   // the records are gone

	f("0:a@5 1:b@5", fetch(nil, data(0, "a")), fetch(nil, data(0, "a"), data(1, "b")))
	f("0:a@5; the source has other records at offset 0", fetch(nil, data(0, "a")), fetch(nil, data(0, "x"), data(1, "b")))
	f("commit; the source has other records at offset 0", fetch(nil, commit(0, 0)), fetch(nil, abort(0, 0)))
	f("0:a@5; offset 1: CORRUPT_BATCH", fetch(nil, data(0, "a"), damaged))
	f("0:a@5; offset 1 cannot be stored: it has message format 1, from before Kafka 0.11", fetch(nil, data(0, "a"), old))
	f("; offset 2 cannot be stored: batch: unknown codec", fetch(nil, kafkaBatch(2, 2, 7, 0, 5, "a")))
}

func TestGapsTakeBoundedMemory(t *testing.T) {
	c, r := &Converter{ID: testID}, Result{Stable: math.MaxInt64}
	for i := range int64(40) {
		r.Records = append(r.Records, data(i*maxGap, "a")...)
	}
	if err := c.Add(&r); err != nil || c.End == 0 || len(c.Data) > 10<<20 {
		t.Fatalf("%d bytes became %d: %v", len(r.Records), len(c.Data), err)
	}
}

func FuzzConvert(f *testing.F) {
	f.Add(txn(0, 0, "a"), abort(3, 0))
	f.Add(kafkaBatch(3, 7, deleteHorizon, -1, 5, "a"), kafkaBatch(5, 9, 0, 0, -1, ""))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		c := &Converter{ID: testID}
		for _, b := range [][]byte{first, second} {
			if len(b) > 21 {
				b = sealed(slices.Clone(b))
			}
			c.Add(&Result{Stable: math.MaxInt64, Records: b, Aborted: []protocol.AbortedTxn{{}}})
		}
		describe(t, c)
	})
}
