package security

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestOwnershipEndsWithItsTopic(t *testing.T) {
	h := nodetest.New(t)
	recorder := NewOriginRecorder(new(Service), h.Node, h.Work)
	h.Attach(func(*coord.Image) { recorder.Refresh() }, nil)
	h.Create("orders")
	for _, group := range []string{"gone", "kept"} {
		for range 3 { // two topics, and their owner
			cmd, err := ownership.Next(h.Node.Image(), group, "orders")
			h.Must(err)
			h.Must(h.Submit(cmd))
		}
	}
	h.Must(h.Submit(coord.DeleteTopic{ID: h.Node.Image().Topic(wire.DeadLetterTopic("gone")).ID}))
	h.Advance(time.Second)
	got := ""
	for item := range h.Node.Image().Items(ownership.Table, "") {
		got += item.Key + " "
	}
	if want := "_dlq.kept/ _dlq.kept/orders "; got != want {
		t.Errorf("got the records %q, want %q", got, want)
	}
}
