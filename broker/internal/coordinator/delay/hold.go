package delay

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// Hold keeps a shard from beginning releases for at most d, and calls done once
// those under way are in its log. Whether or not they reach their targets, a
// coordinator that loads this log then delivers each record once.
func (c *Coordinator) Hold(n int32, token wire.UUID, d time.Duration, done func(error)) {
	c.shards.DoAt(n, func(m *machine) {
		m.hold.Begin(m.shard, token, d, m.armAll)
		m.shard.Commit(done)
	}, done)
}

func (m *machine) armAll() {
	for _, t := range m.targets {
		m.arm(t)
	}
}

// Release ends a hold, and fails unless it has lasted until now.
func (c *Coordinator) Release(n int32, token wire.UUID, done func(error)) {
	c.shards.DoAt(n, func(m *machine) { done(m.hold.Release(token)) }, done)
}
