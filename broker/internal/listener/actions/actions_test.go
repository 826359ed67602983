package actions

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func TestFailureSaysWhetherToCheck(t *testing.T) {
	f := func(cause error, progress result, code wire.Code, indefinite bool) {
		t.Helper()
		e := failure(cause, progress).(*console.DetailedError)
		if wire.CodeOf(e) != code || e.Details["indefinite"] != indefinite {
			t.Errorf("%v: %v, %v", cause, wire.CodeOf(e), e.Details)
		}
	}
	f(context.DeadlineExceeded, nil, wire.CodeTimeout, false) // while planning
	f(context.DeadlineExceeded, result{}, wire.CodeTimeout, true)
	f(wire.CodeDenied, result{}, wire.CodeDenied, false)
	f(&client.DeliveryError{Err: client.ErrTimeout}, result{}, wire.CodeTimeout, false)
	f(&client.DeliveryError{Err: wire.CodeNotLeader, Indefinite: true}, result{}, wire.CodeNotLeader, true)
}

// A scriptedNode is a cluster of one broker, whose coordinator gives one outcome after another.
type scriptedNode struct{ outcomes []error }

func (*scriptedNode) ID() wire.NodeID     { return 1 }
func (*scriptedNode) Image() *coord.Image { return new(coord.Image) }
func (*scriptedNode) Hello() wire.HelloResponse {
	return wire.HelloResponse{Software: build.Software()}
}
func (*scriptedNode) Barrier(done func(error)) { done(nil) }

func (n *scriptedNode) Call(_ wire.NodeID, _ peernet.Channel, req, resp wire.Message, done func(error)) {
	r, _ := relay.Parse(req.(*wire.ManageRequest).Body)
	call := r.Call(func(m wire.Message, err error) {
		*resp.(*wire.ManageResponse) = *m.(*wire.ManageResponse)
		done(err)
	})
	if r.API == wire.APIFindCoordinator {
		call.Reply(&wire.FindCoordinatorResponse{Shards: []wire.ShardLeader{{Node: 1, Addr: relay.Addr(1)}}})
		return
	}
	outcome := n.outcomes[0]
	if n.outcomes = n.outcomes[1:]; outcome != nil {
		call.ReplyError(outcome)
		return
	}
	call.Reply(peer.NewResponse(r.API))
}

// TestRefusalAfterAnEffect runs an action of two steps, whose last attempt is refused.
func TestRefusalAfterAnEffect(t *testing.T) {
	twoSteps := action{plan: func(r *request) (*plan, error) {
		cancel := func() error { return r.client.CancelDelay(r.ctx, wire.DelayID{}) }
		return &plan{result: result{}, apply: func() error {
			if err := cancel(); err != nil {
				return err
			}
			return cancel()
		}}, nil
	}}
	f := func(indefinite bool, earlier ...error) {
		synctest.Test(t, func(t *testing.T) {
			n := &scriptedNode{append(earlier, wire.CodeDenied)}
			s := New(relay.Relay{Node: n, Peers: n}, nil, nil)
			defer s.Close()
			_, err := s.serve(&request{Query: &console.Query{Caller: new(admission.Caller)}, service: s}, twoSteps)
			if e := err.(*console.DetailedError); wire.CodeOf(e) != wire.CodeDenied || e.Details["indefinite"] != indefinite {
				t.Errorf("after %v: %v, %v", earlier, e, e.Details)
			}
		})
	}
	f(false)
	f(false, wire.CodeBusy)
	f(true, wire.CodeTimeout) // a lost response
	f(true, nil)              // the first step is done
}

func TestDrain(t *testing.T) {
	f := func(takes, want time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			s, began := New(relay.Relay{}, nil, nil), time.Now()
			if err := s.begin(); err != nil {
				t.Fatal(err)
			}
			defer time.AfterFunc(takes, s.end).Stop()
			s.Drain(2 * time.Second)
			if err := s.begin(); time.Since(began) != want || s.ctx.Err() == nil || err != errStopping {
				t.Errorf("after %v: %v, and a new action gets %v", time.Since(began), s.ctx.Err(), err)
			}
		})
	}
	f(time.Second, time.Second)
	f(time.Minute, 2*time.Second)
}

func TestIdleProducersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pool producerPool
		f := func(add, want int) {
			t.Helper()
			for range add {
				c, err := client.New(client.Options{Servers: []string{relay.Addr(1)}, Dialer: new(relay.Dialer)})
				if err != nil {
					t.Fatal(err)
				}
				pool.put(&producer{client: &relayedClient{Client: c}})
			}
			pool.mu.Lock()
			defer pool.mu.Unlock()
			if len(pool.idle) != want {
				t.Fatalf("%d idle producers, want %d", len(pool.idle), want)
			}
		}
		f(maxIdleProducers+3, maxIdleProducers)
		time.Sleep(producerIdleTime + time.Second)
		f(1, 1)
		pool.close()
		f(1, 0)
	})
}
