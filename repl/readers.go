package repl

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// readersLinger is how long a follower expects more reads after the last one.
const readersLinger = 10 * time.Second

// Follower returns a replica that follows in the given leader epoch and can be read
// up to its high watermark, or nil. The caller checks that it is in sync.
//
// A leader normally sends a new high watermark with the next records. For ten seconds
// after each call it sends it at once, which can take a round trip per write.
func (s *Set) Follower(id wire.PartitionID, epoch wire.Epoch) *Partition {
	p := s.get(id)
	if p == nil || s.stale.Load() {
		return nil
	}
	if v := p.View(); v.Err != nil || v.Leading || v.Epoch != epoch || v.incomplete {
		return nil
	}
	if now := s.rt.Mono(); p.follower.readUntil.Swap(int64(now+readersLinger)) <= int64(now) {
		p.loop.Wake() // tells the leader
	}
	return p
}
