package broker

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// TestValidation pipelines good and bad batches, plain and compressed. The good
// ones get consecutive offsets in the order sent.
func TestValidation(t *testing.T) {
	r := newRig(t)
	defer r.stop()
	strict, lax := r.create("strict", 1), r.create("lax", 1, wire.Setting{Key: "validate", Value: "header"})
	value := strings.Repeat("v", 200)
	faults := []func(wire.Batch){
		nil,
		func(b wire.Batch) { b[wire.HeaderSize+3], b[wire.HeaderSize+5] = 0, 3 }, // key length -2, or a broken zstd frame
		func(b wire.Batch) { // understates maxTime
			b[bytes.Index(b[:wire.HeaderSize], binary.LittleEndian.AppendUint64(nil, 1001))]--
		},
		nil,
	}
	for _, topic := range []wire.TopicID{strict, lax} {
		var sent []*pending
		for _, codec := range []wire.Codec{wire.Zstd, wire.None, wire.Zstd} {
			for _, fault := range faults {
				b := batchOf(t, wire.BuilderOptions{Topic: topic, Codec: codec}, value, value)
				if fault != nil {
					fault(b)
					resum(b)
				}
				sent = append(sent, r.begin(&wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{b}}, new(wire.ProduceResponse)))
			}
		}
		r.settle()
		next := wire.Offset(0)
		for i, p := range sent {
			code, base := wire.CodeInvalidBatch, wire.Offset(-1)
			if topic == lax || faults[i%len(faults)] == nil {
				code, base, next = wire.CodeOK, next, next+2
			}
			if got := p.resp.(*wire.ProduceResponse).Results[0]; got.Code != code || got.Base != base {
				t.Fatalf("batch %d: %+v, want %v at %d", i, got, code, base)
			}
		}
	}
	if used := r.b.data.Memory.Used(); used != 0 {
		t.Fatalf("%d bytes are still charged", used)
	}
}
