package coord

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// confirmTimeout is how long a command waits for fresh heartbeats. It is then decided without the missing ones.
const confirmTimeout = 1500 * time.Millisecond

// errUnconfirmed asks the loop to hold a command. Its sender gets it only if too many are held.
var errUnconfirmed error = &wire.Error{Code: wire.CodeBusy, RetryAfter: confirmTimeout,
	Message: "too many changes of min.insync.racks wait for heartbeats"}

// A confirmer holds commands until the brokers have shown that they ran after the command arrived.
// A rack that has just failed looks healthy, and a lower min.insync.racks could leave it with the
// only electable replicas.
type confirmer struct {
	held []heldTask // belongs to the loop

	mu    sync.Mutex
	beats map[wire.NodeID]uint64
}

type heldTask struct {
	task
	beats map[wire.NodeID]uint64 // when it arrived
	until time.Duration
}

// ReportHeartbeat notes that the registered process of a broker has answered a heartbeat. Call it
// before asking that broker for the next one. Lowering min.insync.racks depends on these reports.
func (c *Coord) ReportHeartbeat(node wire.NodeID) {
	f := &c.remote.confirmer
	f.mu.Lock()
	defer f.mu.Unlock()
	f.beats[node]++
}

func (f *confirmer) hold(t task, now time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held = append(f.held, heldTask{t, maps.Clone(f.beats), now + confirmTimeout})
}

// release returns to q the commands that need not wait any longer.
func (f *confirmer) release(q *queue, image *Image, now time.Duration) {
	f.held = slices.DeleteFunc(f.held, func(h heldTask) bool {
		h.unheard = f.unheard(image, h.beats)
		h.waited = len(h.unheard) == 0 || now >= h.until
		if h.waited {
			q.tasks = append(q.tasks, h.task)
		}
		return h.waited
	})
}

// unheard returns the unfenced brokers that may have been dead when the heartbeats stood at before.
func (f *confirmer) unheard(image *Image, before map[wire.NodeID]uint64) (nodes []wire.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for b := range cow.Values(image.brokers) {
		if !b.Fenced && f.beats[b.Node] < before[b.Node]+2 { // the first may have been on its way
			nodes = append(nodes, b.Node)
		}
	}
	return nodes
}
