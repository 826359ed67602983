package meta

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/coord"
)

const collectEvery = 5 * time.Second // while items of deleted topics exist

// topicTables have keys that begin with a topic's id, except for LinksTable.
var topicTables = []string{HoldsTable, GapsTable, coord.DoubtTable, splitsTable, coord.RewindTable, coord.CutTable, coord.LostTailTable, coord.OverridesTable, LinksTable}

type itemKey struct{ table, key string }

// A Collector deletes the items of deleted topics, whether or not a mirror is left. Every broker
// follows them, and the controller acts. It belongs to the serial queue.
type Collector struct {
	s       *host.Host
	task    *work.Task
	seen    *coord.Image
	orphans map[itemKey]bool
}

// NewCollector returns one that starts with the first Follow.
func NewCollector(h *host.Host) *Collector {
	c := &Collector{s: h, orphans: map[itemKey]bool{}}
	c.task = h.Serial.NewTask(c.run)
	return c
}

// Follow takes each new image.
func (c *Collector) Follow(image *coord.Image) {
	idle := len(c.orphans) == 0
	note := func(k itemKey) {
		if k.orphaned(image) {
			c.orphans[k] = true
		}
	}
	for _, table := range topicTables {
		for key := range image.ChangedKeys(c.seen, table) {
			note(itemKey{table, key})
		}
	}
	for before, after := range image.TopicChanges(c.seen) {
		if before == nil || after != nil && after.Name == before.Name {
			continue
		}
		note(itemKey{LinksTable, before.Name})
		for _, table := range topicTables {
			for item := range image.Items(table, TopicPrefix(before.ID)) {
				note(itemKey{table, item.Key})
			}
		}
	}
	c.seen = image
	if idle && len(c.orphans) > 0 {
		c.task.WakeAt(c.s.Now().Mono + collectEvery)
	}
}

// orphaned reports whether the item exists and its topic does not.
func (k itemKey) orphaned(image *coord.Image) bool {
	_, exists := image.Get(k.table, k.key)
	if k.table == LinksTable {
		return exists && image.AnyTopic(k.key) == nil
	}
	id, _ := SplitKey(k.key)
	return exists && image.TopicByID(id) == nil
}

func (c *Collector) run() {
	maps.DeleteFunc(c.orphans, func(k itemKey, _ bool) bool { return !k.orphaned(c.seen) })
	if len(c.orphans) == 0 || c.s.Closed.Load() {
		return
	}
	c.task.WakeAt(c.s.Now().Mono + collectEvery)
	if c.s.Controller() != c.s.Node {
		return
	}
	if ops := c.deletions(); len(ops) > 0 {
		c.s.Submit(coord.Put{Ops: ops}, func(coord.Result, error) {}) // the next run repeats it if need be
	}
}

// deletions spares the topics whose directories may still exist.
func (c *Collector) deletions() (ops []coord.Op) {
	names := map[string]bool{}
	for _, t := range c.seen.DeletedTopics() {
		names[t.Name] = true
	}
	for k := range c.orphans {
		id, _ := SplitKey(k.key)
		if k.table == LinksTable && names[k.key] || k.table != LinksTable && c.seen.Deleted(id) {
			continue
		}
		item, _ := c.seen.Get(k.table, k.key)
		ops = append(ops, coord.Op{Table: k.table, Key: k.key, Delete: true, Expect: item.Version})
	}
	slices.SortFunc(ops, compareOps)
	return ops[:min(len(ops), host.MaxDeletes)]
}

func compareOps(a, b coord.Op) int {
	return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Key, b.Key))
}
