package broker

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/wire/rpc/transport"
)

func (c *Config) keyFiles() certs.Files {
	f := certs.Files{Cert: c.TLSCert, Key: c.TLSKey, ClientCA: c.TLSClientCA, PeerCA: c.PeerCA, Credentials: os.Getenv("CREDENTIALS_DIRECTORY")}
	f.Listeners = c.kafkaKeyFiles()
	if c.bindsPeers() {
		f.Node = c.Node
	}
	return f
}

// openCerts returns nil if c configures no certificate.
func openCerts(c Config) (*certs.Store, error) {
	if c.TLSListen+c.PeerCA+c.TLSCert == "" && len(c.kafkaKeyFiles()) == 0 {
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

// reloadCerts rereads the certificates, which may be nil. Open connections are not affected.
func (c *Config) reloadCerts(store *certs.Store, log *slog.Logger, recorder *events.Recorder) {
	if store == nil {
		log.Info("there is no certificate to reload: TLS is not configured")
		return
	}
	if err := store.Reload(time.Now()); err != nil {
		recorder.Record(events.CertificateRefused, slog.Any("err", err))
		return
	}
	recorder.Record(events.CertificateLoaded, slog.String("cert", c.TLSCert), slog.String("expires", store.Expires().UTC().Format(time.RFC3339)))
}

// httpsConfig returns the configuration of the HTTP port. It reads the certificate itself, because health checks
// are served before the broker exists, and then follows the broker's reloads.
// Browsers and probes need no client certificate.
func httpsConfig(c Config, running *atomic.Pointer[Broker]) (*tls.Config, error) {
	first, err := openCerts(c)
	if err != nil {
		return nil, err
	}
	return &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if transport.PeerClosed(hello.Conn) { // it gave up while it waited to be accepted
			return nil, io.EOF
		}
		store := first
		if b := running.Load(); b != nil {
			store = b.certs
		}
		config := store.Clients().Clone()
		if config.SessionTicketsDisabled = true; config.ClientCAs != nil {
			config.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return config, nil
	}}, nil
}
