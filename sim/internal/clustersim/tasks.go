package clustersim

import (
	"context"
	"iter"
	"net"
	"slices"
	"time"
)

// A task is a goroutine of a broker that runs as a coroutine; see package task.
type task struct {
	resume  func() (struct{}, bool)
	abort   func()
	yield   func(struct{}) bool
	ready   func() bool // what it waits for
	running bool
	ended   bool
}

// Go starts f in a later step.
func (p *process) Go(f func()) {
	if p.dead {
		return
	}
	t := &task{ready: func() bool { return true }}
	t.resume, t.abort = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		f()
	})
	p.tasks = append(p.tasks, t)
	p.wake()
}

// Until suspends the running task.
func (p *process) Until(ready func() bool) bool {
	if p.dead || ready() {
		return !p.dead
	}
	t := p.tasks[slices.IndexFunc(p.tasks, func(t *task) bool { return t.running })]
	t.ready = ready
	return t.yield(struct{}{})
}

// Sleep suspends the running task for d, or until the next poll after that.
func (p *process) Sleep(d time.Duration) bool {
	end := p.now().Mono + d
	return p.Until(func() bool { return p.now().Mono >= end })
}

// runTasks resumes a random subset of the tasks that are ready, and reports whether any was.
func (p *process) runTasks() (found bool) {
	for _, t := range p.tasks {
		if !t.ready() {
			continue
		}
		if found = true; !p.c.OneIn("tasks", 4) {
			t.running = true
			_, suspended := t.resume()
			t.running, t.ended = false, !suspended
		}
	}
	p.tasks = slices.DeleteFunc(p.tasks, func(t *task) bool { return t.ended })
	return found
}

// endTasks lets the tasks of a dead process return.
func (p *process) endTasks() {
	for _, t := range p.tasks {
		t.abort()
	}
	for _, f := range p.atExit {
		f()
	}
	p.tasks, p.atExit = nil, nil
}

// AtExit implements task.Process.
func (p *process) AtExit(f func()) { p.atExit = append(p.atExit, f) }

// DialContext lets p be its broker's Env.Dial. The broker connects through Env.Connect.
func (p *process) DialContext(context.Context, string, string) (net.Conn, error) {
	return nil, errRefused
}
