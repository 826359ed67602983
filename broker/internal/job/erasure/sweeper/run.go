// Package sweeper finds and removes the retries, dead letters and spent delays of erased records; see package erasure.
// It is a coroutine on the controller, and sends a client's requests with the broker's own rights.
package sweeper

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	sweepRetry = 15 * time.Second
	// settleTime precedes a last search. By then no queue has an erased record in its cache, from which it could write a letter.
	settleTime = 2 * queue.MaxCacheAge
)

// A Relay sends a client's request to a broker, with this broker's own rights. Byte slices in resp stay valid.
type Relay interface {
	CallOwn(co *task.Coro, to wire.NodeID, req, resp wire.Message) error
}

// A Sweeper is a broker's means to search for copies.
type Sweeper struct {
	Relay Relay
	NewID func() wire.UUID
}

// Run takes each erasure that is due one phase further. It is the erasure.Config.Sweep of s.
func (sw Sweeper) Run(co *task.Coro, s *erasure.Service) {
	var due []erased.Header
	var ended []coord.Op
	for _, h := range s.DueSweeps() {
		if h.Phase == erased.Purging {
			h.Phase, h.SweptAt = erased.Swept, s.Node.Image().Version()
			ended = append(ended, h.Op())
		} else {
			due = append(due, h)
		}
	}
	_ = s.Put(co, ended) // a later run finds the same
	if slices.ContainsFunc(due, func(h erased.Header) bool { return h.Phase == erased.Sweeping && !h.Settled }) {
		co.Sleep(settleTime)
	}
	if len(due) == 0 || sw.sweepSome(co, s, due) == nil {
		return
	}
	for i := 0; i < len(due) && len(due) > 1; i++ { // so that one erasure's trouble holds up no other
		if h, _ := erased.Find(s.Node.Image(), due[i].ID); h.Phase == due[i].Phase {
			_ = sw.sweepSome(co, s, []erased.Header{h})
		}
	}
	co.Sleep(sweepRetry)
}

// sweepSome does one search for several erasures, and stores its outcome. The failure of one alone goes into its receipt.
func (sw Sweeper) sweepSome(co *task.Coro, s *erasure.Service, headers []erased.Header) error {
	if err := co.Wait(s.Node.Barrier); err != nil {
		return err
	}
	w := newSweep(sw, s, headers)
	failure := w.run(co)
	var ops []coord.Op
	for _, e := range w.erasures {
		before := e.Trouble
		switch e.Trouble, e.Held, e.Settled = "", false, false; {
		case failure != nil && len(headers) == 1:
			e.Trouble, e.Held = fmt.Sprintf("%.300v", failure), errors.Is(failure, errHeld)
		case failure != nil:
		case e.foundNoMore():
			e.Phase = erased.Purging
		default:
			e.Phase = erased.Sweeping
		}
		ops = append(ops, erased.AddOps(s.Node.Image(), e.parts)...)
		ops = append(ops, e.notes...)
		if failure == nil || e.found || e.Trouble != before {
			ops = append(ops, e.Op()) // after its parts
		}
	}
	return errors.Join(failure, s.Put(co, ops))
}
