package erasure

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// The tests with running brokers are those of package client.

func TestIndexFollowsAPartUntilItIsForgotten(t *testing.T) {
	h, id := nodetest.New(t), wire.PartitionID{Topic: 99}
	parts := erased.NewParts(erased.Part{Erasure: "e", Partition: id}, wire.ErasedRecords{{Offset: 3, Time: 30}, {Offset: 9, Time: 90}})
	var index partIndex
	after := func(ops []coord.Op, want string) {
		t.Helper()
		h.Must(h.Submit(coord.Put{Ops: ops}))
		index.follow(h.Node.Image())
		asked := wire.ErasedRecords{{Offset: 3, Time: 30}, {Offset: 5, Time: 30}, {Offset: 9, Time: 91}}
		if got := fmt.Sprint(index.among(id, asked), index.among(wire.PartitionID{Topic: 99, Partition: 1}, asked)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	after(erased.AddOps(h.Node.Image(), parts), "[{3 0 30 0}] []")
	after(erased.ProgressOf(h.Node.Image(), parts[0]).ConfirmOps(erased.Broker(h.Node.ID()), erased.Confirmation{Stage: erased.Checked}), "[{3 0 30 0}] []")
	finish, _ := finishOps(h.Node.Image()) // since the topic is gone
	after(finish, "[{3 0 30 0}] []")
	after(erased.ForgetOps(h.Node.Image(), "e"), "[] []")
	parts[0].Older = true // their retries go on
	after(erased.AddOps(h.Node.Image(), parts), "[] []")
}
