package delay

import (
	"cmp"

	"github.com/teralog/teralog/wire"
)

// erasedTest returns Config.Erased for entries, or nil.
func (m *machine) erasedTest(topic wire.TopicID) func(entry) bool {
	if m.c.config.Erased == nil {
		return nil
	}
	erased := m.c.config.Erased(topic)
	if erased == nil {
		return nil
	}
	var r wire.Record
	return func(e entry) bool {
		e.decode(&r)
		return erased(&r)
	}
}

// dropLater cancels a record in an append of its own, since the caller may be logging an intent.
func (m *machine) dropLater(id wire.DelayID) {
	m.shard.Post(func() {
		if c := (cancellation{m: m}); m.frozen(id.Target) == nil && c.dropID(id) == nil { // or else the next tick meets it again
			c.write()
		}
	})
}

// Drop cancels erased records of one target, although it is frozen. It passes over those that are not pending or are damaged.
func (c *Coordinator) Drop(target wire.PartitionID, ids []wire.DelayID, done func(error)) {
	c.shards.DoAt(c.Shard(target), func(m *machine) {
		x := cancellation{m: m}
		var why error
		for _, id := range ids {
			if err := x.dropID(id); err != nil && err != errUnknown && wire.CodeOf(err) != wire.CodeCorrupt {
				why = err
			}
		}
		x.write()
		m.shard.Commit(func(err error) { done(cmp.Or(err, why)) })
	}, done)
}
