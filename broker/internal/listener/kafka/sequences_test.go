package kafka

import (
	"encoding/binary"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestRefusedSequencesShareABudget(t *testing.T) {
	budget := mem.NewBudget(2 * sequenceBlock)
	lenient := func(f *firstSequences, producer, first int) bool {
		batch := make([]byte, wire.KafkaHeaderSize)
		binary.BigEndian.PutUint64(batch[43:], uint64(producer))
		binary.BigEndian.PutUint32(batch[53:], uint32(first))
		_, ok := f.begin("t", 0, batch)
		return ok
	}
	a, b := &firstSequences{budget: budget}, &firstSequences{budget: budget}
	for producer := range 2 * sequenceBlock {
		if !lenient(a, producer, 0) || !lenient(b, producer, 0) {
			t.Fatalf("producer %d does not fit", producer)
		}
	}
	if lenient(b, 1000, 0) || lenient(b, 0, 10) {
		t.Error("beyond the budget, a batch may overtake a refused one")
	}
	var clock mem.Now
	now := func() mem.Now { return clock }
	for range strictForRequests - 1 {
		b.beginRequest(now)
		clock.Mono += strictFor
	}
	if lenient(b, 1, 10) {
		t.Error("a request that has waited in the socket may overtake a refused one")
	}
	b.beginRequest(now)
	if !lenient(b, 2000, 50) {
		t.Error("the connection stays strict")
	}
	if lenient(b, 1, 20) {
		t.Error("a batch may overtake one that was refused while the connection was strict")
	}
	if a.close(); budget.Used() != 0 {
		t.Errorf("%d places are still held", budget.Used())
	}
}
