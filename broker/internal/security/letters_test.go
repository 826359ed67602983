package security

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
)

func TestLetterReaderFollowsChanges(t *testing.T) {
	h := nodetest.New(t)
	r := &NewOriginRecorder(new(Service), h.Node, h.Work).letters
	f := func(when string, scans, unread int) {
		t.Helper()
		r.follow(h.Node.Image())
		if len(r.scans) != scans || cow.Len(r.unread) != unread {
			t.Fatalf("%s: got %d scans with %d unread, want %d with %d", when, len(r.scans), cow.Len(r.unread), scans, unread)
		}
	}
	h.Create("orders")
	id := h.Create("_dlq.g").ID().Topic
	f("created", 1, 1)

	h.Must(h.Submit(ownership.FirstPut(ownership.RecordComplete(h.Node.Image(), h.Node.Image().TopicByID(id)))))
	f("recorded by another leader", 1, 1)
	r.scans[id].recorded = true
	cow.Set(&r.unread, id, false)
	h.Must(h.Submit(coord.AlterTopic{ID: id, Set: nodetest.Settings("retention.age=1h")}))
	f("read and altered", 1, 0)

	h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: ownership.OriginTable, Key: "_dlq.g/", Delete: true}}}))
	f("no longer recorded", 1, 1)
	h.Must(h.Submit(coord.DeleteTopic{ID: id}))
	f("deleted", 0, 0)
}
