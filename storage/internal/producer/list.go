package producer

import (
	"math"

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

// List describes the producers that are live at wall, in ms, by their last append.
func (p *State) List(wall int64) (all []Status) {
	for x := p.oldest; x != nil; x = x.newer {
		if p.expired(x, wall) && !x.pinned() {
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
