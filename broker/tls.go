package broker

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/internal/exitcode"
)

func (c *Config) keyFiles() certs.Files {
	f := certs.Files{Cert: c.TLSCert, Key: c.TLSKey, ClientCA: c.TLSClientCA, PeerCA: c.PeerCA, Credentials: os.Getenv("CREDENTIALS_DIRECTORY")}
	if c.bindsPeers() {
		f.Node = c.Node
	}
	return f
}

// openCerts returns nil if c configures no certificate.
func openCerts(c Config) (*certs.Store, error) {
	if c.TLSListen+c.PeerCA+c.TLSCert == "" {
		return nil, nil
	}
	s, err := certs.Open(c.keyFiles(), time.Now())
	if err != nil {
		return nil, exitcode.With(exitcode.Config, err)
	}
	return s, nil
}

// ServeTLS makes Run also serve TLS on ln, with the configured certificate.
// Call it before Run.
func (b *Broker) ServeTLS(ln net.Listener) { b.tlsListener = ln }

// reload rereads the certificates. Open connections are not affected.
func (b *Broker) reload() {
	if b.certs == nil {
		b.log.Info("there is no certificate to reload: TLS is not configured")
		return
	}
	if err := b.certs.Reload(time.Now()); err != nil {
		b.events.Record(events.CertificateRefused, slog.Any("err", err))
		return
	}
	b.events.Record(events.CertificateLoaded, slog.String("cert", b.config.TLSCert), slog.String("expires", b.certs.Expires().UTC().Format(time.RFC3339)))
}

// certificateService reports a refused reload, so that a renewal stops at that broker.
func (b *Broker) certificateService() (service, error) {
	return service{health: func(r *health.Report) {
		if err := b.certs.Refusal(); err != nil {
			r.Problem("certificate_refused", fmt.Sprintf("the broker keeps its old certificates, and could not restart; correct the files and reload it: %v", err), "")
		}
	}}, nil
}

// listenHTTPS encrypts ln. It reads the certificate itself, because health checks
// are served before the broker exists, and then follows the broker's reloads.
// Browsers and probes need no client certificate.
func listenHTTPS(ln net.Listener, c Config, running *atomic.Pointer[Broker]) (net.Listener, error) {
	first, err := openCerts(c)
	if err != nil {
		return nil, err
	}
	return tls.NewListener(ln, &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		store := first
		if b := running.Load(); b != nil {
			store = b.certs
		}
		config := store.Clients().Clone()
		if config.SessionTicketsDisabled = true; config.ClientCAs != nil {
			config.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return config, nil
	}}), nil
}
