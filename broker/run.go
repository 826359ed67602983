package broker

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
)

var errShutdownRequested = errors.New("shutdown requested")

// Run serves on ln, which may be nil after ServeTLS, and on the listeners of the
// configured tenants in their order, until ctx is done. It then stops cleanly:
// requests in flight complete, everything is fsynced, and the clean markers are
// written. An error means that it stopped by itself, or not cleanly.
func (b *Broker) Run(ctx context.Context, ln net.Listener, tenants ...net.Listener) error {
	// The loops outlive the connections, since requests in flight need them.
	loops, stop := context.WithCancel(context.Background())
	defer stop()
	stopReplicas := b.node.RunReplicas()
	defer stopReplicas() // last, since their loop detects a hung disk
	b.loops.Go(func() { b.work.Run(loops) })
	b.services.run(loops, &b.loops)
	b.node.SetState(node.Serving)
	served := b.serveClients(ln, tenants)

	var failure error
	select {
	case <-ctx.Done():
	case failure = <-b.node.Fatal():
	case failure = <-served:
	}
	b.node.SetState(node.Stopping)
	b.events.Record(events.Stop, slog.Any("why", cmp.Or(failure, errShutdownRequested)))
	if failure == nil {
		handedOver := make(chan struct{})
		b.HandOver(func() { close(handedOver) })
		<-handedOver
	} else if errors.Is(failure, reconcile.ErrRemoved) {
		failure = nil
	}
	drain, cancel := context.WithTimeout(context.Background(), b.config.DrainTimeout)
	defer cancel()
	b.services.drain()
	if err := b.server.Shutdown(drain); err != nil {
		b.log.Warn("closed connections with requests in flight", "err", err)
	}
	flushAudit(b.security.Trail, b.node)
	stop()
	err := b.closeUnlessHung(drain)
	if failure == nil {
		failure = b.node.Dirs().MetadataFailure() // during the shutdown
	}
	return errors.Join(failure, err, b.Fatal())
}

// serveClients starts the native listeners. The channel delivers why each has ended.
func (b *Broker) serveClients(plain net.Listener, tenants []net.Listener) <-chan error {
	ended := make(chan error, 2+len(tenants))
	start := func(ln net.Listener, name string, t Tenant) {
		b.node.AdvertiseBound(name, t.Advertise, ln.Addr())
		var secure func() *tls.Config
		if t.TLS {
			secure = b.certs.Clients
		}
		go func() { ended <- b.native.Serve(ln, t.Name, secure) }()
	}
	for i, t := range b.config.Tenants {
		start(tenants[i], coord.TenantListener(t.Name), t)
	}
	if plain != nil {
		start(plain, coord.ListenerClient, Tenant{Advertise: b.config.Advertise})
	}
	if b.tlsListener != nil {
		start(b.tlsListener, coord.ListenerTLS, Tenant{Advertise: b.config.TLSAdvertise, TLS: true})
	}
	return ended
}

// closeUnlessHung waits for the loops and closes the broker. If a disk hangs, it gives
// up when drain ends.
func (b *Broker) closeUnlessHung(drain context.Context) error {
	ended := make(chan error, 1)
	go func() {
		b.loops.Wait()
		ended <- b.Close()
	}()
	select {
	case err := <-ended:
		return err
	case <-b.node.Hung():
	}
	select {
	case err := <-ended:
		return err
	case <-drain.Done():
		return fmt.Errorf("not closed cleanly: %w", repl.ErrHangs)
	}
}
