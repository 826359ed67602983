package inproc

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker"
)

// A run is the life of one broker, as a process would be.
type run struct {
	sockets  sockets
	abort    context.CancelFunc // ends a start that waits for other nodes
	shutDown context.CancelFunc
	mute     context.CancelFunc // ends the log
	console  bool               // see Node.Config

	beforeRun func(*broker.Broker, net.Listener) net.Listener // may be nil

	broker  atomic.Pointer[broker.Broker]
	started chan error // delivers once
	ended   chan error // likewise
}

// main runs the broker to its end, and reports the outcome of its start on the way.
func (r *run) main(ctx context.Context, config broker.Config, env broker.Env) error {
	timeout := time.AfterFunc(startLimit, r.abort)
	defer timeout.Stop()
	ready := false
	err := r.serve(ctx, config, env, func() {
		timeout.Stop()
		ready = true
		r.started <- nil
	})
	if !ready {
		r.sockets.close()
		r.started <- err
	}
	return err
}

// serve runs the broker until ctx ends, or until its listeners close, which ends it without
// a hand-over. It calls ready unless the start fails.
func (r *run) serve(ctx context.Context, config broker.Config, env broker.Env, ready func()) (err error) {
	if r.console {
		return broker.ServeIn(ctx, config, env, onWrite(ready))
	}
	listen := func(addr string) (ln net.Listener) {
		if addr != "" && err == nil {
			ln, err = r.sockets.listen(addr)
		}
		return ln
	}
	plain, secure := listen(config.Listen), listen(config.TLSListen)
	var tenants []net.Listener
	for _, t := range config.Tenants {
		tenants = append(tenants, listen(t.Listen))
	}
	if err != nil {
		return err
	}
	b, err := broker.New(config, env)
	if err != nil {
		return err
	}
	if secure != nil {
		b.ServeTLS(secure)
	}
	if r.beforeRun != nil {
		plain = r.beforeRun(b, plain)
	}
	r.broker.Store(b)
	ready()
	return b.Run(ctx, plain, tenants...)
}

// onWrite takes the place of standard output, where a broker prints only that it is ready.
type onWrite func()

func (f onWrite) Write(p []byte) (int, error) {
	f()
	return len(p), nil
}
