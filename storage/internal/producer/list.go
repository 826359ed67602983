package producer

import (
	"math"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Status is storage.ProducerStatus.
type Status struct {
	ID               wire.ProducerID
	Epoch            int16
	LastSequence     int32
	LastAppend       int64
	CoordinatorEpoch wire.Epoch
	TxnStart         wire.Offset
}

// List describes the producers that are live at now, by their last append.
func (p *State) List(now mem.Now) (all []Status) {
	for x := p.oldest; x != nil; x = x.newer {
		if p.expired(x, now) && !x.pinned() {
			continue
		}
		s := Status{x.id, x.epoch, -1, x.lastAppend, wire.NoEpoch, -1}
		if x.kept > 0 {
			s.LastSequence = (x.next() - 1) & math.MaxInt32
		}
		if x.txn.number > 0 {
			s.CoordinatorEpoch = x.txn.coordinator
		}
		if x.txn.open {
			s.TxnStart = x.txn.first
		}
		all = append(all, s)
	}
	return all
}
