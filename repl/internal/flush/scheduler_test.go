package flush

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var want = logtest.Want

// dirtyLog returns a log in sync mode with one unflushed record, whose flush is planned.
func dirtyLog(t *testing.T) (*logtest.Fixture, *Log) {
	f := logtest.New(t)
	l := NewScheduler(f.Runtime, f.Disk, 1, 10).newLog(logtest.Name.ID, f.Log, Policy{Mode: Sync}, f.Guard, f)
	l.Appended(1, f.Append(0).Bytes, at(0))
	due, _ := l.Plan(false, at(0))
	want(t, "due", due, true)
	return f, l
}

func TestFlushCountsOnceCollected(t *testing.T) {
	f, l := dirtyLog(t)
	l.Start()
	l.StepStart()
	want(t, "collected early", l.Collect(false, at(0)), false)
	later := f.Append(0).Bytes
	l.Appended(2, later, at(0))
	l.StepDone()
	want(t, "counted early", l.Counted(), 0)
	want(t, "collected", l.Collect(false, at(0)), true)
	want(t, "counted", l.Counted(), 1)
	want(t, "dirty bytes", l.scheduler.DirtyBytes(), later)
}

func TestFailedFsyncIsFinal(t *testing.T) {
	for _, err := range []error{syscall.EIO, syscall.ENOSPC} {
		f, l := dirtyLog(t)
		f.FS.Fail(vfs.OpSync, 1, err)
		l.Start()
		l.StepStart()
		l.StepDone()
		want(t, "collected", l.Collect(false, at(0)), false)
		want(t, "events", f.Events, "[failed]")
		want(t, "plan", fmt.Sprint(l.Plan(true, at(5000))), "false 0s")
	}
}

func TestShortageIsRetried(t *testing.T) {
	f, l := dirtyLog(t)
	l.complete(result{err: syscall.EMFILE}, at(0))
	want(t, "collected", l.Collect(false, at(0)), false)
	want(t, "directory", f.Disk.Err(), nil)
	want(t, "plan", fmt.Sprint(l.Plan(true, at(99))), "false 100ms")
	want(t, "plan", fmt.Sprint(l.Plan(true, at(100))), "true 0s")
}

func TestOfflineLogFreesDirtyLimit(t *testing.T) {
	_, l := dirtyLog(t)
	want(t, "over the limit", l.scheduler.OverDirtyLimit(), true)
	l.Abandon()
	want(t, "over the limit", l.scheduler.OverDirtyLimit(), false)
}

func TestSlotAlternatesBetweenQueues(t *testing.T) {
	s := NewScheduler(sched.NewRuntime(new(mem.Clock), nil), logtest.New(t).Disk, 1, 0)
	logs := make([]Log, 5)
	for i := range logs {
		logs[i].id.Partition, logs[i].background = int32(i), i < 3
		want(t, "acquired", s.acquire(&logs[i], 0), i == 0)
	}
	var order []int32
	for l := &logs[0]; l != nil; l = s.release(l, 0) {
		order = append(order, l.id.Partition)
	}
	want(t, "order", order, "[0 3 1 4 2]")
}

func TestMergingNeedsABurst(t *testing.T) {
	f := func(m merger, gap time.Duration, merged bool) {
		t.Helper()
		m.minLogs = minMerged
		for i := range time.Duration(minMerged) {
			want(t, "accepted", m.offer(nil, false, i*gap), merged && i == minMerged-1)
		}
	}

	f(merger{}, time.Millisecond, true)
	f(merger{}, 10*time.Millisecond, false)
	f(merger{pausedUntil: time.Second}, time.Millisecond, false)
}

// A closed log leaves the merger, and another's syncfs covers only what preceded it.
func TestSteppedMerge(t *testing.T) {
	f := logtest.New(t)
	s := NewScheduler(f.Runtime, f.Disk, 1, 0)
	l := s.newLog(logtest.Name.ID, f.Log, Policy{}, f.Guard, f)
	closed := s.newLog(logtest.Name.ID, f.Log, Policy{}, f.Guard, f)
	bytes := f.Append(0).Bytes
	f.Runtime.Advance(at(1000))
	for _, l := range []*Log{l, closed} {
		l.Appended(1, bytes, at(0))
		l.Plan(false, at(1000))
		l.Start()
	}
	closed.StepCancel()
	l.StepStart()
	want(t, "waiting before the syncfs is due", s.Waiting(), 1)

	f.Runtime.Advance(at(1250))
	f.FS.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpSyncVolume {
			l.Appended(2, f.Append(0).Bytes, at(1250))
		}
	})
	l.StepStart()
	l.StepDone()
	want(t, "collected", l.Collect(false, at(1250)), true)
	want(t, "flushed and end", fmt.Sprint(l.Flushed(), l.End()), "1 2")
}

// A syncfs may take long. But a busy log that left it in each iteration would never be flushed.
func TestOnlyAnAwaitedFlushLeavesTheMerger(t *testing.T) {
	f := logtest.New(t)
	s := NewScheduler(f.Runtime, f.Disk, 1, 0)
	l := s.newLog(logtest.Name.ID, f.Log, Policy{}, f.Guard, f)
	l.Appended(1, f.Append(0).Bytes, at(0))
	now := f.Pass(asyncEvery)
	plan := func(awaited bool) string {
		due, _ := l.Plan(awaited, now)
		if due {
			l.Start()
		}
		return fmt.Sprintf("due %t, %d to merge", due, len(s.merger.logs))
	}
	want(t, "by age", plan(false), "due true, 1 to merge")
	want(t, "again", plan(false), "due false, 1 to merge")
	want(t, "awaited", plan(true), "due true, 0 to merge")
	l.StepStart()
	l.StepDone()
	want(t, "collected", l.Collect(false, now), true)
}

func (s *Scheduler) newLog(id wire.PartitionID, log *storage.Log, p Policy, guard *sched.Guard, loop Loop) *Log {
	l := new(Log)
	l.Init(s, id, log, p, guard, loop)
	return l
}
