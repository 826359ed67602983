package sweeper

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// The tests with running brokers are those of package client, and the simulator's.

func TestCopyBelongsToTheErasureOfItsOriginal(t *testing.T) {
	h := nodetest.New(t)
	for id, topic := range map[string]string{"a": "orders", "b": "_dlq.g"} {
		parts := erased.NewParts(erased.Part{Erasure: id, Topic: topic}, wire.ErasedRecords{{Offset: 3, AppendTime: wire.NotStored, Time: 30}})
		h.Must(h.Submit(coord.Put{Ops: erased.AddOps(h.Node.Image(), parts)}))
	}
	topics := []string{"orders"}
	w := newSweep(Sweeper{}, &erasure.Service{Config: erasure.Config{Node: h.Node}}, []erased.Header{{ID: "a", Topics: topics}, {ID: "b", Topics: topics}})
	owner := func(topic string, partition int32, offset wire.Offset, time, arrived int64) *sweptErasure {
		return w.owner(&handlertopic.Envelope{Topic: topic, Partition: partition, Record: wire.Record{Offset: offset, Time: time}}, arrived)
	}
	if e := owner("orders", 0, 3, 30, 1); e == nil || e.ID != "a" {
		t.Errorf("the copy belongs to %v", e)
	}
	for i, e := range []*sweptErasure{owner("orders", 1, 3, 30, 1), owner("orders", 0, 4, 30, 1), owner("orders", 0, 3, 31, 1), owner("_dlq.g", 0, 3, 30, 1)} {
		if e != nil {
			t.Errorf("the copy %d of another record belongs to %v", i, e)
		}
	}
}
