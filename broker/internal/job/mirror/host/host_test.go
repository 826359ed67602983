package host

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

func TestRequestsAreBounded(t *testing.T) {
	h := nodetest.New(t)
	s := New(Config{Work: h.Work, Barrier: h.Node.Barrier})
	outcomes := map[error]int{}
	for range 2 {
		for range maxRequests + 1 {
			s.Request(func(err error) { outcomes[err]++ }, func(*task.Coro) error { return nil })
		}
		h.Advance(time.Second)
	}
	if outcomes[nil] != 2*maxRequests || outcomes[ErrBusy] != 2 {
		t.Fatalf("got %v", outcomes)
	}
}

func TestConflictLetsTheClientRetry(t *testing.T) {
	h := nodetest.New(t)
	s := New(Config{Work: h.Work, Barrier: h.Node.Barrier})
	h.Want(wire.CodeBusy, h.Wait(func(done func(error)) {
		s.Request(done, func(co *task.Coro) error {
			return s.PutAll(co, h.Node.Submit, []coord.Op{{Table: "t", Key: "k", Expect: 7}})
		})
	}))
}
