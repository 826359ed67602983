package repl

import (
	"math"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Readers is told that a replica's segments with the offsets [from, to) stay only if consumers need them,
// or with an empty range that it has no such segments; see Settings.ReadersFrom. It returns the offset from
// which they may be needed, and calls Set.Notify when that rises. It runs in the turns of leaders and
// followers, and must not block. A follower ignores the result.
type Readers func(p *Partition, from, to wire.Offset) (unread wire.Offset)

// SetReaders installs r. Until then, every segment counts as unread.
func (s *Set) SetReaders(r Readers) {
	s.readers.Store(&r)
	s.ageAll()
}

// Unread returns the offset from which the last check of retention has kept segments for the set's Readers.
// A change makes the replica due in every Watch.
func (p *Partition) Unread() wire.Offset { return wire.Offset(p.ager.unread.Load()) }

// readersBound returns the offset from which segments must stay for the set's Readers.
func (p *Partition) readersBound(now mem.Now) wire.Offset {
	var from, to, unread wire.Offset
	if s, v := p.log.settings, p.log.storage.View(); s.ReadersUntil > 0 {
		to = v.Expired(now, v.End(), s.Log.RetentionBytes, s.ReadersFrom)
		if from = to; to > v.Start() {
			from = v.Expired(now, v.End(), s.Log.RetentionBytes, s.ReadersUntil)
		}
	}
	if readers := p.set.readers.Load(); readers != nil {
		unread = (*readers)(p, from, to)
	}
	bound := max(from, unread)
	if bound >= to {
		bound = math.MaxInt64
	}
	if p.ager.unread.Swap(int64(bound)) != int64(bound) {
		p.set.Notify(p)
	}
	return bound
}
