package repl

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// A Step is one thing that may happen next in a manual set. The simulator
// draws one from Steps; in production they happen at once, on goroutines.
type Step struct {
	Kind StepKind
	ID   wire.PartitionID // none for StepTidy
	Dir  int              // of StepTidy: index in SetConfig.Dirs
}

// A StepKind says what a Step does.
type StepKind uint8

// The kinds of steps. A flush takes two: the first makes the appended records
// durable, and the second notifies the partition. Withholding the second simulates
// a hung disk.
const (
	StepTurn       StepKind = iota + 1 // a partition runs one iteration of its event loop
	StepFlushStart                     // a log that wants a flush may begin it
	StepFlushDone                      // a flush finishes
	StepTidy                           // a directory's checkpointer makes a round
)

// String returns the name used in traces.
func (k StepKind) String() string {
	return [...]string{"none", "turn", "start", "done", "tidy"}[k]
}

// Steps appends to dst what may happen at now, in an order that depends on
// nothing but the set's history.
func (s *Set) Steps(dst []Step, now mem.Now) []Step {
	s.advance(now)
	queued := s.queued.Take(nil, now)
	slices.SortFunc(queued, func(a, b *Partition) int { return sched.CompareIDs(a.name.ID, b.name.ID) })
	for _, p := range queued {
		if p.loop.pending() != 0 {
			s.queued.Add(p)
			dst = append(dst, Step{Kind: StepTurn, ID: p.name.ID})
		}
	}
	for i, d := range s.dirs() {
		d.flusher.Steps(func(id wire.PartitionID, started bool) {
			kind := StepFlushStart
			if started {
				kind = StepFlushDone
			}
			dst = append(dst, Step{Kind: kind, ID: id})
		})
		if d.checkpointer.Due(now) {
			dst = append(dst, Step{Kind: StepTidy, Dir: i})
		}
	}
	return dst
}

// Step lets st happen. A step that is not possible any more does nothing.
// A disk call of a StepFlushStart may itself take a StepTurn, at the same time.
func (s *Set) Step(st Step, now mem.Now) {
	if !s.flushing { // background work could wait for that flush
		s.advance(now)
	}
	p := s.get(st.ID)
	switch {
	case st.Kind == StepTidy:
		s.dirs()[st.Dir].checkpointer.Round(now)
	case p == nil:
	case st.Kind == StepTurn:
		p.Turn(now)
	case st.Kind == StepFlushStart:
		s.flushing = true
		p.log.flush.StepStart()
		s.flushing = false
	case st.Kind == StepFlushDone:
		p.log.flush.StepDone()
	}
}

// Turn takes every possible step once, and finishes the flushes that it starts.
// It reports whether there was any.
func (s *Set) Turn(now mem.Now) (worked bool) {
	steps := s.Steps(nil, now)
	for _, st := range steps {
		s.Step(st, now)
		if st.Kind == StepFlushStart {
			s.Step(Step{Kind: StepFlushDone, ID: st.ID}, now)
		}
	}
	return len(steps) > 0
}

// A Task is one piece of a partition's work. Its writes and reads may wait for it.
type Task = sched.Task

// Task returns the task that a manual set is in, or nil. Each task has its own address.
func (s *Set) Task() *Task { return s.rt.Task() }

// advance brings a manual set to now.
func (s *Set) advance(now mem.Now) {
	s.rt.Advance(now)
	s.checkDisks(now)
	s.rt.RunSpawned()
}

// Turn runs one iteration of the event loop if one is due. Manual sets only.
func (p *Partition) Turn(now mem.Now) (worked bool) { return p.loop.step(now) }

func (l *eventLoop) step(now mem.Now) (worked bool) {
	if l.pending() == 0 {
		return false
	}
	l.mustOwn()
	leave := l.guard.Enter("iteration")
	l.iterate(l.take(), now)
	leave()
	l.state.And(^uint32(owned))
	l.AfterIteration()
	return true
}

// mustOwn makes the caller the owner of a manual set's loop.
func (l *eventLoop) mustOwn() {
	if signals(l.state.Or(uint32(owned)))&owned != 0 {
		panic("BUG: an event loop is stepped from within itself")
	}
}

// closeManual ends a partition of a manual set. Closing the log supersedes a
// running flush.
func (p *Partition) closeManual() {
	p.loop.mustOwn()
	now := p.set.rt.Now()
	if p.log.editor.Running() {
		p.set.rt.RunSpawned()
	}
	p.log.flush.StepCancel()
	if due := p.loop.take(); due != 0 || p.log.editor.Running() {
		p.loop.iterate(due|dueClose, now)
	}
	p.loop.TakeFlush()
	p.log.checkpoints.Reclaim()
	p.closeLog(now)
	p.afterIteration()
}
