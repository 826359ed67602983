package health

import (
	"sync"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// transferPatience is how long a planned transfer may pause writes before it counts as stuck.
const transferPatience = 5 * time.Second

// Transfers is the probe of the leaderships that a broker is handing over. The zero
// value is ready, and it is safe for concurrent use.
type Transfers struct {
	mu    sync.Mutex
	since map[leadership]time.Duration
}

type leadership struct {
	partition string
	epoch     wire.Epoch
}

// Observe notes which leaders are handing over at the monotonic time now. Call it
// about once a second.
func (s *Transfers) Observe(image *coord.Image, all []*repl.Partition, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[leadership]time.Duration{}
	for _, p := range all {
		state := image.Partition(p.ID())
		if state == nil || !state.HandingOver() || !p.View().Leading {
			continue
		}
		l := leadership{nameOf(p), state.LeaderEpoch}
		next[l] = now
		if since, ok := s.since[l]; ok {
			next[l] = since
		}
	}
	s.since = next
}

// Check reports the transfers that have paused writes for too long.
func (s *Transfers) Check(r *Report) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for l, since := range s.since {
		if r.Now.Mono-since >= transferPatience {
			cause := l.partition + " refuses writes: a transfer of its leadership waits for a follower or a controller"
			r.Problem("transfer_stuck", cause, "teralog partition describe "+Quote(l.partition))
		}
	}
}
