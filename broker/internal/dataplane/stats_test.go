package dataplane

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestDeliveryTimesAreBounded(t *testing.T) {
	d := perTopic[int]{max: maxTimedTopics}
	hasOwn := func(id wire.TopicID) bool { return d.of(&coord.Topic{ID: id}) != &d.others.value }
	for id := range wire.TopicID(maxTimedTopics + 5) {
		if got := hasOwn(id); got != (id < maxTimedTopics) {
			t.Fatalf("topic %d has its own histogram: %v", id, got)
		}
	}
	d.drop(0)
	d.drop(0)
	if !hasOwn(1) || !hasOwn(200) || hasOwn(201) {
		t.Fatal("a deleted topic must free exactly one histogram")
	}
}

func TestCountingTrafficDoesNotAllocate(t *testing.T) {
	p, topic := perTopic[traffic]{max: 1}, &coord.Topic{ID: 1 << 40}
	if n := testing.AllocsPerRun(10, func() { p.of(topic).in.add(1, 1) }); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}
