package checkpoint

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/sched"
)

const (
	// rounds is the number of rounds per PointEvery. Each serves the logs whose
	// phase has passed since the last.
	rounds = 8
	// maxRoundPause keeps a disk that hung from being idle for three times as long
	// afterwards.
	maxRoundPause = 5 * time.Second
	// MaxCaptured bounds the waiting checkpoints, of which a few hundred are fsynced
	// per second. More would be stale by then. Also, a segment's first checkpoint
	// creates its index files, which takes seconds of CPU time for thousands of logs.
	MaxCaptured = 256
)

// A Config sets up a Checkpointer or a Scrubber.
type Config struct {
	Runtime *sched.Runtime
	Disk    *disk.Monitor
	// Logs returns the logs of all directories, ordered by ID, for the scrub.
	Logs func() []*Log
	// BeforeRound, unless nil, calls Log.WantRetain.
	BeforeRound func(mem.Now)

	// Flusher, unless nil, lets many checkpoints share their fsyncs.
	Flusher *flush.Scheduler

	PointEvery  time.Duration // the least time between a log's recovery points
	RetainEvery time.Duration // and between its Retain messages
	ScrubEvery  time.Duration // between the starts of scrub passes
	ScrubRate   int64         // bytes per second; 0: no scrub
}

// A Checkpointer serves the logs of one directory in rounds.
type Checkpointer struct {
	config Config
	probes chan struct{} // Run receives from it between rounds

	// Owned by the goroutine that calls Round.
	nextRound time.Duration
	lastRound time.Duration // long ago before the first
	lastBusy  time.Duration // the last round in which a checkpoint fell due
	schedule  schedule
	points    []point // fsynced and not yet delivered
	savedOnce bool    // recovery points have been written since the start
	anyDue    bool    // some Log.due may be set
	// Where each round-robin scan of the schedule continues.
	captureCursor, trimCursor, syncCursor int

	// Event loops set these when they leave work, so that idle logs need no scan.
	anyCaptured, anyObsolete, anyProgress atomic.Bool
	logsBehind                            atomic.Int64 // those with a positive Log.behind

	saving chan struct{} // holds a token while recovery points are written

	// Work is taken from a Log under mu, so that it is always visible there or here.
	mu      sync.Mutex
	syncing []runningSync // oldest first; a second one is for a trim

	unlinkQueue []*Log // each at most once
	retries     []*Log // to be queued in the next round
	unlinkers   int    // running workers
}

// A runningSync is a checkpoint that is being fsynced.
type runningSync struct {
	log   *Log
	since time.Duration
}

// New returns a checkpointer whose first round is due.
func New(c Config) *Checkpointer {
	return &Checkpointer{config: c, lastRound: math.MinInt64 / 2, probes: make(chan struct{}), saving: make(chan struct{}, 1)}
}

// Due reports whether Round would do anything.
func (c *Checkpointer) Due(now mem.Now) bool {
	return now.Mono >= c.nextRound && c.config.Disk.Err() == nil
}

// Round makes one round if it is due. A panic outside the work for a single log
// would stop all recovery points, so it fails the directory.
func (c *Checkpointer) Round(now mem.Now) {
	if !c.Due(now) {
		return
	}
	defer c.config.Disk.FailOnPanic("checkpointer")
	rt, every, last := c.config.Runtime, c.config.PointEvery, c.lastRound
	c.lastRound = now.Mono
	if c.config.BeforeRound != nil {
		c.config.BeforeRound(now)
	}
	c.schedule.prune()
	c.sendDue(c.schedule.update(), last, now.Mono)

	began := rt.Mono()
	c.syncTrimmed(c.anyCaptured.Load())
	syncRest := c.syncYielding
	if c.syncMerged() > 0 {
		syncRest = c.syncUnmergeable
	}
	c.scan(&c.anyCaptured, &c.syncCursor, every/rounds/4, (*Log).Captured, syncRest)
	// Save early after a start, or a node that keeps crashing has ever more to recover.
	if !c.savedOnce || sched.Phase(0).Passed(last, now.Mono, every) {
		c.save()
	}

	pause := roundPause(every, rt.Mono()-began)
	c.startUnlinking()
	if c.config.Disk.Dir().PurgeDue() || sched.Phase(0).Passed(last, now.Mono, c.config.RetainEvery) {
		c.purge(pause)
	}
	c.nextRound = rt.Mono() + pause
}

