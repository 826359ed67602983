package sdnotify

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// A Loop is a goroutine that must keep running.
type Loop struct {
	Name    string
	Timeout time.Duration               // how long it may be unresponsive; at least the ping interval
	Probe   func(context.Context) error // returns once the loop has made progress

	lastSeen atomic.Int64 // time since the watchdog's start
}

// A watchdog pings systemd while every loop responds.
type watchdog struct {
	loops []*Loop
	*Notifier
	start time.Time
}

func (w *watchdog) run(ctx context.Context) {
	w.start = time.Now()
	var probes sync.WaitGroup
	defer probes.Wait()
	for _, p := range w.loops {
		probes.Go(func() { w.probe(ctx, p) })
	}
	was := ""
	for {
		wait := w.Interval
		stuck := strings.Join(w.stuck(w.mono()), ", ")
		if stuck == "" {
			w.notify("WATCHDOG=1")
		} else {
			wait = w.Interval / 8 // it may recover before systemd gives up
		}
		if stuck != was {
			w.report(stuck)
		}
		was = stuck
		if !task.Sleep(ctx, wait) {
			return
		}
	}
}

func (w *watchdog) mono() time.Duration { return time.Since(w.start) }

func (w *watchdog) probe(ctx context.Context, p *Loop) {
	for p.Probe(ctx) == nil {
		p.lastSeen.Store(int64(w.mono()))
		if !task.Sleep(ctx, w.Interval/4) {
			return
		}
	}
}

// stuck returns the loops that have exceeded their time-out.
func (w *watchdog) stuck(mono time.Duration) (names []string) {
	for _, p := range w.loops {
		if mono-time.Duration(p.lastSeen.Load()) > max(p.Timeout, w.Interval) {
			names = append(names, p.Name)
		}
	}
	return names
}

func (w *watchdog) report(stuck string) {
	if stuck == "" {
		w.Log.Info("all main loops respond again")
		return
	}
	w.Log.Error("a main loop is stuck; withholding the watchdog ping", "loops", stuck)
}
