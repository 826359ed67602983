package client

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A change follows the attempts of one admin call that changes something. It travels in
// the call's context, whichever route the request takes. A refusal does not settle an
// earlier attempt: that may be its cause, or may still be under way.
type change struct {
	api     wire.API // look-ups made on the way do not count
	inDoubt atomic.Bool
}

type changeKey struct{}

func beginChange(ctx context.Context, api wire.API) (context.Context, *change) {
	c := &change{api: api}
	return context.WithValue(ctx, changeKey{}, c), c
}

// outcome adds ErrUnanswered to the call's error if any attempt may have taken effect.
func (c *change) outcome(err error) error {
	if err != nil && c.inDoubt.Load() {
		return fmt.Errorf("%w; %w", ErrUnanswered, err)
	}
	return err
}

// sendChange sends a change by route, and returns its outcome.
func sendChange(ctx context.Context, route func(ctx context.Context, req, resp wire.Message) error, req, resp wire.Message) error {
	ctx, c := beginChange(ctx, req.API())
	return c.outcome(route(ctx, req, resp))
}

// attemptOn is conn.Do for a request that may belong to a change.
func attemptOn(ctx context.Context, conn *rpc.Conn, req, resp wire.Message) error {
	err := conn.Do(ctx, req, resp)
	if err == nil || retry.Judge(err).Definite {
		return err
	}
	if c, ok := ctx.Value(changeKey{}).(*change); ok && c.api == req.API() {
		c.inDoubt.Store(true)
	}
	return err
}
