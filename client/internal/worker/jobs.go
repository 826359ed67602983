package worker

import (
	"context"
	"errors"
	"time"

	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

const (
	// A worker fetches ahead what it expects to start within lookAhead, up to maxAhead records.
	lookAhead = 25 * time.Millisecond
	maxAhead  = 256
	// maxBuffered is how long a record may wait to start before it goes back to the other workers.
	maxBuffered = 100 * time.Millisecond
)

var errLockLost = errors.New("the record's lock was lost before the handler returned")

type position struct {
	id     wire.PartitionID
	offset wire.Offset
}

type recordKey struct {
	topic wire.TopicID
	key   string
}

// A job is a record from its delivery until its acknowledgement or the loss of its lock.
type job struct {
	Record
	session          *session // that holds it, or is to reclaim it
	arrived, started time.Time
	renewAt, expires time.Time
	cancel           context.CancelCauseFunc // nil until it starts

	outcome uint8 // a type of acknowledgement; 0: none yet
	reason  string
	sent    bool // the outcome may have reached the broker
	alone   bool // it was in a set that was refused
}

func (j *job) position() position { return position{j.ID, j.Offset} }
func (j *job) key() recordKey     { return recordKey{j.ID.Topic, string(j.Key.Bytes)} }

// lock notes that the lock runs from about since. The margin ends the handler before the broker ends the lock.
func (j *job) lock(since time.Time, millis uint32) {
	d := time.Duration(millis) * time.Millisecond
	j.renewAt, j.expires = since.Add(d/3), since.Add(d-d/10)
}

func (j *job) detach() {
	delete(j.session.held, j)
	delete(j.session.due, j)
	delete(j.session.orphans, j)
}

// orphan leaves it to s to find out whether the member still has the lock.
func (j *job) orphan(s *session) {
	j.detach()
	j.session = s
	s.orphans[j] = true
}

func (j *job) finish(outcome uint8, reason string) {
	j.outcome, j.reason = outcome, reason
	if j.session.held[j] {
		j.session.due[j] = true
	}
}

// receive takes a delivery. If the worker has that record, the delivery only carries its lock on.
func (w *worker) receive(s *session, r Record, lockMillis uint32) {
	j := w.jobs[position{r.ID, r.Offset}]
	if j != nil && (j.sent && !r.Inherited || j.Redriven != r.Redriven || j.AppendTime != r.AppendTime) {
		w.drop(j) // this is the next attempt, or another record at that offset
		j = nil
	}
	if j == nil {
		j = &job{Record: r, session: s, arrived: w.now}
		w.jobs[j.position()] = j
		w.waiting = append(w.waiting, j)
	}
	j.detach()
	j.session, j.Deliveries = s, r.Deliveries
	j.lock(w.now, lockMillis)
	s.held[j] = true
	if j.outcome != 0 {
		s.due[j] = true
	}
}

// drop forgets a job whose lock has ended. A handler that is still running has failed.
func (w *worker) drop(j *job) {
	j.detach()
	delete(w.jobs, j.position())
	if w.running[j.position()] == j {
		j.cancel(errLockLost)
		w.Host.Failed(&j.Record, w.view.Rules, errLockLost)
	}
}

// abandon is drop for a job whose outcome has not reached the broker.
func (w *worker) abandon(j *job) {
	if w.stopping() && j.outcome != 0 && j.outcome != brokerapi.AckGiveBack {
		w.unacknowledged++
	}
	w.drop(j)
}

func (w *worker) checkLock(j *job) {
	switch {
	case j.outcome != 0:
		if w.now.Sub(j.expires) > w.RequestTimeout { // a new leader may have restarted the lock
			w.abandon(j)
		}
	case w.now.After(j.expires):
		w.drop(j)
	case w.view.Rules.Renew && j.session.held[j] && w.now.After(j.renewAt) && w.now.Sub(j.started) < w.Timeout:
		j.session.due[j] = true
	}
}

// capacity returns how many records to ask for.
func (w *worker) capacity() int {
	ahead := int(min(int64(w.Workers)*int64(lookAhead/max(w.pace, time.Microsecond)), maxAhead))
	if w.stopping() || len(w.running) == w.Workers && len(w.waiting) > ahead/2 {
		return 0
	}
	return w.Workers + ahead - len(w.running) - len(w.waiting)
}

func (w *worker) startJobs() {
	blocked := w.waiting[:0]
	for i, j := range w.waiting {
		switch {
		case w.jobs[j.position()] != j:
		case w.stopping() || w.now.Sub(j.arrived) > maxBuffered:
			j.finish(brokerapi.AckGiveBack, "")
			w.pace = max(w.pace, maxBuffered)
		case len(w.running) == w.Workers:
			w.waiting = append(blocked, w.waiting[i:]...)
			return
		case w.mayStart(j):
			w.start(j)
		default:
			blocked = append(blocked, j)
		}
	}
	clear(w.waiting[len(blocked):cap(w.waiting)])
	w.waiting = blocked
}

func (w *worker) mayStart(j *job) bool {
	ordered := w.view.Rules.ByKey && !j.Key.Null
	return j.session.held[j] && w.running[j.position()] == nil && (!ordered || w.runningKeys[j.key()] == 0)
}

func (w *worker) start(j *job) {
	ctx, cancel := context.WithCancelCause(w.ctx)
	j.started, j.cancel = w.now, cancel
	w.running[j.position()] = j
	if !j.Key.Null {
		w.runningKeys[j.key()]++
	}
	r := j.Record
	w.tasks.Go(func() {
		w.Host.Handle(context.WithValue(ctx, contextKey{}, &r), &r, func(err error) {
			interrupted := ctx.Err() != nil
			cancel(nil)
			w.post(func() { w.attempted(j, err, interrupted) })
		})
	})
}

type contextKey struct{}

// RecordOf returns the record of a handler's context, or nil if it is not from a queue.
func RecordOf(ctx context.Context) *Record {
	r, _ := ctx.Value(contextKey{}).(*Record)
	return r
}

func (w *worker) attempted(j *job, err error, interrupted bool) {
	delete(w.running, j.position())
	if key := j.key(); !j.Key.Null {
		w.runningKeys[key]--
		if w.runningKeys[key] == 0 {
			delete(w.runningKeys, key)
		}
	}
	w.pace = (3*w.pace + w.now.Sub(j.started)) / 4
	switch {
	case w.jobs[j.position()] != j:
	case err == nil:
		j.finish(brokerapi.AckAccept, "")
	case interrupted:
		j.finish(brokerapi.AckGiveBack, "")
	default:
		j.finish(w.Host.Failed(&j.Record, w.view.Rules, err))
	}
}
