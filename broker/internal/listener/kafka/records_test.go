package kafka

import (
	"bytes"
	"slices"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestStreamedSetLeavesOutTheSameGaps(t *testing.T) {
	id := wire.PartitionID{Topic: wire.FirstUserTopic}
	fork := wire.Fork{}.Batch(id, 1)
	stored := slices.Concat(fork, wire.Marker{Producer: 1}.Batch(id, 1), wire.Marker{Producer: 2}.Batch(id, 1), wire.EmptyBatch(id, 0, 1, 0, 0), fork)
	for _, basic := range []bool{false, true} {
		load := func(memory int64) *recordSet {
			s := &recordSet{file: wire.FileRange{R: bytes.NewReader(stored), Len: int64(len(stored))}, basic: basic}
			s.aborted = []wire.AbortedTxn{{Producer: 1}}
			if err := s.load(mem.NewBudget(memory), mem.NewPool("test"), false); err != nil {
				t.Fatal(err)
			}
			return s
		}
		var got bytes.Buffer
		err := load(0).sendStreamed(&got)
		if want := load(1 << 20).converted; err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("basic=%t: got %x, %v; want %x", basic, got.Bytes(), err, want)
		}
	}
}

func TestGapIsNotSkippedUnderAnotherLeader(t *testing.T) {
	r := &read{Topic: wire.FirstUserTopic, Epoch: 8}
	c := &fetchHandler{basicReader: true, gaps: gaps{r.id(): {from: 1, to: 2, epoch: 7}}}
	c.passGaps(r, wire.FetchPartition{Offset: 1}, nil)
	if next := c.gaps.skip(r.id(), 1); r.err != wire.CodeNotLeader || next != 1 {
		t.Errorf("got %v and a retry at offset %d, want NOT_LEADER and 1", r.err, next)
	}
}

func TestConversionInPlace(t *testing.T) {
	id := wire.PartitionID{Topic: wire.FirstUserTopic}
	marker := wire.Marker{Producer: 1, Commit: true}.Batch(id, 1)
	stored := slices.Concat(marker, wire.EmptyBatch(id, 0, 1, 0, 0), marker)
	want := bytes.Repeat(append(marker.AppendKafkaHeader(nil), marker[wire.HeaderSize:]...), 2)
	var s recordSet
	if err := s.adopt(slices.Clone(stored)); err != nil || !bytes.Equal(s.converted, want) {
		t.Errorf("got %x, %v; want %x", s.converted, err, want)
	}
	damaged := slices.Clone(stored)
	damaged[len(marker)+20]++
	for name, bad := range map[string][]byte{
		"damaged header": damaged, "partial header": stored[:len(marker)+1], "partial batch": stored[:len(stored)-1],
	} {
		if err := new(recordSet).adopt(slices.Clone(bad)); err != wire.CodeCorrupt {
			t.Errorf("%s: got %v, want CORRUPT", name, err)
		}
	}
}
