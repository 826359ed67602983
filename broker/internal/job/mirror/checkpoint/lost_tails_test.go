package checkpoint

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestBaseAfterARewind(t *testing.T) {
	f := func(from, shared wire.Offset, want string) {
		t.Helper()
		h := nodetest.New(t)
		image, err := h.Node.Image().Preview(coord.CreateTopic{Name: "orders", Partitions: 1, Replication: 1}, h.Now())
		h.Must(err)
		local := image.Topic("orders")
		tail := meta.LostTail{Ranges: []meta.LostRange{{From: from, To: 12, Shared: shared}}}
		image, err = image.Preview(coord.Put{Ops: []coord.Op{tail.Op(local.ID)}}, h.Now())
		h.Must(err)
		base, head := &standby.Cut{Time: 1}, &cut.TopicPart{Header: cut.Header{Topic: 1}}
		base.Put(1, &standby.Topic{State: cut.State{TopicPart: head, Ends: []cut.End{{End: 9}}}, Local: local.ID})
		for range 2 {
			base = withoutLostTails(base, standby.Topics{}, image)
			topic := base.For(1, local.ID)
			if got := fmt.Sprint(topic.End(0).End, topic.Refilled(0).End); got != want {
				t.Errorf("rewound to %d of %d shared records: got the ends %s, want %s", from, shared, got, want)
			}
		}
	}
	f(5, 5, "5 5")
	f(0, 5, "0 5")
	f(0, 11, "0 9")
}
