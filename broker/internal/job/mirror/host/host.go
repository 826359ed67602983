package host

import (
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	TickEvery   = 200 * time.Millisecond // between the retries of fetchers and reconcilers
	maxRequests = 256                    // administrative ones under way
)

const (
	RetryDelay = 500 * time.Millisecond
	// MaxDeletes bounds the items that one command deletes.
	MaxDeletes = 1000
)

// StalledAfter is well above the time that a failover in either cluster takes.
const StalledAfter = 30 * time.Second

// A Host is a broker as the mirrors see it, with the queues that they share.
type Host struct {
	Config
	// Each partition, connection and admitted request has one job at a time, which
	// bounds both queues.
	Serial, Pool *work.Queue
	Coroutines   *task.Group // on serial
	requests     *mem.Budget
	Closed       atomic.Bool
	Erased       *ErasedIndex
}

// New adds two queues to c.Work.
func New(c Config) *Host {
	s := &Host{Config: c, requests: mem.NewBudget(maxRequests), Erased: newErasedIndex(c.Image)}
	s.Serial = c.Work.NewQueue("mirror", 1, math.MaxInt32)
	s.Pool = c.Work.NewDetachedQueue("mirror data", min(runtime.GOMAXPROCS(0), 16), math.MaxInt32)
	s.Coroutines = s.Serial.NewGroup()
	return s
}

// Post runs f on the serial queue. Any goroutine may call it.
func (s *Host) Post(f func()) { s.Serial.Submit(f, nil) }

// Then returns a callback that continues with f on the serial queue.
func (s *Host) Then(f func(error)) func(error) {
	return func(err error) { s.Post(func() { f(err) }) }
}

// GoCommit submits a command, and calls done on the serial queue.
func (s *Host) GoCommit(by Submit, cmd coord.Command, done func(error)) {
	by(cmd, func(_ coord.Result, err error) { s.Then(done)(err) })
}

// Commit submits a command and waits for its outcome.
func (s *Host) Commit(co *task.Coro, by Submit, cmd coord.Command) error {
	_, err := task.Await(co, func(done func(coord.Result, error)) { by(cmd, done) })
	return err
}

// PutAll commits ops in as many commands as they need, so not atomically.
func (s *Host) PutAll(co *task.Coro, submit Submit, ops []coord.Op) error {
	return Each(co, slices.Collect(slices.Chunk(ops, MaxDeletes)), func(co *task.Coro, ops []coord.Op) error {
		return s.Commit(co, submit, coord.Put{Ops: ops})
	})
}

// Admit runs a request on the serial queue, unless too many are under way.
func (s *Host) Admit(run func(*task.Coro) error, done func(error)) {
	if !s.requests.TryTake(1) {
		done(ErrBusy)
		return
	}
	s.Coroutines.Go(run, func(err error) {
		s.requests.Give(1)
		done(err)
	})
}

// Request is Admit with current metadata.
func (s *Host) Request(done func(error), run func(*task.Coro) error) {
	s.Admit(func(co *task.Coro) error {
		return co.Steps(func(co *task.Coro) error { return co.Wait(s.Barrier) }, run)
	}, func(err error) {
		if wire.CodeOf(err) == wire.CodeConflict {
			err = wire.Errorf(wire.CodeBusy, "the mirror changed during the request")
		}
		done(err)
	})
}

// CallPeer sends req to a broker of this cluster. The response must have no byte slices.
func (s *Host) CallPeer(co *task.Coro, node wire.NodeID, req, resp wire.Message) error {
	return co.Wait(func(done func(error)) { s.Net.Call(node, peernet.Service, req, resp, done) })
}

// OnPool waits while the pool runs f.
func (s *Host) OnPool(co *task.Coro, f func() error) error {
	return co.Wait(func(done func(error)) {
		s.Pool.Submit(func() { done(f()) }, func() { done(task.ErrPanic) })
	})
}

// MaxParallel is how many calls of each run at a time.
const MaxParallel = 16

// Each calls f for all items, and returns the first error.
func Each[T any](co *task.Coro, items []T, f func(*task.Coro, T) error) error {
	return task.Each(co, MaxParallel, items, f)
}

// OnSuccess returns a callback that passes an error to fail, and otherwise calls f.
func OnSuccess(fail func(error), f func()) func(error) {
	return func(err error) {
		if err != nil {
			fail(err)
			return
		}
		f()
	}
}
