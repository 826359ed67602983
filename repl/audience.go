package repl

import (
	"sync"

	"github.com/teralog/teralog/wire"
)

// An Audience estimates how many readers follow the end of a log. To count the parked ones
// will not do: where records come faster than all can be served, each finds new ones when he
// is back, and nobody parks. So it counts the answers of a round, which ends when somebody
// is back who was served in it. Any goroutine may use it; the zero value has nobody.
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
