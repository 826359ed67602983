package worker

import (
	"context"
	"sync"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A BlockingHost also has the methods that Run calls on goroutines of their own.
type BlockingHost interface {
	Host
	// Connect returns the worker's own connection to a broker.
	Connect(ctx context.Context, node wire.NodeID) (*rpc.Conn, error)
	// Handle processes records and then calls done with an outcome for each, however the handler ends.
	// An Omitted record comes alone. writes is nil, or has a Write for each success that has emitted records.
	Handle(ctx context.Context, records []Record, done func(outcomes []error, writes []Write))
}

// goroutines is the Driver of Run.
type goroutines struct {
	w        *Worker
	host     BlockingHost
	requests context.Context // outlasts the worker's, for the last acknowledgements
	tasks    sync.WaitGroup
	events   chan func()
	idle     []runner
}

// A runner is a goroutine that makes one call after the other, and so keeps the stack that the handler needs.
type runner chan *Call

// Run works until ctx ends, drain is closed, or a broker refuses it for good. A drain cancels no handler. It
// returns the cause, or nil after a drain, once the handlers have returned and their outcomes are acknowledged.
func Run(ctx context.Context, c Config, host BlockingHost, views <-chan View, drain <-chan struct{}) error {
	requests, abandon := context.WithCancel(context.WithoutCancel(ctx))
	g := &goroutines{host: host, requests: requests, events: make(chan func(), min(c.Workers, maxAhead)+64)}
	g.w = New(ctx, c, host, g, time.Now())
	g.loop(views, drain)
	abandon()
	for _, r := range g.idle {
		close(r)
	}
	g.tasks.Wait()
	return g.w.Close()
}

func (g *goroutines) loop(views <-chan View, drain <-chan struct{}) {
	w, interval := g.w, tickInterval
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	stop := w.ctx.Done()
	for {
		event := func() {}
		select {
		case event = <-g.events:
		case view := <-views:
			event = func() { w.Route(view) }
		case <-ticker.C:
			event = w.Tick
		case <-stop:
			stop = nil
		case <-drain:
			drain, w.draining = nil, true
		}
		stopped := w.Step(time.Now(), func() {
			event()
			for range len(g.events) { // so that the outcomes at hand share an acknowledgement and a fetch
				(<-g.events)()
			}
		})
		if stopped {
			return
		}
		if next := w.tickInterval(); next != interval {
			interval = next
			ticker.Reset(interval)
		}
	}
}

func (g *goroutines) Post(f func()) {
	select {
	case g.events <- f:
	case <-g.requests.Done():
	}
}

func (g *goroutines) Send(node wire.NodeID, on Conn, req, resp wire.Message, timeout time.Duration, done func(Conn, error)) {
	g.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(g.requests, timeout)
		defer cancel()
		var err error
		conn, _ := on.(*rpc.Conn)
		if conn == nil {
			conn, err = g.host.Connect(ctx, node)
		}
		if err == nil {
			err = conn.Do(ctx, req, resp)
		}
		if err != nil && conn != nil && ctx.Err() != nil {
			conn.Close()
		}
		g.Post(func() { done(conn, err) })
	})
}

func (g *goroutines) Start(c *Call) {
	if len(g.idle) == 0 {
		r := make(runner, 1)
		g.idle = append(g.idle, r)
		g.tasks.Go(func() { g.serve(r) })
	}
	last := len(g.idle) - 1
	g.idle[last] <- c
	g.idle = g.idle[:last]
}

// serve is the goroutine of a runner. It ends when r is closed.
func (g *goroutines) serve(r runner) {
	exited := true
	defer func() {
		if exited { // the handler has called runtime.Goexit
			g.tasks.Go(func() { g.serve(r) })
		}
	}()
	for c := range r {
		g.host.Handle(&c.ctx, c.Records, func(errs []error, writes []Write) {
			interrupted := c.End()
			g.Post(func() {
				g.idle = append(g.idle, r)
				g.w.Returned(c, errs, writes, interrupted)
			})
		})
	}
	exited = false
}
