package task

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"
)

// Await starts an operation and suspends co until the operation calls done, on any goroutine.
// Only the first call counts. Other jobs may run even if it comes before start returns.
func Await[T any](co *Coro, start func(done func(T, error))) (T, error) {
	var (
		value    T
		failure  error
		called   atomic.Bool
		arrivals atomic.Int32
	)
	// If start panics, its callback must not end a later wait.
	arrive := func() {
		if arrivals.Add(1) == 2 {
			co.wake()
		}
	}
	start(func(v T, err error) {
		if !called.Swap(true) {
			value, failure = v, err
			arrive()
		}
	})
	arrive()
	if !co.yield(struct{}{}) {
		panic(cancellation{})
	}
	return value, failure
}

// AwaitWithin is Await that fails with late once limit has passed. The operation then goes on.
func AwaitWithin[T any](co *Coro, limit time.Duration, late error, start func(done func(T, error))) (T, error) {
	return Await(co, func(done func(T, error)) {
		cancel := co.group.executor.After(limit, func() { done(*new(T), late) })
		start(func(v T, err error) {
			cancel()
			done(v, err)
		})
	})
}

// NoValue adapts an operation whose only result is an error.
func NoValue(start func(done func(error))) func(done func(struct{}, error)) {
	return func(done func(struct{}, error)) {
		start(func(err error) { done(struct{}{}, err) })
	}
}

// Wait is Await for an operation whose only result is an error.
func (co *Coro) Wait(start func(done func(error))) error {
	_, err := Await(co, NoValue(start))
	return err
}

// Yield lets the executor's other jobs run.
func (co *Coro) Yield() { co.Wait(func(done func(error)) { done(nil) }) }

// Sleep waits for d. It yields even if d is not positive.
func (co *Coro) Sleep(d time.Duration) {
	if d <= 0 {
		co.Yield()
		return
	}
	co.Wait(func(done func(error)) { co.group.executor.After(d, func() { done(nil) }) })
}

// Steps calls the steps in order, up to the first that fails.
func (co *Coro) Steps(steps ...func(*Coro) error) error {
	for _, step := range steps {
		if err := step(co); err != nil {
			return err
		}
	}
	return nil
}

// Each calls f for all items, on up to limit new coroutines, and waits for them. A failure stops
// no other call. Each returns the earliest.
func Each[T any](co *Coro, limit int, items []T, f func(*Coro, T) error) error {
	if len(items) == 0 {
		return nil
	}
	var (
		taken, ended atomic.Int64
		mu           sync.Mutex
		first        error
	)
	work := func(co *Coro) error {
		for n := taken.Add(1); n <= int64(len(items)); n = taken.Add(1) {
			err := co.Try(func() error { return f(co, items[n-1]) })
			mu.Lock()
			first = cmp.Or(first, err)
			mu.Unlock()
		}
		return nil
	}
	workers := int64(min(max(limit, 1), len(items)))
	return co.Wait(func(done func(error)) {
		for range workers {
			co.group.Go(work, func(error) {
				if ended.Add(1) == workers {
					done(first)
				}
			})
		}
	})
}
