package host

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestErasureWaitsForEarlierAppends(t *testing.T) {
	h := nodetest.New(t)
	x, id := newErasedIndex(h.Node.Image), wire.PartitionID{Topic: wire.FirstUserTopic}
	want := func(records int, appending bool) {
		t.Helper()
		if got, busy := len(x.Within(id, 0, 10)), x.Appending(h.Node.Image(), id); got != records || busy != appending {
			t.Fatalf("%d records, appending: %t; want %d, %t", got, busy, records, appending)
		}
	}

	end := x.BeginAppend(id)
	want(0, false)
	part := erased.NewParts(erased.Part{Erasure: "e", Partition: id}, wire.ErasedRecords{{Offset: 3}, {Offset: 10}})
	h.Must(h.Submit(coord.Put{Ops: erased.AddOps(h.Node.Image(), part)}))
	want(1, true)
	end()
	x.BeginAppend(id) // this one knows the record
	want(1, false)

	h.Must(h.Submit(coord.Put{Ops: erased.FinishOps(h.Node.Image(), part[0], nil)}))
	want(1, true)
	h.Must(h.Submit(coord.Put{Ops: erased.ForgetOps(h.Node.Image(), "e")}))
	want(0, true)
}
