package export

import (
	"fmt"
	"math"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/wire"
)

func TestSlowestMirrorHoldsTombstones(t *testing.T) {
	h := nodetest.New(t)
	s, id := New(host.New(host.Config{Node: h.Node.ID(), Work: h.Work, Now: h.Now, Image: h.Node.Image, Barrier: h.Node.Barrier, Submit: h.Node.Submit})), h.Create("t").ID()
	hold := func(mirror string, offsets ...wire.Offset) error {
		return h.Wait(func(done func(error)) {
			s.ServeHold(&wire.MirrorHoldRequest{Mirror: mirror, Topic: id.Topic, Offsets: offsets}, done)
		})
	}
	f := func(partition int32, want wire.Offset) {
		t.Helper()
		if got := s.Held(wire.PartitionID{Topic: id.Topic, Partition: partition}); got != want {
			t.Fatalf("partition %d is held from %d, want %d", partition, got, want)
		}
	}
	f(0, math.MaxInt64)
	h.Must(hold("a@x", 9))
	h.Must(hold("b@x", 4))
	f(0, 4)
	f(1, 0) // the mirrors do not know it yet
	h.Must(hold("b@x"))
	f(0, 9)

	h.Want(wire.CodeInvalidName, hold("no cluster", 1))
	for n := 1; n < MaxHolds; n++ {
		h.Must(hold(fmt.Sprint("m@", n), 20))
	}
	h.Want(wire.CodeInvalidRequest, hold("more@x", 1))
	h.Must(hold("a@x", 12))
	f(0, 12)
}
