package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// tickInterval is the precision of the worker's deadlines.
const tickInterval = 50 * time.Millisecond

// A Record is a locked record with its partition.
type Record struct {
	wire.QueueRecord
	Topic    string
	ID       wire.PartitionID
	Redriven bool
}

// A Host connects a worker to its client. Its methods do not block.
type Host interface {
	// Suspect asks for a new View.
	Suspect()
	// Trouble reports why the worker is held up, or nil.
	Trouble(error)
	// Full reports whether the pending writes are at their limit.
	Full() bool
	// Failed reports a failed attempt, and returns how to acknowledge it.
	Failed(r *Record, rules wire.QueueRules, err error) (ackType uint8, reason string)
}

// A Driver does the work that takes time, and reports each result in a later Step.
// Run has one with goroutines, and the simulator has its own.
type Driver interface {
	// Send makes a request on conn, or on the member's current connection to node if conn is nil.
	// It closes the connection after a time-out.
	Send(node wire.NodeID, conn Conn, req, resp wire.Message, timeout time.Duration, done func(Conn, error))
	// Start runs the handler, whose outcomes go to Worker.Returned.
	Start(*Call)
	// Post has a later Step run f. It may be called from any goroutine.
	Post(f func())
}

// A Conn is a driver's connection. The worker only keeps it for the session's next request.
type Conn any

// A View is what a member knows of its queue. It is immutable.
type View struct {
	Rules    wire.QueueRules
	Assigned []wire.PartitionID
	Topics   map[wire.TopicID]Topic
}

// A Topic is one that the member subscribes to.
type Topic struct {
	Name    string
	Leaders []wire.NodeID // by partition
}

func (v *View) leader(id wire.PartitionID) wire.NodeID {
	if leaders := v.Topics[id.Topic].Leaders; 0 <= id.Partition && int(id.Partition) < len(leaders) {
		return leaders[id.Partition]
	}
	return wire.NoNode
}

// Config describes a worker.
type Config struct {
	Group, Member  string
	Workers        int           // calls at once
	MaxBatch       int           // records of a call
	Timeout        time.Duration // ends a call's context, and the renewal of its locks
	RequestTimeout time.Duration
}

// A Worker is the state of one member. Only Step and Close may be called from outside a Step.
type Worker struct {
	Config
	host   Host
	driver Driver
	ctx    context.Context // of the handlers
	fail   context.CancelCauseFunc

	lastWork time.Time // the last step before the stop, or with a running call
	now      time.Time
	view     View
	assigned map[wire.NodeID][]wire.PartitionID
	draining bool

	sessions    []*session // by node, so that a simulation repeats
	lastSession uint64
	lastFetch   uint64
	responses   uint64 // to fetches

	jobs           map[position]*job // whose locks it may hold
	waiting        []*job            // to start, in order of arrival
	unlocked       map[position]bool // of the jobs that still run or write, although they have lost their locks
	runningKeys    map[recordKey]int
	callKeys       map[uint64]bool // the hashes in the call that is being formed
	calls          int             // that are running
	writes         int             // that are pending
	pace           time.Duration   // moving average of the calls
	unacknowledged int             // outcomes that were given up during the stop
}

// New returns a worker that stops when ctx ends.
func New(ctx context.Context, c Config, host Host, driver Driver, now time.Time) *Worker {
	w := &Worker{Config: c, host: host, driver: driver, lastWork: now, pace: maxBuffered,
		jobs: map[position]*job{}, unlocked: map[position]bool{}, runningKeys: map[recordKey]int{}, callKeys: map[uint64]bool{}}
	w.ctx, w.fail = context.WithCancelCause(ctx)
	return w
}

// Step runs events, and then starts the calls and requests that are due. It reports whether the worker has stopped.
func (w *Worker) Step(now time.Time, events func()) (stopped bool) {
	w.now = now
	if !w.stopping() || w.calls > 0 {
		w.lastWork = now
	}
	events()
	waited := now.Sub(w.lastWork)
	if w.writes > 0 && waited > w.stopWait()/2 { // the other half is for giving their jobs back
		w.abandonWrites()
	}
	w.startJobs()
	for _, s := range w.sessions {
		w.maybeAcknowledge(s)
		w.maybeInterrupt(s)
	}
	w.startFetches()
	return w.stopping() && w.calls == 0 && w.settled(waited)
}

// Close follows the last Step. It returns why the worker has stopped, or nil after a drain.
func (w *Worker) Close() error {
	defer w.fail(nil)
	w.host.Trouble(nil)
	for _, j := range w.jobs {
		w.abandon(j)
	}
	if w.unacknowledged > 0 && wire.CodeOf(context.Cause(w.ctx)) != wire.CodeDenied {
		return fmt.Errorf("%w: %d handled records were not acknowledged, and may be delivered again", wire.CodeTimeout, w.unacknowledged)
	}
	return context.Cause(w.ctx)
}

// tickInterval is long while the worker only waits for the end of idle polls.
func (w *Worker) tickInterval() time.Duration {
	if len(w.jobs) > 0 || w.stopping() || len(w.sessions) == 0 {
		return tickInterval
	}
	for _, s := range w.sessions {
		if !s.idle() || s.rerouted {
			return tickInterval
		}
	}
	return overdueAfter
}

func (w *Worker) stopping() bool { return w.draining || w.ctx.Err() != nil }

// stopWait is how long a stopping worker waits for writes and acknowledgements.
func (w *Worker) stopWait() time.Duration { return min(w.RequestTimeout, 10*time.Second) }

// settled reports whether a stopping worker has waited long enough for the brokers.
func (w *Worker) settled(waited time.Duration) bool {
	if len(w.jobs) > 0 {
		return waited > w.stopWait()
	}
	return len(w.sessions) == 0 || waited > longPoll+overdueAfter
}

// Route follows a new view.
func (w *Worker) Route(view View) {
	w.view = view
	before := w.assigned
	w.assigned = map[wire.NodeID][]wire.PartitionID{}
	for _, id := range w.view.Assigned {
		node := w.view.leader(id)
		w.assigned[node] = append(w.assigned[node], id)
		if !w.stopping() {
			w.sessionOn(node)
		}
	}
	for _, s := range w.sessions {
		s.rerouted = s.rerouted || !slices.Equal(before[s.node], w.assigned[s.node])
	}
	for _, j := range w.jobs {
		if node := w.view.leader(j.ID); node != wire.NoNode && node != j.session.node {
			j.orphan(w.sessionOn(node))
		}
	}
}

var errNoLeader = wire.Errorf(wire.CodeOffline, "a partition of the queue has no leader")

// Tick checks the locks and the requests against their deadlines.
func (w *Worker) Tick() {
	for _, j := range w.jobs {
		w.checkLock(j)
	}
	var trouble error
	if len(w.assigned[wire.NoNode]) > 0 {
		trouble = errNoLeader
	}
	for _, s := range w.sessions {
		switch {
		case !w.needs(s), s.held+len(s.orphans) == 0 && w.capacity() <= 0: // no request would clear its error
		case s.err != nil:
			trouble = s.err
		case s.fetch.overdue(w.now) || s.ack.overdue(w.now) || s.interrupt.overdue(w.now):
			trouble = wire.Errorf(wire.CodeTimeout, "broker %d does not respond", s.node)
		}
	}
	w.host.Trouble(trouble)
	if trouble != nil && wire.CodeOf(trouble) != wire.CodeQuota {
		w.host.Suspect()
	}
}