// pause returns how long Run sleeps. While no log changes, there is nothing to spread
// over several rounds, and one per period finds a change as soon as its phase would.
func (c *Checkpointer) pause(now time.Duration) time.Duration {
	every := c.config.PointEvery
	pause := max(c.nextRound-now, every/rounds)
	if c.logsBehind.Load() > 0 || c.anyDue || c.anyCaptured.Load() || len(c.points) > 0 || now-c.lastBusy < 2*every ||
		c.config.Disk.Dir().PurgeDue() {
		return pause
	}
	return max(pause, min(every, c.config.RetainEvery))
}

// roundPause returns the pause after checkpoints that took so long.
// It leaves most of the disk's time to producers.
func roundPause(pointEvery, checkpoints time.Duration) time.Duration {
	return max(pointEvery/rounds, min(3*checkpoints, maxRoundPause))
}

// sendDue sends Retain and Capture to the logs whose phase lies in (last, now].
func (c *Checkpointer) sendDue(all []*Log, last, now time.Duration) {
	for l := range c.schedule.passed(last, now, c.config.RetainEvery) {
		if l.retain {
			l.publisher.ReportDamage()
			l.retain = !l.loop.Send(Message{Kind: Retain})
		}
	}
	// Stay one round behind the log's flush, which then need not be repeated.
	lag := c.config.PointEvery / rounds
	for l := range c.schedule.passed(last-lag, now-lag, c.config.PointEvery) {
		switch {
		case l.Captured() || !l.changed.Load() && !l.dueByVolume():
			continue
		case l.trimmed.Load(): // see syncTrimmed
			l.due = false
			l.loop.Send(Message{Kind: Capture})
		default:
			l.due, c.anyDue = true, true
			l.MarkChanged() // the loop may postpone it
		}
		c.lastBusy = now
	}
	if c.anyDue {
		c.requestCaptures(all)
	}
}

// requestCaptures asks the partitions that are due for a checkpoint, round-robin, until
// MaxCaptured are waiting.
func (c *Checkpointer) requestCaptures(all []*Log) {
	free := MaxCaptured
	for _, l := range all {
		if l.Captured() && !l.trimmed.Load() {
			free--
		}
	}
	for n := len(all); n > 0 && free > 0; n-- {
		c.captureCursor = (c.captureCursor + 1) % len(all)
		if l := all[c.captureCursor]; l.due {
			l.due = false
			l.loop.Send(Message{Kind: Capture})
			free--
		}
	}
	c.anyDue = free <= 0
}

// captureTrimmed asks the logs with a new start for a checkpoint, whatever their phase.
func (c *Checkpointer) captureTrimmed() {
	for _, l := range c.schedule.update() {
		if l.trimmed.Load() && l.changed.Load() && !l.Captured() {
			l.loop.Send(Message{Kind: Capture})
		}
	}
}

// syncTrimmed lets logs with a new start go first. A trim completes, and a follower
// joins the ISR, only once that start is durable, while one pass over all busy
// logs can take minutes. Without anyCaptured it does nothing.
func (c *Checkpointer) syncTrimmed(anyCaptured bool) {
	var pending atomic.Bool
	pending.Store(anyCaptured)
	urgent := func(l *Log) bool { return l.trimmed.Load() && l.Captured() }
	c.scan(&pending, &c.trimCursor, c.config.PointEvery/4, urgent, c.sync)
}

// scan calls work for the directory's logs that have some, from cursor on, until the
// time budget is spent. pending stays set while work may remain.
func (c *Checkpointer) scan(pending *atomic.Bool, cursor *int, budget time.Duration, hasWork func(*Log) bool, work func(*Log)) {
	if !pending.Swap(false) {
		return
	}
	all, until := c.schedule.update(), c.config.Runtime.Mono()+budget
	for range all {
		*cursor = (*cursor + 1) % len(all)
		if l := all[*cursor]; hasWork(l) {
			work(l)
			late := c.config.Runtime.Mono() > until
			if late || hasWork(l) {
				pending.Store(true)
			}
			if late {
				return
			}
		}
	}
}
