package fault

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	minPause, maxPause = 2 * time.Millisecond, 100 * time.Millisecond
	callTimeout        = 10 * time.Second
)

// ErrDisabled says that a broker has no Host.
var ErrDisabled = errors.New("this broker takes no faults; only those that `teralog dev` starts do")

// A temporary error is a reason to ask again.
type temporary struct{ error }

func (e temporary) Unwrap() error { return e.error }

func notYet(format string, args ...any) error { return temporary{fmt.Errorf(format, args...)} }

// newest returns the last response of a round, which reflects the changes of those before it.
func newest(all []Status) *Status { return &all[len(all)-1] }

func (c Cluster) do(ctx context.Context, req Request) (s *Status, _ error) {
	err := c.until(ctx, req, func(all []Status) error {
		s = newest(all)
		return nil
	})
	return s, err
}

// until sends req to all live brokers, again and again while check's error is temporary.
func (c Cluster) until(ctx context.Context, req Request, check func([]Status) error) error {
	var cause error
	for pause := minPause; ; pause = min(pause+pause/4, maxPause) {
		all, err := c.askAll(ctx, req)
		if err == nil {
			err = check(all)
		}
		if _, again := err.(temporary); !again {
			return err
		}
		if deadline, ok := ctx.Deadline(); cause == nil || !ok || time.Now().Before(deadline) {
			cause = err
		}
		if !task.Sleep(ctx, pause) {
			return fmt.Errorf("%v: %w", cause, ctx.Err())
		}
	}
}

func (c Cluster) askAll(ctx context.Context, req Request) (all []Status, _ error) {
	m, err := c.metadata(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range m.Nodes {
		s, err := c.ask(ctx, n.Addr, req)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	if len(all) == 0 || len(all) != len(newest(all).Live) {
		return nil, notYet("a broker is starting or stopping")
	}
	return all, nil
}

func (c Cluster) metadata(ctx context.Context, topics ...string) (m wire.MetadataResponse, err error) {
	for _, addr := range c.Servers {
		if err = c.call(ctx, addr, &wire.MetadataRequest{Topics: topics}, &m); err == nil {
			break
		}
	}
	return m, err
}

func (c Cluster) ask(ctx context.Context, addr string, req Request) (s Status, _ error) {
	var resp wire.ManageResponse
	err := c.call(ctx, addr, manageapi.Request(Action, req), &resp)
	if errors.Is(err, wire.CodeUnsupported) {
		return s, fmt.Errorf("%s: %w", addr, ErrDisabled)
	}
	if err == nil {
		err = manageapi.Decode(resp.Body, &s)
	}
	return s, err
}

func (c Cluster) call(ctx context.Context, addr string, req, resp wire.Message) error {
	d := resolve.Addr(ctx, &net.Dialer{}, addr)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := rpc.Dial(ctx, d, addr, c.Options)
	if err == nil {
		defer conn.Close()
		err = conn.Do(ctx, req, resp)
	}
	if refusal, ok := errors.AsType[*wire.Error](err); err == nil || ok && !refusal.Code.Retriable() {
		return err
	}
	return temporary{err}
}
