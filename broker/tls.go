package broker

import (
	"context"
	"log/slog"
	"net"
	"os"
	"time"

	"github.com/teralog/teralog/broker/internal/certs"
)

func (c *Config) keyFiles() certs.Files {
	return certs.Files{Cert: c.TLSCert, Key: c.TLSKey, ClientCA: c.TLSClientCA, PeerCA: c.PeerCA, Credentials: os.Getenv("CREDENTIALS_DIRECTORY")}
}

// openCerts returns nil if c configures no certificate.
func openCerts(c Config) (*certs.Store, error) {
	if c.TLSListen+c.PeerCA+c.TLSCert == "" {
		return nil, nil
	}
	s, err := certs.Open(c.keyFiles(), time.Now())
	if err != nil {
		return nil, &exitError{exitConfig, err}
	}
	return s, nil
}

// ServeTLS makes Run also serve TLS on ln, with the configured certificate.
// Call it before Run.
func (b *Broker) ServeTLS(ln net.Listener) { b.tlsListener = ln }

// unfit reports a connection that failed its handshake.
func (b *Broker) unfit(reason, remote string, err error) {
	b.event(EventClientRefused, slog.String("reason", reason), slog.String("remote", remote), slog.Any("err", err))
}

// reload rereads the certificates. Open connections are not affected.
func (b *Broker) reload() {
	if b.certs == nil {
		b.log.Info("there is nothing to reload: TLS is not configured")
		return
	}
	if err := b.certs.Reload(time.Now()); err != nil {
		b.event(EventCertificateRefused, slog.Any("err", err))
		return
	}
	b.event(EventCertificateLoaded, slog.String("cert", b.config.TLSCert), slog.String("expires", b.certs.Expires().UTC().Format(time.RFC3339)))
}

// reloadOn reloads at every signal until ctx is done.
func (b *Broker) reloadOn(ctx context.Context, signals <-chan os.Signal) {
	for {
		select {
		case <-signals:
			b.reload()
		case <-ctx.Done():
			return
		}
	}
}
