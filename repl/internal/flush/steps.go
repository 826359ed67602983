package flush

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// With a manual runtime the scheduler makes the same decisions, but starts no goroutine.
// The simulator runs the work of each in two steps, so that anything can happen in between.
// A step of a journal round or a merged flush may be taken through any of its logs.

// stepped holds what the goroutine for merged flushes would.
type stepped struct {
	merged  *mergedFlush  // from StepStart to StepDone
	mergeAt time.Duration // when the next syncfs is due, while the merger runs
}

// mergeThreshold returns how many flushes start the merging. A simulated broker has too few
// logs for minMerged, so with few slots, their number is the threshold.
func mergeThreshold(rt *sched.Runtime, slots int) int {
	const fewSlots = 8
	if rt.Manual() && slots < fewSlots {
		return slots
	}
	return minMerged
}

// Steps visits the logs that are ready for StepStart or, if started, for StepDone.
func (s *Scheduler) Steps(visit func(id wire.PartitionID, started bool)) {
	visitAll := func(logs []*Log, started bool) {
		for _, l := range logs {
			visit(l.id, started)
		}
	}
	for _, r := range s.running {
		visit(r.log.id, r.stepped != nil)
	}
	for _, r := range s.rounds.running {
		visitAll(r.logs, true)
	}
	if s.rounds.next != nil {
		visitAll(s.rounds.waiting, false)
	}
	switch {
	case s.stepped.merged != nil:
		visitAll(s.stepped.merged.logs, true)
	case !s.mergeDue():
	case len(s.merger.logs) == 0:
		s.flushMerged() // ends the merging
	default:
		visitAll(s.merger.logs, false)
	}
}

// begun reports whether a flush has reached the disk, which in a simulation takes a step.
func (s *Scheduler) begun(stepped bool) bool { return stepped || !s.rt.Manual() }

func (s *Scheduler) mergeDue() bool {
	return s.merger.running && s.stepped.merged == nil && s.rt.Mono() >= s.stepped.mergeAt
}

// StepStart makes the disk calls of the log's flush, if that may begin, and withholds the result.
// Event loops may iterate during those calls.
func (l *Log) StepStart() {
	s := l.scheduler
	if s.mergeDue() && slices.Contains(s.merger.logs, l) {
		s.stepped.merged = s.flushMerged()
		if m := s.stepped.merged; m != nil && len(m.logs) == 0 { // all were withdrawn
			s.stepMergedDone()
		}
	}
	if s.rounds.next != nil && slices.Contains(s.rounds.waiting, l) {
		r := s.takeRound()
		r.since = s.rt.Mono()
		s.commit(r)
		if r.err == nil && slices.Max(r.ends) < 0 { // it has not waited for the disk
			s.finishRound(r, nil)
		}
	}
	if i := s.slotOf(l); i >= 0 && s.running[i].stepped == nil {
		s.running[i].since = s.rt.Mono()
		r := l.sync()
		s.running[i].stepped = &r
	}
}

// StepDone delivers the result of StepStart, if there is one.
func (l *Log) StepDone() {
	s := l.scheduler
	if i := s.slotOf(l); i >= 0 && s.running[i].stepped != nil {
		s.finishSlot(l, *s.running[i].stepped)
	}
	if i := slices.IndexFunc(s.rounds.running, func(r *round) bool { return slices.Contains(r.logs, l) }); i >= 0 {
		s.finishRound(s.rounds.running[i], nil)
	}
	if m := s.stepped.merged; m != nil && slices.Contains(m.logs, l) {
		s.stepMergedDone()
	}
}

func (s *Scheduler) stepMergedDone() {
	m := s.stepped.merged
	s.stepped.merged = nil
	wait, _ := s.finishMerged(m)
	s.stepped.mergeAt = s.rt.Mono() + wait
}

// StepCancel precedes the close of the log. It withdraws its flush, and finishes it for the logs that share it.
func (l *Log) StepCancel() {
	l.StepDone()
	for l.rounds > 1 || l.rounds == 1 && !l.awaitsRound {
		l.StepDone()
	}
	l.finished.Store(false)
	l.reached.Store(0)
	l.rounds, l.awaitsRound = 0, false
	s := l.scheduler
	same := func(other *Log) bool { return other == l }
	s.merger.logs = slices.DeleteFunc(s.merger.logs, same)
	s.rounds.waiting = slices.DeleteFunc(s.rounds.waiting, same)
	if len(s.rounds.waiting) == 0 {
		s.rounds.remove(s.rounds.next)
		s.rounds.next = nil
	}
	dequeue(s.queue, l)
	dequeue(s.background, l)
	if s.slotOf(l) >= 0 {
		s.release(l, s.rt.Mono())
	}
}

func dequeue(queue *mem.Ring[*Log], l *Log) {
	for range queue.Len() {
		if other, _ := queue.Pop(); other != l {
			queue.Push(other)
		}
	}
}
