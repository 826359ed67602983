package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/internal/base/task"
)

const listenRetry = time.Second

// mayPass reports whether a failure to listen is not that of the setting: another process
// has the port, or the host does not have the address yet.
func mayPass(err error) bool {
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EADDRNOTAVAIL)
}

// A lateHTTP is an HTTP port that could not be opened at the start. Neither replication nor the
// other listeners need it, so the broker serves meanwhile.
type lateHTTP struct {
	failure atomic.Pointer[error] // nil once it is open, or if it never failed
}

// retry keeps trying to listen, and then calls serve. stop ends both.
func (h *lateHTTP) retry(addr string, first error, log *slog.Logger, serve func(net.Listener) (stop func())) (stop func()) {
	h.failure.Store(&first)
	log.Error("cannot listen for HTTP; serving without it, and still trying", "err", first)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for task.Sleep(ctx, listenRetry) {
			ln, err := net.Listen("tcp", addr)
			if err != nil {
				h.failure.Store(&err)
				continue
			}
			defer serve(ln)()
			h.failure.Store(nil)
			log.Info("listening for HTTP", "addr", ln.Addr())
			<-ctx.Done()
			return
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (h *lateHTTP) health(r *health.Report) {
	if err := h.failure.Load(); err != nil {
		r.Problem("listener_failed", fmt.Sprintf("the console and the metrics are not served until the port of http can be opened: %v", *err), "")
	}
}
