package flush

import (
	"github.com/teralog/teralog/wire"
)

// With a manual runtime, Start only queues a flush. The simulator then runs it
// in two steps, so that anything can happen in between.

// Steps visits the logs that are ready for StepStart, then those ready for StepDone.
func (s *Scheduler) Steps(visit func(id wire.PartitionID, started bool)) {
	if len(s.running) < s.slots {
		for i := range s.queue.Len() {
			visit((*s.queue.At(i)).id, false)
		}
	}
	for i := range s.running {
		visit(s.running[i].log.id, true)
	}
}

// StepStart flushes a queued log if a slot is free, and withholds the result. If it
// uses the journal, so do all other queued logs that can.
func (l *Log) StepStart() {
	s := l.scheduler
	if len(s.running) >= s.slots || !s.dequeue(l) {
		return
	}
	if l.usesJournal() {
		s.stepRound(l)
	}
	if s.slotOf(l) < 0 {
		s.running = append(s.running, slot{log: l, since: s.rt.Mono(), simulated: l.sync()})
	}
}

func (s *Scheduler) stepRound(first *Log) {
	r := round{logs: []*Log{first}}
	for i := range s.queue.Len() {
		if l := *s.queue.At(i); l.usesJournal() {
			r.logs = append(r.logs, l)
		}
	}
	s.commit(&r)
	for i, l := range r.logs {
		if outcome, ok := r.result(i); ok {
			s.dequeue(l)
			s.running = append(s.running, slot{log: l, since: s.rt.Mono(), simulated: outcome})
		}
	}
}

// StepDone delivers the result of StepStart, if there is one.
func (l *Log) StepDone() {
	s := l.scheduler
	if i := s.slotOf(l); i >= 0 {
		r := s.running[i].simulated
		s.release(l, s.rt.Mono())
		l.complete(r)
	}
}

// StepCancel withdraws the log's flush before the log is closed.
func (l *Log) StepCancel() {
	s := l.scheduler
	s.dequeue(l)
	if s.slotOf(l) >= 0 {
		s.release(l, s.rt.Mono())
	}
}

func (s *Scheduler) dequeue(l *Log) (found bool) {
	for range s.queue.Len() {
		q, _ := s.queue.Pop()
		if q == l && !found {
			found = true
			continue
		}
		s.queue.Push(q)
	}
	return found
}
