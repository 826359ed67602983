package dataplane

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestDeliveryTimesAreBounded(t *testing.T) {
	var d deliveryTimes
	hasOwn := func(id wire.TopicID) bool { return d.of(&coord.Topic{ID: id}) != &d.others }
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
