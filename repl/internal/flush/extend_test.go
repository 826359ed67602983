package flush

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A journaledLog is a log in sync mode whose flushes go through the journal.
type journaledLog struct {
	*Log
	f *logtest.Fixture
}

func newJournaledLog(t *testing.T) journaledLog {
	f := logtest.New(t)
	want(t, "level", f.Disk.Dir().RaiseLevel(storage.MaxLevel), nil)
	l := journaledLog{NewScheduler(f.Runtime, f.Disk, 1, 0).newLog(f.Name.ID, f.Log, Policy{Mode: Sync}, f.Guard, f), f}
	for range 3 { // for the segment's name and the journal's files
		l.write()
		l.drain()
	}
	return l
}

// iterate does the part of the event loop, 2 ms after the last call.
func (l journaledLog) iterate() {
	now := l.f.Pass(2 * time.Millisecond)
	l.Collect(false, now)
	if due, _ := l.Plan(false, now); due {
		l.Start()
	}
	l.StartExtension()
}

func (l journaledLog) write() {
	a := l.f.Append(0)
	l.Appended(a.Last+1, a.Bytes, l.f.Runtime.Now())
	l.iterate()
}

func (l journaledLog) drain() {
	for range 12 {
		l.StepStart()
		l.StepDone()
		l.iterate()
	}
}

// overlap writes n records, each of which begins a round.
func (l journaledLog) overlap(n int) []*round {
	for range n {
		l.write()
		l.StepStart()
	}
	return slices.Clone(l.scheduler.rounds.running)
}

func TestAppendsJoinLaterRounds(t *testing.T) {
	f := func(order []int, wantFlushed ...wire.Offset) {
		t.Helper()
		l := newJournaledLog(t)
		start, rounds := l.End(), l.overlap(len(order))
		want(t, "rounds", len(rounds), len(order))
		for i, n := range order {
			want(t, "running", l.Running(), true)
			l.scheduler.finishRound(rounds[n], nil)
			l.iterate()
			want(t, "flushed", l.Flushed()-start, wantFlushed[i])
		}
		want(t, "running in the end", l.Running(), false)
		want(t, "dirty bytes", l.scheduler.DirtyBytes(), 0)
	}

	f([]int{0, 1, 2}, 1, 2, 3)
	f([]int{1, 0, 2}, 2, 2, 3)
	f([]int{2, 1, 0}, 3, 3, 3) // an edit must still wait for the others
}

// No further append or result comes to start the round of the last write of a burst.
func TestWaitingLogsGetARoundInTime(t *testing.T) {
	l := newJournaledLog(t)
	s := l.scheduler
	s.rounds.took = 32 * time.Millisecond
	want(t, "rounds within the gap", len(l.overlap(2)), 1)
	l.f.Pass(s.rounds.took / time.Duration(s.journal.Lanes()))
	want(t, "rounds after it", len(s.rounds.running), 2)
}

func TestOnlyASustainedLoadTakesTheLastProcessor(t *testing.T) {
	l := newJournaledLog(t)
	s := l.scheduler
	s.processors, s.rounds.took = 2, 6*time.Millisecond
	var overlapped []bool
	for range 2 * sustainedRounds { // each round takes 6 ms, and the next follows at once
		running := l.overlap(3)
		overlapped = append(overlapped, len(running) > 1)
		s.finishRound(running[0], nil)
	}
	want(t, "overlap in the second round", overlapped[1], false)
	want(t, "overlap under a sustained load", overlapped[len(overlapped)-1], true)

	for processors := 2; processors <= 3; processors++ {
		l.drain()
		s.processors, s.rounds.took = processors, 6*time.Millisecond
		want(t, "rounds after a pause", len(l.overlap(3)), processors-1)
	}
}

// A flush that never ends must not look like a stalled one.
func TestExtendedFlushKeepsUp(t *testing.T) {
	l := newJournaledLog(t)
	l.overlap(2)
	for range 20 {
		l.scheduler.finishRound(l.overlap(1)[0], nil)
		l.iterate()
	}
	want(t, "unflushed records", l.End()-l.Flushed(), 2)
	if age, wait := l.f.Runtime.Mono()-l.Oldest(), l.scheduler.TakeAwaited(); max(age, wait) > 20*time.Millisecond {
		t.Errorf("the oldest unflushed byte is %v old, and a flush has taken %v", age, wait)
	}
}

