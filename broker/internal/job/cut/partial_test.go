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

var shop = scope{Topics: ids{orders, logs}, Routes: []delay.Route{{Source: wire.PartitionID{Topic: laterLogs}, Target: logs}}, Partial: true}

func TestOfflineTopicIsLeftOut(t *testing.T) {
	f := func(name string, offline, want ids) {
		t.Helper()
		if got := shop.without(offline).logs()[3:]; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the cut reads %v, want %v", name, got, want)
		}
	}
	f("a topic", ids{orders}, ids{logs, laterLogs})
	f("a target", ids{logs}, ids{orders})
	f("a delay topic", ids{laterLogs}, ids{orders})
	f("all, so that the cut fails", ids{orders, logs}, ids{orders, logs, laterLogs})
}

func TestTiesNameOnlyTheCallersTopics(t *testing.T) {
	f := func(name string, tied ids, want ...ids) {
		t.Helper()
		var resp Response
		var got []ids
		(&findings{Ties: []txn.Tie{{Topics: tied}}}).describe(&resp, shop, nil)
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
	p := &partition{leadership: leadership{id: wire.PartitionID{Topic: laterLogs}}}
	if err := new(share).leaveOut(p, errNotReady); err != errNotReady {
		t.Errorf("for an older standby: got %v, want %v", err, errNotReady)
	}
	h := share{scope: shop}
	if err := h.leaveOut(p, h.noteStart(p)); err != nil {
		t.Fatal(err)
	}
	for _, have := range [][]Hash{nil, {{1}}} {
		var found findings
		var resp Response
		sent, _ := h.respond(have)
		_, err := Decode(sent.Body, sent.Data, &found)
		found.describe(&resp, shop, func(wire.TopicID) string { return "name" })
		if want := (map[wire.TopicID]string{logs: "name"}); err != nil || !reflect.DeepEqual(resp.Unavailable, want) {
			t.Errorf("got %v, %v; want %v", resp.Unavailable, err, want)
		}
	}
}
