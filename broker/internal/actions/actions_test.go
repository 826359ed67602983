package actions

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/relay"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestParsePosition(t *testing.T) {
	now := time.UnixMilli(1e12)
	f := func(s string, offset wire.Offset, at client.Position) {
		t.Helper()
		if o, a, err := parsePosition(s, now); err != nil || o != offset || a != at {
			t.Errorf("%q: %d, %v, %v", s, o, a, err)
		}
	}
	f("1700000000", 1700000000, client.Start())
	f("@1700000000", -1, client.AtTime(client.EventTime, 17e11))
	f("-1s", -1, client.AtTime(client.EventTime, 1e12-1000))
	f("End", -1, client.End())
	for _, s := range []string{"", "-10", "+10", "1.5", "1,000", "soon"} {
		if _, _, err := parsePosition(s, now); err == nil {
			t.Errorf("%q is accepted", s)
		}
	}
}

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

func TestActionsAreBounded(t *testing.T) {
	var s Service
	s.running.Store(maxRunning)
	if _, err := s.serve(nil, action{}); err != errBusy || s.running.Load() != maxRunning {
		t.Fatal(err)
	}
}

func TestIdleProducersAreBounded(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		var pool producerPool
		f := func(add, want int) {
			t.Helper()
			for range add {
				c, err := client.New(client.Options{Servers: []string{relay.Addr(1)}, Dialer: relay.Dialer{}})
				if err != nil {
					t.Fatal(err)
				}
				pool.put(&producer{client: c})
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
