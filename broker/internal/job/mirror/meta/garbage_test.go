package meta

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestItemsEndWithTheirTopicWithoutAMirror(t *testing.T) {
	h := nodetest.New(t)
	ids := map[string]wire.TopicID{"earlier": 5000}
	for name, settings := range map[string][]string{"kept": nil, "deleted": nil, "trashed": {"trash.period=1h"}} {
		ids[name] = h.Create(name, settings...).ID().Topic
	}
	keyOf := func(table, name string) string {
		if table == LinksTable {
			return name
		}
		return TopicPrefix(ids[name]) + "0"
	}
	for _, table := range topicTables {
		for name := range ids {
			h.Must(h.Submit(coord.Put{Ops: []coord.Op{{Table: table, Key: keyOf(table, name)}}}))
		}
	}
	s := host.New(host.Config{Node: h.Node.ID(), Work: h.Work, Now: h.Now, Image: h.Node.Image, Controller: h.Node.ID, Submit: h.Node.Submit})
	c := NewCollector(s)
	refresh := func() { s.Post(func() { c.Follow(s.Image()) }) }
	h.Attach(func(*coord.Image) { refresh() }, nil)
	refresh()
	h.Advance(3 * collectEvery)
	h.Must(h.Submit(coord.DeleteTopic{ID: ids["deleted"]}))
	h.Must(h.Submit(coord.DeleteTopic{ID: ids["trashed"]}))
	h.Advance(3 * collectEvery)
	for _, table := range topicTables {
		for name := range ids {
			if _, got := h.Node.Image().Get(table, keyOf(table, name)); got != (name == "kept" || name == "trashed") {
				t.Errorf("%s has an item of the %s topic: %t", table, name, got)
			}
		}
	}
	if len(c.orphans) != 0 {
		t.Errorf("the collector remembers %v", c.orphans)
	}
}
