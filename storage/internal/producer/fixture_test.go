package producer

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var (
	orders3    = wire.PartitionID{Topic: 4242, Partition: 3}
	testLimits = Limits{Retention: time.Hour, Max: 100}
)

func at(ms int64) mem.Now { return mem.Now{Wall: ms} }

// testBatch returns a batch of n records whose content depends on mark.
func testBatch(t *testing.T, id wire.ProducerID, epoch int16, seq int32, n, mark int) wire.Batch {
	return build(t, wire.BuilderOptions{Producer: id, ProducerEpoch: epoch, BaseSequence: seq}, n, mark)
}

func build(t *testing.T, o wire.BuilderOptions, n, mark int) wire.Batch {
	t.Helper()
	o.Topic, o.Partition, o.MaxBytes = orders3.Topic, orders3.Partition, wire.MaxBatchBytes
	b := wire.NewBuilder(o)
	for i := range n {
		if ok, err := b.Add(0, nil, fmt.Append(nil, mark, i), nil); !ok || err != nil {
			t.Fatal(ok, err)
		}
	}
	buf, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	defer buf.Release()
	return bytes.Clone(buf.B)
}

// replay gives bs consecutive offsets from 0 and returns the state after them.
func replay(bs []wire.Batch) *State {
	p := New(testLimits)
	for i, b := range bs {
		b.Stamp(wire.Offset(i), 0, 1, false)
		p.Replay(b)
	}
	return p
}
