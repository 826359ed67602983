// Package sweeper finds and removes the retries, dead letters and spent delays of erased records; see package erasure.
// It uses the Go client with the broker's own rights, so that a letter is discarded exactly as a user would do it.
package sweeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	sweepRetry   = 15 * time.Second
	sweepTimeout = 30 * time.Minute
	// settleTime precedes a last search. By then no queue has an erased record in its cache, from which it could write a letter.
	settleTime = 2 * queue.MaxCacheAge
)

// Run searches while this broker is the controller, until ctx ends. dialer reaches it at addr, with its own rights.
func Run(ctx context.Context, s *erasure.Service, addr string, dialer wire.Dialer) {
	o := client.Options{Servers: []string{addr}, Dialer: dialer, Name: "erasure"}
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.SweepWanted:
		case <-retry:
		}
		if retry = nil; s.HasUnswept() {
			retry = time.After(sweepRetry)
		}
		due := s.DueSweeps()
		if slices.ContainsFunc(due, func(h erased.Header) bool { return h.Phase == erased.Sweeping }) {
			task.Sleep(ctx, settleTime)
		}
		if len(due) == 0 || sweepSome(ctx, s, o, due) == nil {
			continue
		}
		for i := 0; i < len(due) && len(due) > 1; i++ { // so that one erasure's trouble holds up no other
			_ = sweepSome(ctx, s, o, due[i:i+1])
		}
		task.Sleep(ctx, sweepRetry)
	}
}

// sweepSome does one search for several erasures, and stores its outcome. The failure of one alone goes into its receipt.
func sweepSome(ctx context.Context, s *erasure.Service, o client.Options, headers []erased.Header) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	defer c.Close()
	limited, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	w := newSweep(s, c, headers)
	failure := w.run(limited)
	var ops []coord.Op
	for _, e := range w.erasures {
		before := e.Trouble
		switch e.Trouble, e.Held = "", false; {
		case failure != nil && len(headers) == 1:
			e.Trouble, e.Held = fmt.Sprintf("%.300v", failure), errors.Is(failure, errHeld)
		case failure != nil:
		case e.found || e.Phase == erased.Submitted:
			e.Phase = erased.Sweeping
		default:
			e.Phase = erased.Swept
		}
		ops = append(ops, erased.AddOps(s.Node.Image(), e.parts)...)
		ops = append(ops, e.notes...)
		if failure == nil || e.found || e.Trouble != before {
			ops = append(ops, e.Op()) // after its parts
		}
	}
	for err == nil && len(ops) > 0 {
		some := erased.Fitting(ops)
		_, err = task.Block(ctx, nil, wire.CodeTimeout, func(done func(coord.Result, error)) { s.Node.Submit(coord.Put{Ops: some}, done) })
		ops = ops[len(some):]
	}
	return errors.Join(failure, err)
}
