package worker

import (
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	// A worker fetches ahead what it expects to start within lookAhead, up to maxAhead records.
	lookAhead = 25 * time.Millisecond
	maxAhead  = wire.MaxQueueRecords
	// maxBuffered is how long a record may wait to start before it goes back to the other workers.
	maxBuffered = 100 * time.Millisecond
)

// A Call is one run of the handler, for at most Config.MaxBatch jobs with different keys.
type Call struct {
	Records []Record // the handler's copy

	jobs    []*job // parallel to Records
	repeats bool   // one of them has been delivered before
	started time.Time
	ctx     callContext
}

// End ends the handler's context, and reports whether a stop or a lost lock had done so before.
// It may be called from any goroutine.
func (c *Call) End() (interrupted bool) { return c.ctx.cancel(nil) }

// callsAhead returns how many more calls the workers are expected to start within lookAhead.
func (w *Worker) callsAhead() int {
	return int(min(int64(w.Workers)*int64(lookAhead/max(w.pace, time.Microsecond)), maxAhead))
}

// capacity returns how many records to ask for.
func (w *Worker) capacity() int {
	idle, ahead := w.Workers-w.calls, min(w.callsAhead()*w.MaxBatch, maxAhead)
	if w.stopping() || w.backlogged() || idle == 0 && len(w.waiting) > ahead/2 {
		return 0
	}
	return idle*w.MaxBatch + ahead - len(w.waiting)
}

// startJobs passes the waiting jobs to the idle workers, and gives back those that have waited too long.
func (w *Worker) startJobs() {
	for len(w.waiting) > 0 && w.dismiss(w.waiting[0]) {
		w.waiting[0], w.waiting = nil, w.waiting[1:]
	}
	for w.calls < w.Workers && !w.backlogged() {
		c := w.nextCall()
		if c == nil {
			return
		}
		w.start(c)
	}
}

// dismiss reports whether a waiting job will never start. It gives back one that must not.
func (w *Worker) dismiss(j *job) bool {
	switch {
	case j.dropped:
	case w.stopping() || w.now.Sub(j.arrived) > maxBuffered:
		j.finish(wire.AckGiveBack, "")
		w.pace = max(w.pace, maxBuffered)
	default:
		return false
	}
	return true
}

// nextCall takes the first waiting jobs that may run together, or returns nil.
func (w *Worker) nextCall() *Call {
	var c *Call
	var passed []*job
	clear(w.callKeys)
	seen := 0
	for _, j := range w.waiting {
		if c != nil && (len(c.jobs) == w.MaxBatch || !c.mayAdd(j)) {
			break
		}
		seen++
		switch {
		case w.dismiss(j):
		case !w.mayStart(j) || !j.Key.Null && w.callKeys[j.key.hash]:
			passed = append(passed, j)
		default:
			if c == nil {
				c = &Call{started: w.now}
			}
			w.add(c, j)
		}
	}
	clear(w.waiting[:seen])
	w.waiting = w.waiting[seen-len(passed):]
	copy(w.waiting, passed)
	return c
}

// mayAdd keeps a repeated delivery to the records of its response. The broker makes those fewer
// each time, so that a record which fails its whole call takes no others to the dead letters.
// It does not do so for reclaimed locks, so a record that first arrives with one runs alone.
func (c *Call) mayAdd(j *job) bool {
	first := c.jobs[0]
	sameResponse := first.response == j.response && j.response == c.jobs[len(c.jobs)-1].response
	alone := first.Omitted || first.Inherited || j.Omitted || j.Inherited
	return !alone && (sameResponse || !c.repeats && j.Deliveries <= 1)
}

func (w *Worker) mayStart(j *job) bool {
	ordered := w.view.Rules.ByKey && !j.Key.Null
	return j.held && !w.unlocked[j.position()] && (!ordered || w.runningKeys[j.key] == 0)
}

func (w *Worker) add(c *Call, j *job) {
	c.jobs, c.repeats = append(c.jobs, j), c.repeats || j.Deliveries > 1
	j.call, j.running = c, true
	if j.Key.Null {
		return
	}
	w.runningKeys[j.key]++
	if w.MaxBatch > 1 {
		w.callKeys[j.key.hash] = true
	}
}

func (w *Worker) start(c *Call) {
	c.Records = make([]Record, len(c.jobs))
	for i, j := range c.jobs {
		c.Records[i] = j.Record
	}
	c.ctx.parent, c.ctx.record = w.ctx, &c.Records[0]
	if w.Timeout > 0 {
		c.ctx.deadline = c.started.Add(w.Timeout)
	}
	w.calls++
	w.driver.Start(c)
}

// Returned takes the outcome of a call. errs, and writes unless it is nil, are parallel to its records.
// interrupted is the result of c.End.
func (w *Worker) Returned(c *Call, errs []error, writes []Write, interrupted bool) {
	w.calls--
	// The more it fetches ahead, the more calls it averages, since a few quick ones say little about the rest.
	w.pace += (w.now.Sub(c.started) - w.pace) / time.Duration(max(w.callsAhead()/4, 4))
	for i, j := range c.jobs {
		if writes != nil && writes[i] != nil && !j.dropped {
			w.startWrite(j, writes[i])
		} else {
			w.attempted(j, errs[i], interrupted)
		}
	}
}

func (w *Worker) attempted(j *job, err error, interrupted bool) {
	j.running = false
	if n := w.runningKeys[j.key]; !j.Key.Null && n > 1 {
		w.runningKeys[j.key] = n - 1
	} else if !j.Key.Null {
		delete(w.runningKeys, j.key)
	}
	switch {
	case j.dropped:
		delete(w.unlocked, j.position())
	case err == nil:
		j.finish(wire.AckAccept, "")
	case interrupted:
		j.finish(wire.AckGiveBack, "")
	default:
		j.finish(w.host.Failed(&j.Record, w.view.Rules, err))
	}
}