func TestFailedRoundOfExtendedFlush(t *testing.T) {
	l := newJournaledLog(t)
	start := l.End()
	l.overlap(1)
	l.f.FS.Fail("sync:journal", 1, syscall.EIO)
	l.scheduler.finishRound(l.overlap(1)[1], nil)
	l.iterate()
	want(t, "flushed", l.Flushed(), start)
	want(t, "events", l.f.Events, "[failed]")
}

// Other logs keep each round as long as an fsync, so that an append extends the flush in every one.
func TestRefusedFlushEnds(t *testing.T) {
	l := newJournaledLog(t)
	s := l.scheduler
	l.overlap(1)
	want(t, "roll", l.f.Log.Roll(), nil) // the journal takes no new segment
	for i := 0; len(s.rounds.running) > 0; i++ {
		want(t, "few rounds", i < 4, true)
		l.write()
		if s.rounds.next != nil {
			s.commit(s.takeRound())
		}
		s.finishRound(s.rounds.running[0], nil)
	}
	l.drain()
	want(t, "flushed", l.Flushed(), l.End())
}

func TestLargeFlushIsNotRepeated(t *testing.T) {
	l := newJournaledLog(t)
	for before := l.Written(); l.Written()-before <= maxExtensionBytes; {
		l.write()
	}
	l.StepStart()
	want(t, "rounds", len(l.overlap(3)), 1)
}

// Rounds finish in any order, and some find the journal full.
func TestExtendedFlushesUnderNoise(t *testing.T) {
	full := int64(0)
	for seed := range uint64(20) {
		l, random := newJournaledLog(t), rand.New(rand.NewPCG(seed, 0))
		s, durable := l.scheduler, l.End()
		for range 1000 {
			s.rounds.maintainAt = time.Hour
			switch running := s.rounds.running; random.IntN(4) {
			case 0:
				l.write()
			case 1:
				l.StepStart()
			case 2:
				if i := random.IntN(len(running) + 1); i < len(running) && running[i] != s.rounds.next {
					durable = max(durable, running[i].ends[0])
					s.finishRound(running[i], nil)
				} else if len(s.running) > 0 && s.running[0].stepped != nil {
					durable = max(durable, s.running[0].stepped.to)
					l.StepDone()
				}
			case 3:
				l.iterate()
				want(t, "flushed", l.Flushed(), durable)
			}
		}
		l.drain()
		want(t, "flushed in the end", l.Flushed(), l.End())
		want(t, "running in the end", l.Running(), false)
		want(t, "dirty bytes", s.DirtyBytes(), 0)
		full += s.journal.Stats().Full
	}
	want(t, "the journal was full", full > 0, true)
}

func TestLogJoinsARoundOnce(t *testing.T) {
	l := newJournaledLog(t)
	l.overlap(1)
	for range 3 {
		l.write()
	}
	want(t, "logs that wait for the next round", l.scheduler.Waiting(), 1)
}

func TestLargeFlushBypassesJournalOnlyWithAFreeSlot(t *testing.T) {
	f := func(slotTaken bool, wantRounds int) {
		t.Helper()
		l := newJournaledLog(t)
		if slotTaken {
			want(t, "acquired", l.scheduler.acquire(new(Log), 0), true)
		}
		for before := l.Written(); l.Written()-before < minBypassBytes; {
			a := l.f.Append(0)
			l.Appended(a.Last+1, a.Bytes, l.f.Runtime.Now())
		}
		l.iterate()
		want(t, "rounds", len(l.scheduler.rounds.running), wantRounds)
		l.drain()
		want(t, "flushed", l.Flushed(), l.End())
	}

	f(false, 0)
	f(true, 1)
}

func TestCancelledLogLeavesNoRound(t *testing.T) {
	for _, waiting := range []bool{false, true} {
		l := newJournaledLog(t)
		l.overlap(3)
		if waiting {
			l.write()
		}
		l.StepCancel()
		want(t, "rounds and waiting logs", []int{len(l.scheduler.rounds.running), l.scheduler.Waiting()}, "[0 0]")
	}
}
