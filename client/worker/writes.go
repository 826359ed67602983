package worker

import (
	"errors"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Write stores the records that a handler has emitted for one record. Its methods do not block.
type Write interface {
	// Start calls done on another goroutine, at most once: with nil when all are stored, with
	// ErrAbandoned, or with why they cannot be stored. It never does once the client is closed.
	Start(done func(error))
	// Abandon stops the attempts. The records may be stored nevertheless.
	Abandon()
}

// ErrAbandoned is the result of a Write that was stopped. It is no failed attempt.
var ErrAbandoned = errors.New("the write was abandoned")

// startWrite keeps j, and with it its key, until its emitted records are stored.
func (w *Worker) startWrite(j *job, write Write) {
	j.running, j.write = false, write
	w.writes++
	if mem.Mutant("accepted before its emitted records are stored") {
		j.finish(wire.AckAccept, "")
	}
	if mem.Mutant("key goes on before its emitted records") {
		delete(w.runningKeys, j.key)
	}
	write.Start(func(err error) {
		w.driver.Post(func() {
			j.write = nil
			w.writes--
			w.attempted(j, err, err == ErrAbandoned)
		})
	})
}

// backlogged reports whether pending writes keep further calls from starting.
func (w *Worker) backlogged() bool { return w.writes > 0 && w.host.Full() }

// checkWrite keeps the lock of a job that waits for its write, whatever the handler's time-out. If the queue
// allows no renewal, the job is given back before its lock runs out, which would count as a delivery.
func (w *Worker) checkWrite(j *job) {
	switch {
	case w.now.Sub(j.expires) > w.RequestTimeout: // as for a job with an outcome
		w.drop(j)
	case w.view.Rules.Renew && w.now.After(j.renewAt) && !mem.Mutant("lock not renewed for emitted records"):
		j.setDue()
	case !w.view.Rules.Renew && w.now.After(j.expires):
		j.write.Abandon()
	}
}

func (w *Worker) abandonWrites() {
	for _, j := range w.jobs {
		if j.write != nil {
			j.write.Abandon()
		}
	}
}
