package worker

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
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

// A Host connects a worker to its client and its handler.
type Host interface {
	// Connect returns the worker's own connection to a broker.
	Connect(ctx context.Context, node wire.NodeID) (*rpc.Conn, error)
	// Suspect asks for a new View. It does not block.
	Suspect()
	// Trouble reports why the worker is held up, or nil.
	Trouble(error)
	// Handle processes records and then calls done with an outcome for each, however the handler ends.
	// An Omitted record comes alone. writes is nil, or has a Write for each success that has emitted records.
	Handle(ctx context.Context, records []Record, done func(outcomes []error, writes []Write))
	// Full reports whether the pending writes are at their limit.
	Full() bool
	// Failed reports a failed attempt, and returns how to acknowledge it.
	Failed(r *Record, rules wire.QueueRules, err error) (ackType uint8, reason string)
}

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
	Host           Host
	Group, Member  string
	Workers        int           // calls at once
	MaxBatch       int           // records of a call
	Timeout        time.Duration // ends a call's context, and the renewal of its locks
	RequestTimeout time.Duration

	Views <-chan View
	Drain <-chan struct{} // closed to end the worker without cancelling its handlers
}

type worker struct {
	Config
	ctx      context.Context // of the handlers
	fail     context.CancelCauseFunc
	requests context.Context // outlasts ctx, for the last acknowledgements
	tasks    sync.WaitGroup
	events   chan func()

	now      time.Time
	view     View
	assigned map[wire.NodeID][]wire.PartitionID
	draining bool

	sessions    map[wire.NodeID]*session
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
	idle           []runner
	pace           time.Duration // moving average of the calls
	unacknowledged int           // outcomes that were given up during the stop
}

func newWorker(c Config) *worker {
	return &worker{Config: c, events: make(chan func(), min(c.Workers, maxAhead)+64), pace: maxBuffered, sessions: map[wire.NodeID]*session{},
		jobs: map[position]*job{}, unlocked: map[position]bool{}, runningKeys: map[recordKey]int{}, callKeys: map[uint64]bool{}}
}

// Run works until ctx ends, c.Drain is closed, or a broker refuses it for good. It returns the
// cause, or nil after a drain, once the handlers have returned and their outcomes are acknowledged.
func Run(ctx context.Context, c Config) error {
	w := newWorker(c)
	w.ctx, w.fail = context.WithCancelCause(ctx)
	defer w.fail(nil)
	requests, abandon := context.WithCancel(context.WithoutCancel(ctx))
	w.requests = requests
	w.loop()
	abandon()
	for _, r := range w.idle {
		close(r)
	}
	w.tasks.Wait()
	w.Host.Trouble(nil)
	for _, j := range w.jobs {
		w.abandon(j)
	}
	if w.unacknowledged > 0 && wire.CodeOf(context.Cause(w.ctx)) != wire.CodeDenied {
		return fmt.Errorf("%w: %d handled records were not acknowledged, and may be delivered again", wire.CodeTimeout, w.unacknowledged)
	}
	return context.Cause(w.ctx)
}

func (w *worker) loop() {
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	stop, drain := w.ctx.Done(), w.Drain
	lastWork, interval := time.Now(), tickInterval
	for {
		event := func() {}
		select {
		case event = <-w.events:
		case w.view = <-w.Views:
			event = w.route
		case <-ticker.C:
			event = w.tick
		case <-stop:
			stop = nil
		case <-drain:
			drain, w.draining = nil, true
		}
		w.now = time.Now()
		if !w.stopping() || w.calls > 0 {
			lastWork = w.now
		}
		event()
		for range len(w.events) { // so that the outcomes at hand share an acknowledgement and a fetch
			(<-w.events)()
		}
		if w.writes > 0 && w.now.Sub(lastWork) > w.stopWait()/2 { // the other half is for giving their jobs back
			w.abandonWrites()
		}
		w.startJobs()
		for _, s := range w.sessions {
			w.maybeAcknowledge(s)
			w.maybeInterrupt(s)
		}
		w.startFetches()
		if w.stopping() && w.calls == 0 && w.settled(w.now.Sub(lastWork)) {
			return
		}
		if next := w.tickInterval(); next != interval {
			interval = next
			ticker.Reset(interval)
		}
	}
}

// tickInterval is long while the worker only waits for the end of idle polls.
func (w *worker) tickInterval() time.Duration {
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

func (w *worker) stopping() bool { return w.draining || w.ctx.Err() != nil }

// stopWait is how long a stopping worker waits for writes and acknowledgements.
func (w *worker) stopWait() time.Duration { return min(w.RequestTimeout, 10*time.Second) }

// settled reports whether a stopping worker has waited long enough for the brokers.
func (w *worker) settled(waited time.Duration) bool {
	if len(w.jobs) > 0 {
		return waited > w.stopWait()
	}
	return len(w.sessions) == 0 || waited > longPoll+overdueAfter
}

// post runs f on the worker's goroutine, unless that has ended.
func (w *worker) post(f func()) {
	select {
	case w.events <- f:
	case <-w.requests.Done():
	}
}

// route follows a new view.
func (w *worker) route() {
	before := w.assigned
	w.assigned = map[wire.NodeID][]wire.PartitionID{}
	for _, id := range w.view.Assigned {
		node := w.view.leader(id)
		w.assigned[node] = append(w.assigned[node], id)
		if !w.stopping() {
			w.sessionOn(node)
		}
	}
	for node, s := range w.sessions {
		s.rerouted = s.rerouted || !slices.Equal(before[node], w.assigned[node])
	}
	for _, j := range w.jobs {
		if node := w.view.leader(j.ID); node != wire.NoNode && node != j.session.node {
			j.orphan(w.sessionOn(node))
		}
	}
}

var errNoLeader = wire.Errorf(wire.CodeOffline, "a partition of the queue has no leader")

func (w *worker) tick() {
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
	w.Host.Trouble(trouble)
	if trouble != nil && wire.CodeOf(trouble) != wire.CodeQuota {
		w.Host.Suspect()
	}
}
