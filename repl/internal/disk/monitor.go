package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
)

// ErrUnresponsive is the failure of a disk that hangs.
var ErrUnresponsive = errors.New("the disk is unresponsive")

// ShortageRetry is the pause after an append or a log edit ran out of space or descriptors.
const ShortageRetry = time.Second

// Limits say how long a flush may take before its directory is slow, or failed.
type Limits struct{ SlowAfter, FailAfter time.Duration }

// An Observer is notified of changes in health, on any goroutine. It must not block.
type Observer interface {
	// DiskSlow is called each time the directory becomes slow.
	DiskSlow(took time.Duration)
	// DiskFailed is called once. writeNote records the failure on the disk, and may hang.
	DiskFailed(err error, writeNote func())
}

// A Monitor holds the health of one directory. It is safe for concurrent use.
// Times are on the monotonic clock.
type Monitor struct {
	rt       *sched.Runtime
	dir      *storage.Dir
	limits   Limits
	observer Observer

	err       atomic.Pointer[error] // why it failed; set once
	failed    chan struct{}         // closed after err is set
	fullUntil atomic.Int64          // when the last lack of space stops counting

	// Written by Check.
	slow      atomic.Bool  // a flush has exceeded SlowAfter
	delay     atomic.Int64 // the age of the oldest running flush or append
	checkedAt atomic.Int64 // when Check last ran
	resumedAt atomic.Int64 // when it last found that the process had been paused

	// What storage.Dir.Waiting last returned, and since when.
	mu          sync.Mutex
	oldestCall  uint64 // identifies the call that has waited longest; 0: none waits
	oldestSince time.Duration
	completed   uint64 // counts the calls that have returned
	completedAt time.Duration
}

// NewMonitor returns the monitor of a healthy directory.
func NewMonitor(rt *sched.Runtime, dir *storage.Dir, limits Limits, o Observer) *Monitor {
	return &Monitor{rt: rt, dir: dir, limits: limits, observer: o, failed: make(chan struct{})}
}

// Dir returns the directory.
func (m *Monitor) Dir() *storage.Dir { return m.dir }

// Err returns why the directory failed, or nil.
func (m *Monitor) Err() error {
	if err := m.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Failed returns a channel that is closed when the directory fails.
func (m *Monitor) Failed() <-chan struct{} { return m.failed }

// Fail fails the directory. It does not block, so an event loop may call it.
func (m *Monitor) Fail(err error) {
	if !m.err.CompareAndSwap(nil, &err) {
		return
	}
	writeNote := m.dir.Condemn(err)
	close(m.failed)
	m.observer.DiskFailed(err, writeNote)
}

// FailOnPanic is deferred by work that serves all partitions of the directory.
func (m *Monitor) FailOnPanic(what string) {
	if v := recover(); v != nil {
		m.rt.Log.Error("panic in a directory's "+what, "dir", m.dir.Path(), "err", v, slog.String("stack", string(debug.Stack())))
		m.Fail(fmt.Errorf("panic in its %s: %v", what, v))
	}
}

// IsFull reports whether err is a lack of space. If an fsync returned it, it is
// a failed fsync instead.
func IsFull(err error) bool {
	return !errors.Is(err, storage.ErrSync) &&
		(errors.Is(err, storage.ErrDiskFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// NoteFull marks the directory as full if err says so. The mark outlasts the
// pause between a follower's attempts.
func (m *Monitor) NoteFull(err error, now mem.Now) {
	if IsFull(err) {
		m.fullUntil.Store(int64(now.Mono + 2*ShortageRetry))
	}
}

// Full reports whether the directory has recently run out of space.
func (m *Monitor) Full() bool { return int64(m.rt.Mono()) < m.fullUntil.Load() }

// Slow reports whether a flush was overdue at the last Check.
func (m *Monitor) Slow() bool { return m.slow.Load() }

// Delay returns the age of the oldest running flush or append at the last Check.
func (m *Monitor) Delay() time.Duration { return time.Duration(m.delay.Load()) }

// Stalled reports whether a flush or an append was overdue at the last Check.
func (m *Monitor) Stalled() bool { return m.Delay() > m.limits.SlowAfter }

// Check updates the health. flushStart is when the oldest running flush began, or
// now; appendAge is the age of the oldest running append, which never fails a
// directory. Check also sees the fsyncs that other packages make in the directory.
//
// If the process or its machine was paused for half of FailAfter, the elapsed
// time says nothing about the disk, and the timeout starts again.
func (m *Monitor) Check(now mem.Now, flushStart, appendAge time.Duration) {
	if err := m.dir.Failed(); err != nil {
		m.Fail(err)
	}
	since, progressAt := m.OldestSync(now, flushStart)
	took := now.Mono - since
	m.delay.Store(int64(max(took, appendAge)))
	late := took > m.limits.SlowAfter
	if was := m.slow.Swap(late); late && !was {
		m.observer.DiskSlow(took)
	}
	if last := m.checkedAt.Swap(int64(now.Mono)); now.Mono-time.Duration(last) > m.limits.FailAfter/2 {
		m.resumedAt.Store(int64(now.Mono))
	}
	if now.Mono-max(progressAt, time.Duration(m.resumedAt.Load())) > m.limits.FailAfter {
		m.Fail(fmt.Errorf("%w: a flush has not returned for %v", ErrUnresponsive, took))
	}
}

// OldestSync returns when the oldest running flush or other fsync began, and when
// the disk last made progress. A large flush consists of many calls, so a slow
// disk makes progress and a hung one does not. flushStart is as for Check.
func (m *Monitor) OldestSync(now mem.Now, flushStart time.Duration) (since, progressAt time.Duration) {
	call, completed := m.dir.Waiting()
	m.mu.Lock()
	defer m.mu.Unlock()
	if call != m.oldestCall {
		m.oldestCall, m.oldestSince = call, now.Mono
	}
	if completed != m.completed && !m.rt.Manual() { // the calls of a simulated flush return at once
		m.completed, m.completedAt = completed, now.Mono
	}
	since, progressAt = flushStart, max(flushStart, m.completedAt)
	if call != 0 {
		since, progressAt = min(since, m.oldestSince), min(progressAt, m.oldestSince)
	}
	return since, progressAt
}

// Waits returns the age of the oldest running flush or call, and for how much of that time
// the disk has completed no other. flushStart is as for Check.
func (m *Monitor) Waits(now mem.Now, flushStart time.Duration) (busy, stalled time.Duration) {
	since, _ := m.OldestSync(now, flushStart)
	m.mu.Lock()
	defer m.mu.Unlock()
	return now.Mono - since, now.Mono - max(since, m.completedAt)
}
