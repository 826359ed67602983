package worker

import (
	"errors"
	"hash/maphash"
	"time"

	"github.com/teralog/teralog/wire"
)

var errLockLost = errors.New("the record's lock was lost before the handler returned")

type position struct {
	id     wire.PartitionID
	offset wire.Offset
}

// A recordKey stands for a key in a topic. A collision only makes two keys wait for each other.
type recordKey struct {
	topic wire.TopicID
	hash  uint64
}

var keySeed = maphash.MakeSeed()

// A job is a record from its delivery until its acknowledgement or the loss of its lock.
type job struct {
	Record
	key              recordKey
	session          *session // that holds it, or is to reclaim it
	response         uint64   // Worker.responses at its arrival
	arrived          time.Time
	renewAt, expires time.Time
	call             *Call // nil until it starts
	write            Write // while its emitted records are being stored

	held    bool // by its session
	due     bool // it is held, and is to be acknowledged or renewed
	listed  bool // in its session's list of those
	running bool
	dropped bool // the worker has forgotten it

	outcome uint8 // a type of acknowledgement; 0: none yet
	reason  string
	sent    bool // the outcome may have reached the broker
	alone   bool // it was in a set that was refused
}

func (j *job) position() position { return position{j.ID, j.Offset} }

// lock notes that the lock runs from about since. The margin ends the handler before the broker ends the lock.
func (j *job) lock(since time.Time, millis uint32) {
	d := time.Duration(millis) * time.Millisecond
	j.renewAt, j.expires = since.Add(d/3), since.Add(d-d/10)
}

func (j *job) detach() {
	if j.held {
		j.session.held--
	}
	j.held, j.due = false, false
	delete(j.session.orphans, j)
}

// moveTo detaches j, and makes it belong to s.
func (j *job) moveTo(s *session) {
	j.detach()
	if j.listed && j.session != s {
		j.session.dueJobs()
	}
	j.session = s
}

// setDue has j acknowledged or renewed, if its session holds it.
func (j *job) setDue() {
	if j.due = j.held; j.due && !j.listed {
		j.listed, j.session.due = true, append(j.session.due, j)
	}
}

// orphan leaves it to s to find out whether the member still has the lock.
func (j *job) orphan(s *session) {
	j.moveTo(s)
	s.orphans[j] = true
}

func (j *job) finish(outcome uint8, reason string) {
	j.outcome, j.reason = outcome, reason
	j.setDue()
}

// receive takes a delivery. If the worker has that record, the delivery only carries its lock on.
func (w *Worker) receive(s *session, r Record, lockMillis uint32) {
	j := w.jobs[position{r.ID, r.Offset}]
	if j != nil && (j.sent && !r.Inherited || j.Redriven != r.Redriven || j.AppendTime != r.AppendTime) {
		w.drop(j) // this is the next attempt, or another record at that offset
		j = nil
	}
	if j == nil {
		j = &job{Record: r, key: recordKey{r.ID.Topic, maphash.Bytes(keySeed, r.Key.Bytes)}, session: s, response: w.responses, arrived: w.now}
		w.jobs[j.position()] = j
		w.waiting = append(w.waiting, j)
	}
	j.moveTo(s)
	j.Deliveries, j.held = r.Deliveries, true
	j.lock(w.now, lockMillis)
	s.held++
	if j.outcome != 0 {
		j.setDue()
	}
}

// drop forgets a job whose lock has ended. A call that is still running is cancelled, and has failed for this record.
func (w *Worker) drop(j *job) {
	j.detach()
	delete(w.jobs, j.position())
	if j.dropped = true; j.running {
		w.unlocked[j.position()] = true
		j.call.ctx.cancel(errLockLost)
		w.host.Failed(&j.Record, w.view.Rules, errLockLost)
	} else if j.write != nil {
		w.unlocked[j.position()] = true
		j.write.Abandon()
	}
}

// abandon is drop for a job whose outcome has not reached the broker.
func (w *Worker) abandon(j *job) {
	if w.stopping() && (j.write != nil || j.outcome != 0 && j.outcome != wire.AckGiveBack) {
		w.unacknowledged++
	}
	w.drop(j)
}

func (w *Worker) checkLock(j *job) {
	switch {
	case j.outcome != 0:
		if w.now.Sub(j.expires) > w.RequestTimeout { // a new leader may have restarted the lock
			w.abandon(j)
		}
	case j.write != nil:
		w.checkWrite(j)
	case w.now.After(j.expires):
		w.drop(j)
	case w.view.Rules.Renew && j.held && w.now.After(j.renewAt) && j.call != nil && w.now.Sub(j.call.started) < w.Timeout:
		j.setDue()
	}
}
