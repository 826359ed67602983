package task

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

var errFailed = errors.New("failed")

// parallel runs every job on a goroutine of its own.
type parallel struct{ panics atomic.Int32 }

func (*parallel) Post(f func())  { go f() }
func (p *parallel) Panicked(any) { p.panics.Add(1) }

func (*parallel) After(d time.Duration, f func()) func() {
	timer := time.AfterFunc(d, f)
	return func() { timer.Stop() }
}

// manual runs its jobs in drain.
type manual struct {
	parallel
	jobs []func()
}

func (m *manual) Post(f func()) { m.jobs = append(m.jobs, f) }

func (m *manual) drain() {
	for ; len(m.jobs) > 0; m.jobs = m.jobs[1:] {
		m.jobs[0]()
	}
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func sleep(co *Coro) error {
	co.Sleep(time.Second)
	return nil
}

func fail(*Coro) error  { return errFailed }
func crash(*Coro) error { panic([]string{"not comparable"}) }

func each(limit int, steps ...func(*Coro) error) func(*Coro) error {
	return func(co *Coro) error {
		return Each(co, limit, steps, func(co *Coro, step func(*Coro) error) error { return step(co) })
	}
}

func TestWaits(t *testing.T) {
	f := func(name string, want error, seconds time.Duration, panics int32, steps ...func(*Coro) error) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, began, result := new(parallel), time.Now(), make(chan error)
				NewGroup(e).Go(func(co *Coro) error { return co.Steps(steps...) }, func(err error) { result <- err })
				equal(t, "result", <-result, want)
				equal(t, "duration", time.Since(began), seconds*time.Second)
				equal(t, "panics", e.panics.Load(), panics)
			})
		})
	}
	after := func(d time.Duration) func(func(error)) {
		return func(done func(error)) { time.AfterFunc(d, func() { done(nil) }) }
	}
	withinSecond := func(d time.Duration, late error) func(*Coro) error {
		return func(co *Coro) error {
			_, err := AwaitWithin(co, time.Second, late, NoValue(after(d)))
			return err
		}
	}
	crashInStart := func(co *Coro) error {
		return co.Wait(func(done func(error)) {
			after(time.Millisecond)(done)
			crash(co)
		})
	}
	racing := func(co *Coro) error { return co.Wait(func(done func(error)) { go done(nil) }) }

	f("steps stop at a failure", errFailed, 1, 0, sleep, fail, sleep)
	f("panic", ErrPanic, 1, 1, sleep, crash)
	f("in time", nil, 0, 0, withinSecond(0, errFailed))
	f("too late", errFailed, 1, 0, withinSecond(time.Hour, errFailed))
	f("a late callback ends no other wait", nil, 2, 0, withinSecond(1500*time.Millisecond, nil), sleep)
	f("nor does that of a start that panicked", ErrPanic, 1, 1, each(1, crashInStart, sleep))
	f("no items", nil, 0, 0, each(2))
	f("fan-out is bounded", nil, 3, 0, each(2, sleep, sleep, sleep, sleep, sleep))
	f("fan-out outlasts failures", errFailed, 1, 1, each(1, fail, crash, sleep))
	f("callbacks race with the suspension", nil, 0, 0, each(8, slices.Repeat([]func(*Coro) error{racing}, 2000)...))
}

// The bubble fails if a coroutine is left.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := new(manual)
		g := NewGroup(e)
		var unwound []string
		start := func(name string, f func(*Coro) error) {
			g.Go(func(co *Coro) error {
				defer func() { unwound = append(unwound, name) }()
				return f(co)
			}, func(err error) { t.Errorf("%s ended with %v, want no call of done", name, err) })
		}
		var callbacks []func(error)
		hang := func(co *Coro) error {
			return co.Wait(func(done func(error)) { callbacks = append(callbacks, done) })
		}
		start("woken", hang)
		start("waiting", hang)
		start("parent", each(2, hang, hang, crash))
		e.drain()
		start("running", func(co *Coro) error {
			callbacks[0](nil)
			g.Close()
			return hang(co)
		})
		start("not started", hang)
		e.drain()
		for _, done := range callbacks {
			done(nil)
		}
		e.drain()
		equal(t, "unwound", unwound, []string{"woken", "waiting", "parent", "running"})
		equal(t, "panics", e.panics.Load(), 0)
	})
}

func TestBlock(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n, err := Block(ctx, nil, nil, func(done func(int, error)) { go done(7, errFailed) })
	equal(t, "result", []any{n, err}, []any{7, errFailed})
	cancel()
	never := func(func(int, error)) {}
	_, err = Block(ctx, nil, nil, never)
	equal(t, "cancelled", err, context.Canceled)
	_, err = Block(ctx, nil, errFailed, never)
	equal(t, "cancelled with the caller's error", err, errFailed)
}

func TestLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		began := time.Now()
		err := Limited(100, 10, func(i int) error {
			calls.Add(1)
			switch i {
			case 27:
				time.Sleep(time.Millisecond)
				return context.Canceled
			case 23:
				time.Sleep(time.Second)
				return errFailed
			}
			time.Sleep(time.Second)
			return nil
		})
		equal(t, "error, calls and time", []any{err, calls.Load(), time.Since(began)}, []any{errFailed, int64(30), 3 * time.Second})
	})
}

func TestBackoff(t *testing.T) {
	pauses := []time.Duration{0}
	for i := range 4 {
		pauses = append(pauses, Backoff(pauses[i], 3, 10))
	}
	equal(t, "pauses", pauses, []time.Duration{0, 3, 6, 10, 10})
}
