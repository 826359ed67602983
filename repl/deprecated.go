package repl

import (
	"sync"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ConfirmLost calls lost with the leading part of damage that no other replica has, if
// they all say so.
//
// Deprecated: Use AskReplicas, which also returns the records that it finds.
func (p *Partition) ConfirmLost(damage storage.CorruptRange, replicas []wire.NodeID, lost func(storage.CorruptRange)) {
	p.AskReplicas(damage, replicas, false, func(found []byte, missing storage.CorruptRange) {
		if len(found) == 0 {
			lost(missing)
		}
	})
}

// Audience returns an estimator that the partition itself does not use.
//
// Deprecated: Readers are no longer paced by their number.
func (p *Partition) Audience() *Audience { return &p.audience }

// An Audience estimates how many readers follow the end of a log, by counting the
// responses until a reader returns for more. It is safe for concurrent use.
//
// Deprecated: Readers are no longer paced by their number.
type Audience struct {
	mu        sync.Mutex
	end       wire.Offset // of the log, when this round began
	now, last int         // answers of this round and of the one before
}

// Served notes an answer with the records from from on, up to the end of the log, to.
func (a *Audience) Served(from, to wire.Offset) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if from >= a.end {
		a.end, a.now, a.last = to, 0, a.now
	}
	a.now++
}

// Size returns about how many readers there are. Those who left count for two more rounds.
func (a *Audience) Size() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return max(a.now, a.last)
}
