package work

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
)

func newSet(now *mem.Now) *Set {
	return NewSet(func() mem.Now { return *now }, slog.New(slog.DiscardHandler))
}

func TestQueueOrderBoundAndPanic(t *testing.T) {
	s, got := newSet(new(mem.Now)), ""
	q := s.NewQueue("q", 1, 2)
	q.Submit(func() { panic("x") }, func() { got += "a" })
	q.Submit(func() { got += "b" }, nil)
	if q.Submit(func() { got += "!" }, nil) {
		t.Fatal("a full queue took a job")
	}
	task := q.NewTask(func() { got += "c" })
	task.Wake()
	task.Wake()
	if s.Drain(); got != "abc" {
		t.Fatalf("ran %q", got)
	}
}

func TestEverySurvivesPanics(t *testing.T) {
	var now mem.Now
	s, runs := newSet(&now), 0
	s.Every(s.NewQueue("q", 1, 1), time.Second, func() { runs++; panic("x") })
	for ; now.Mono <= 3*time.Second; now.Mono += time.Second / 2 {
		s.Drain()
	}
	if runs != 3 {
		t.Fatalf("%d runs in three periods", runs)
	}
}

func TestWakeDuringRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSet(new(mem.Now))
		go s.Run(t.Context())
		var runs atomic.Int32
		release := make(chan struct{})
		task := s.NewQueue("q", 4, 1).NewTask(func() { runs.Add(1); <-release })
		for range 3 {
			task.Wake()
			synctest.Wait()
		}
		if runs.Load() != 1 {
			t.Errorf("%d concurrent runs", runs.Load())
		}
		close(release)
		if synctest.Wait(); runs.Load() != 2 {
			t.Errorf("%d runs, want 2", runs.Load())
		}
	})
}

func TestTryRunExcludesOtherRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSet(new(mem.Now))
		go s.Run(t.Context())
		var runs atomic.Int32
		task := s.NewQueue("q", 4, 1).NewTask(func() { runs.Add(1) })
		ran := task.TryRun(func() {
			task.Wake()
			if synctest.Wait(); runs.Load() != 0 || task.TryRun(func() {}) {
				t.Error("two runs overlap")
			}
		})
		if synctest.Wait(); !ran || runs.Load() != 1 {
			t.Errorf("TryRun returned %v, and %d runs followed", ran, runs.Load())
		}
	})
}

func TestPeriodicJobsShareWakeUps(t *testing.T) {
	var now mem.Now
	s := newSet(&now)
	for _, ms := range []time.Duration{50, 250, 1000, 1000, 3000} {
		now.Mono += 7 * time.Millisecond
		s.Every(s.NewQueue("q", 1, 1), ms*time.Millisecond, func() { now.Mono += time.Millisecond })
	}
	wakeUps := 0
	for ; now.Mono < 10*time.Second; wakeUps++ {
		now.Mono = s.Wheel().Advance(now.Mono)
		s.Drain()
	}
	if wakeUps != 200 {
		t.Errorf("got %d wake-ups, want the 200 of the shortest period", wakeUps)
	}
}
