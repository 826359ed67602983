package cut

import (
	"reflect"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const orders, logs, laterLogs, secret wire.TopicID = 2001, 2002, 2003, 2004

type ids = []wire.TopicID

var shop = &selection{wanted: SetOf(orders, logs), routes: []delay.Route{{Source: wire.PartitionID{Topic: laterLogs}, Target: logs}}}

func TestTiesNameOnlyTheCallersTopics(t *testing.T) {
	f := func(name string, tied ids, want ...ids) {
		t.Helper()
		var resp Response
		var got []ids
		(&findings{Ties: []txn.Tie{{Topics: tied}}}).describe(&resp, shop)
		for _, tie := range resp.Ties {
			got = append(got, tie.Topics)
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	f("with a hidden topic", ids{orders, secret})
	f("also with a hidden topic", ids{orders, logs, secret}, ids{orders, logs})
	f("a hidden topic and offsets", ids{coord.GroupsTopic, secret})
	f("offsets", ids{coord.GroupsTopic, orders}, ids{coord.GroupsTopic, orders})
	f("its own delay topic", ids{logs, laterLogs})
	f("another's delay topic", ids{orders, laterLogs}, ids{orders, logs})
	f("unknown", ids{txn.AnyTopic}, ids{txn.AnyTopic})
}

func TestLeaderThatIsNotReadyFailsOnlyItsTopic(t *testing.T) {
	c := newCatalog(t)
	target := c.create("logs", 1, 1)
	later := c.create("later", 1, 1, wire.Setting{Key: "delay.target", Value: "logs"})
	p := &partition{leadership: leadership{id: wire.PartitionID{Topic: later}}}
	var h share
	h.leaveOutOn(p, h.noteStart(p))
	var found findings
	var resp Response
	sent, _ := h.respond()
	_, err := Decode(sent.Body, sent.Data, &found)
	found.describe(&resp, selector{asked: SetOf(target)}.next(new(selection), c.image))
	if want := (map[wire.TopicID]string{target: "logs"}); err != nil || !reflect.DeepEqual(resp.Unavailable, want) {
		t.Errorf("got %v, %v; want %v", resp.Unavailable, err, want)
	}
}
