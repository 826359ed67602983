package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestCancelDelaysByKeyRequests(t *testing.T) {
	more := errors.New("a response with More")
	// The requests get the outcomes, and then succeed. want gives each as sequence:keys.
	f := func(keys [][]byte, want string, wantCount int64, wantErr error, outcomes ...error) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			broker := newFake(t, map[string]int{"t": 1})
			var requests []string
			broker.intercept(func(c *rpc.Call) bool {
				var req wire.CancelKeysRequest
				if c.API != req.API() || c.Decode(&req) != nil {
					return false
				}
				attempt := fmt.Sprintf("%d:%d", req.Session.Sequence, len(req.Keys))
				if req.FirstAttempt == slices.Contains(requests, attempt) {
					t.Errorf("after %v, %s has FirstAttempt %v", requests, attempt, req.FirstAttempt)
				}
				outcome := append(outcomes, nil)[min(len(requests), len(outcomes))]
				requests = append(requests, attempt)
				if outcome == nil || outcome == more {
					c.Reply(&wire.CancelKeysResponse{Cancelled: 1, More: outcome == more})
				} else {
					c.ReplyError(outcome)
				}
				return true
			})
			n, err := broker.client(t).CancelDelaysByKey(t.Context(), "t", keys...)
			got := strings.Join(requests, " ")
			if got != want || n != wantCount || !errors.Is(err, wantErr) || errors.Is(err, ErrUnanswered) != (wantErr == ErrUnanswered) {
				t.Errorf("got %q, %d, %v; want %q, %d, %v", got, n, err, want, wantCount, wantErr)
			}
		})
	}
	keys := func(n, size int) [][]byte { return slices.Repeat([][]byte{make([]byte, size)}, n) }

	f(nil, "", 0, nil)
	f(append(keys(2000, 1), nil), "", 0, wire.CodeInvalidRequest)
	f(keys(1025, 0), "1:1024 2:1", 2, nil)
	f(keys(3, wire.MaxCancelledKeyBytes/2), "1:2 2:1", 2, nil)
	f(keys(2, wire.MaxCancelledKeyBytes+1), "1:1 2:1", 2, nil)
	f(keys(2, 1), "1:2 1:2 2:2", 2, nil, wire.CodeCoordinatorUnavailable, more)
	f(keys(1, 1), "1:1 2:1", 1, wire.CodeDenied, more, wire.CodeDenied)
	f(keys(1, 1), "1:1 1:1", 0, ErrUnanswered, wire.CodeCoordinatorUnavailable, wire.CodeDenied)
}
