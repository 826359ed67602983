package sched

import (
	"sync"
)

// maxWorkers bounds the goroutines of one worker pool.
const maxWorkers = 8

// A Pool runs disk work in order of arrival. Each partition, and each of its
// followers, submits one piece at a time, which bounds the queue.
type Pool struct {
	rt *Runtime

	mu      sync.Mutex
	queue   []func()
	workers int // positive while the queue is not empty
}

// NewPool returns a pool. It has goroutines only while it has work.
func NewPool(rt *Runtime) *Pool { return &Pool{rt: rt} }

// Submit queues f without blocking.
func (p *Pool) Submit(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = append(p.queue, f)
	if p.workers < maxWorkers {
		p.workers++
		p.rt.Spawn(func() {
			for f := p.next(); f != nil; f = p.next() {
				f()
			}
		})
	}
}

// next returns nil, and ends the calling worker, if the queue is empty.
func (p *Pool) next() (f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		p.workers--
		return nil
	}
	f, p.queue[0] = p.queue[0], nil
	p.queue = p.queue[1:]
	return f
}
