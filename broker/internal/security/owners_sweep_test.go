package security

import (
	"reflect"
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
			cmd, err := ownership.NewIndex(h.Node.Image(), nil).Next(group, "orders")
			h.Must(err)
			h.Must(h.Submit(cmd))
		}
	}
	f := func(deleted, want string) {
		t.Helper()
		h.Must(h.Submit(coord.DeleteTopic{ID: h.Node.Image().Topic(deleted).ID}))
		h.Advance(time.Second)
		got := ""
		for item := range h.Node.Image().Items(ownership.Table, "") {
			got += item.Key + " "
		}
		if got != want {
			t.Errorf("without %s: got the records %q, want %q", deleted, got, want)
		}
	}

	f(wire.DeadLetterTopic("gone"), "_dlq.gone/orders _dlq.kept/ _dlq.kept/orders ") // a failback must find the retries
	if cmd, _ := ownership.NewIndex(h.Node.Image(), nil).Next("new", "orders"); reflect.TypeOf(cmd) != reflect.TypeFor[coord.CreateTopic]() {
		t.Errorf("another group begins with %+v, want its retry topic", cmd)
	}
	f(wire.RetryTopic("gone", "orders"), "_dlq.kept/ _dlq.kept/orders ")
	f(wire.RetryTopic("kept", "orders"), "_dlq.kept/ _dlq.kept/orders ") // letters outlive it
	f(wire.DeadLetterTopic("kept"), "")
}
