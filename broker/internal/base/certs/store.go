package certs

import (
	"cmp"
	"crypto/tls"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
)

// A Store holds the certificates last read from its files. It is safe for
// concurrent use.
type Store struct {
	files   Files
	current atomic.Pointer[bundle]
	refusal atomic.Pointer[error] // the result of the last Reload
}

// A bundle is one reading of the files. Each has its own session ticket keys,
// so sessions do not resume across a reload.
type bundle struct {
	config  *tls.Config // for clients
	peer    *tls.Config // for both ends of a peer connection; nil: plaintext
	expires time.Time

	listeners map[string]*tls.Config // by Listener.Name
	expiries  []expiry
}

// An expiry is the end of a certificate in use.
type expiry struct {
	subject string
	at      time.Time
	fatal   bool // no other certificate can stand in
}

// expiryNotice equals that of the alert TeralogCertificateExpires.
const expiryNotice = 14 * 24 * time.Hour

// Open reads the files.
func Open(files Files, now time.Time) (*Store, error) {
	s := &Store{files: files}
	if err := s.Reload(now); err != nil {
		return nil, err
	}
	return s, nil
}

// Reload reads the files again. After an error the old certificates stay in use.
func (s *Store) Reload(now time.Time) error {
	b, err := s.files.read(now)
	if err == nil {
		s.current.Store(b)
	}
	s.refusal.Store(&err)
	return err
}

// Health reports a refused reload, so that a renewal stops at this broker, and certificates
// near their end. s may be nil.
func (s *Store) Health(r *health.Report) {
	if s == nil {
		return
	}
	if err := *s.refusal.Load(); err != nil {
		r.Problem("certificate_refused", "the broker keeps its old certificates, and could not restart; correct the files and reload it: "+err.Error(), "")
	}
	now := time.UnixMilli(r.Now.Wall)
	for _, e := range s.current.Load().expiries {
		cause := e.subject + " is valid until " + e.at.UTC().Format(time.RFC3339)
		switch {
		case e.fatal && now.After(e.at):
			r.Problem("certificate_expired", cause+", so new connections fail; replace it and reload the broker", "")
		case e.at.Sub(now) < expiryNotice:
			r.Warning("certificate_expiring", cause+"; replace it and reload the broker", "")
		}
	}
}

// Clients returns the configuration for a client listener.
func (s *Store) Clients() *tls.Config { return s.current.Load().config }

// Listener returns the configuration for one of Files.Listeners, and otherwise that of Clients.
func (s *Store) Listener(name string) *tls.Config {
	k := s.current.Load()
	return cmp.Or(k.listeners[name], k.config)
}

// Peers returns the configuration for peer connections, or nil for plaintext. s may be nil.
func (s *Store) Peers() *tls.Config {
	if s == nil {
		return nil
	}
	return s.current.Load().peer
}

// CoveredHost returns host, unless the listener's certificate is not valid for it and has
// exactly one name. Several names may be those of several brokers.
func (s *Store) CoveredHost(listener, host string) string {
	if s == nil {
		return host
	}
	leaf := s.Listener(listener).Certificates[0].Leaf
	if len(leaf.DNSNames) == 1 && !strings.Contains(leaf.DNSNames[0], "*") && leaf.VerifyHostname(host) != nil {
		return leaf.DNSNames[0]
	}
	return host
}

// Expires returns the earliest expiry in the certificate chains.
func (s *Store) Expires() time.Time { return s.current.Load().expires }
