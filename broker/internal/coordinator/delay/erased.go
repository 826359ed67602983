package delay

import "github.com/teralog/teralog/wire"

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
