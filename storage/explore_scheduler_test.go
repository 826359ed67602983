package storage

import (
	"slices"
	"sync/atomic"
	"testing/synctest"
)

// A scheduler runs goroutines one at a time, in an order that depends only on the delays
// that they ask for. It needs a synctest bubble.
//
// Storage holds locks across disk calls. They are channels of one token, and releasing one
// would start the next waiter beside the releaser. So the scheduler queues a relay behind
// each holder and waiter, which takes the token. Passing it on is a step of its own.
type scheduler struct {
	now    int64
	tasks  int      // that have not returned
	paused []*pause // ascending by until
	locks  []*scheduledLock
}

type pause struct {
	until  int64
	ready  func() bool // nil: always
	resume chan struct{}
}

type scheduledLock struct {
	token  chan struct{}
	relays int         // that hold the token or wait for it
	taken  atomic.Bool // by a relay
}

// addLocks registers locks, before a second task can use them.
func (s *scheduler) addLocks(tokens ...chan struct{}) {
	for _, token := range tokens {
		s.locks = append(s.locks, &scheduledLock{token: token})
	}
}

// start adds a task, which begins after the caller has paused.
func (s *scheduler) start(task func()) {
	p := s.enqueue(s.now, nil)
	s.tasks++
	go func() {
		<-p.resume
		task()
		s.tasks--
	}()
}

// sleep lets the tasks run that are due within the delay.
func (s *scheduler) sleep(delay int64) {
	until := s.now + delay
	if i := s.next(); s.unpaused() == 1 && (i < 0 || s.paused[i].until > until) {
		s.now = until
		return
	}
	<-s.enqueue(until, nil).resume
}

// await lets other tasks run until ready is true.
func (s *scheduler) await(ready func() bool) {
	if !ready() {
		<-s.enqueue(s.now, ready).resume
	}
}

func (s *scheduler) enqueue(until int64, ready func() bool) *pause {
	p := &pause{until, ready, make(chan struct{})}
	i := len(s.paused)
	for i > 0 && s.paused[i-1].until > until {
		i--
	}
	s.paused = slices.Insert(s.paused, i, p)
	return p
}

// next returns the index of the pause to end next, or -1.
func (s *scheduler) next() int {
	return slices.IndexFunc(s.paused, func(p *pause) bool { return p.ready == nil || p.ready() })
}

// unpaused counts the tasks that run or wait for a lock.
func (s *scheduler) unpaused() int { return s.tasks - len(s.paused) }

// run runs all tasks to their end. It returns false at a deadlock.
func (s *scheduler) run() bool {
	for s.resumeTask() {
		for s.passLock() {
			s.queueRelays(true)
		}
	}
	return s.tasks == 0
}

func (s *scheduler) resumeTask() bool {
	i := s.next()
	if i < 0 {
		return false
	}
	p := s.paused[i]
	s.paused = slices.Delete(s.paused, i, i+1)
	s.now = max(s.now, p.until)
	unpaused := s.unpaused()
	close(p.resume)
	synctest.Wait()
	s.queueRelays(s.unpaused() == unpaused)
	return true
}

// passLock releases one token that a relay has taken, if there is one.
func (s *scheduler) passLock() bool {
	for _, l := range s.locks {
		if !l.taken.Load() {
			continue
		}
		l.taken.Store(false)
		l.relays--
		<-l.token
		synctest.Wait()
		return true
	}
	return false
}

// queueRelays puts a relay behind the task of the last step, if that has taken a lock or
// may be waiting for one.
func (s *scheduler) queueRelays(mayWait bool) {
	for _, l := range s.locks {
		if len(l.token) == 0 || l.taken.Load() || l.relays > 0 && !mayWait {
			continue
		}
		l.relays++
		go func() {
			l.token <- struct{}{}
			l.taken.Store(true)
		}()
		synctest.Wait()
	}
}
