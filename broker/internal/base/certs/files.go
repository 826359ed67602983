package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/pemfile"
	"github.com/teralog/teralog/wire"
)

// Files names PEM files by path, or systemd credentials as credential:NAME.
type Files struct {
	Cert, Key   string
	ClientCA    string      // empty: clients need no certificate
	PeerCA      string      // empty: peers use plaintext
	Credentials string      // the directory of systemd's credentials
	Node        wire.NodeID // if not 0, peers require that Cert is bound to it
	Listeners   []Listener
}

// A Listener has a TLS configuration of its own. Its empty files are those of Files.
type Listener struct {
	Name                string // for Store.Listener
	Setting             string // names it in errors
	Cert, Key, ClientCA string

	NoClientCerts       bool // ask for none, even if there is a client CA
	OptionalClientCerts bool // verify those that clients present, but require none
}

// Available reports whether this process can reach the files. Only a process
// started by systemd has credentials.
func (f Files) Available() bool {
	unreachable := func(l Listener) bool { return !f.Reaches(l.Cert, l.Key, l.ClientCA) }
	return f.Reaches(f.Cert, f.Key, f.ClientCA, f.PeerCA) && !slices.ContainsFunc(f.Listeners, unreachable)
}

// Reaches is Available for the values of any settings.
func (f Files) Reaches(values ...string) bool {
	return f.Credentials != "" || !slices.ContainsFunc(values, func(v string) bool { return strings.HasPrefix(v, credentialPrefix) })
}

const credentialPrefix = "credential:"

const maxFileBytes = 1 << 20

// ReadFile returns the file that a setting names. A private file must not be
// accessible to other users.
func (f Files) ReadFile(setting, value string, private bool) (text []byte, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s: %w", setting, err)
		}
	}()
	path, forbidden := value, os.FileMode(0o077)
	if name, ok := strings.CutPrefix(value, credentialPrefix); ok {
		if f.Credentials == "" {
			return nil, fmt.Errorf("%s: no credentials are available (CREDENTIALS_DIRECTORY is not set); add LoadCredential= to the systemd unit", value)
		}
		if name == "" || name != filepath.Base(name) || name == ".." || name == "." {
			return nil, fmt.Errorf("%q does not name a credential", value)
		}
		path, forbidden = filepath.Join(f.Credentials, name), 0o007 // systemd's ACL entry shows as group permission
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	st, err := file.Stat()
	switch {
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a file", path)
	case private && st.Mode()&forbidden != 0:
		return nil, fmt.Errorf("%s may be read or changed by others (its mode is %04o); run chmod 600 on it", path, st.Mode().Perm())
	}
	if text, err = io.ReadAll(io.LimitReader(file, maxFileBytes+1)); len(text) > maxFileBytes {
		err = fmt.Errorf("%s has more than %d bytes", path, maxFileBytes)
	}
	return text, err
}

// read fails unless the files outside Listeners are valid.
func (f Files) read(now time.Time) (*bundle, error) {
	k := &bundle{config: newConfig(nil), listeners: map[string]*bundle{}, faults: map[string]error{}}
	var err error
	if f.Cert != "" || len(f.Listeners) == 0 { // else each listener has its own
		if k.config.Certificates, err = f.keyPair(k, "tls-", f.Cert, f.Key, now); err != nil {
			return nil, err
		}
	}
	if f.ClientCA != "" {
		if k.config.ClientCAs, err = f.authorities(k, "tls-client-ca", f.ClientCA, now); err != nil {
			return nil, err
		}
		k.config.ClientAuth = tls.RequireAndVerifyClientCert
	}
	if f.PeerCA != "" {
		if k.peer, err = f.peerConfig(k, now); err != nil {
			return nil, err
		}
	}
	for _, l := range f.Listeners {
		own := &bundle{config: k.config}
		if own.config, err = f.listenerConfig(own, l, now); err != nil {
			k.faults[l.Name] = err
		} else {
			k.listeners[l.Name] = own
		}
	}
	return k, nil
}

// newConfig returns a configuration with session ticket keys of its own, so that
// a session of one listener cannot be resumed on another.
func newConfig(certificates []tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates:                certificates,
		MinVersion:                  tls.VersionTLS12,
		DynamicRecordSizingDisabled: true, // a partial frame is of no use to the receiver
	}
}

// keyPair reads the settings "cert" and "key" that begin with prefix, and adds their expiry to k.
func (f Files) keyPair(k *bundle, prefix, certFile, keyFile string, now time.Time) ([]tls.Certificate, error) {
	cert, err := f.ReadFile(prefix+"cert", certFile, false)
	if err != nil {
		return nil, err
	}
	key, err := f.ReadFile(prefix+"key", keyFile, true)
	if err != nil {
		return nil, err
	}
	pair, err := pemfile.KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%scert %s with %[1]skey %[3]s: %w", prefix, certFile, keyFile, err)
	}
	expires, err := checkChain(pair.Certificate, now)
	if err != nil {
		return nil, fmt.Errorf("%scert %s: %w", prefix, certFile, err)
	}
	if k.expires.IsZero() || expires.Before(k.expires) {
		k.expires = expires
	}
	k.expiries = append(k.expiries, expiry{"the certificate chain in " + prefix + "cert", expires, true})
	return []tls.Certificate{pair}, nil
}

func (f Files) peerConfig(k *bundle, now time.Time) (*tls.Config, error) {
	if len(k.config.Certificates) == 0 {
		return nil, errors.New("peer-ca needs tls-cert and tls-key")
	}
	leaf := k.config.Certificates[0].Leaf
	if f.Node != 0 {
		if err := CheckNode(leaf, f.Node); err != nil {
			return nil, fmt.Errorf("tls-cert %s: %w", f.Cert, err)
		}
	}
	if !usable(leaf, x509.ExtKeyUsageClientAuth) {
		return nil, fmt.Errorf("tls-cert %s: the certificate of %s lacks the extended key usage clientAuth, which peer connections need", f.Cert, nameOf(leaf))
	}
	pool, err := f.authorities(k, "peer-ca", f.PeerCA, now)
	if err != nil {
		return nil, err
	}
	c := newConfig(k.config.Certificates)
	c.ClientAuth, c.ClientCAs, c.RootCAs = tls.RequireAndVerifyClientCert, pool, pool
	return c, nil
}

func (f Files) listenerConfig(k *bundle, l Listener, now time.Time) (c *tls.Config, err error) {
	c = newConfig(k.config.Certificates)
	if l.Cert != "" || len(c.Certificates) == 0 {
		if c.Certificates, err = f.keyPair(k, l.Setting+" ", l.Cert, l.Key, now); err != nil {
			return nil, err
		}
	}
	if l.NoClientCerts {
		return c, nil
	}
	c.ClientCAs = k.config.ClientCAs
	if l.ClientCA != "" {
		if c.ClientCAs, err = f.authorities(k, l.Setting+" client-ca", l.ClientCA, now); err != nil {
			return nil, err
		}
	}
	switch {
	case c.ClientCAs == nil:
	case l.OptionalClientCerts:
		c.ClientAuth = tls.VerifyClientCertIfGiven
	default:
		c.ClientAuth = tls.RequireAndVerifyClientCert
	}
	return c, nil
}

// authorities reads the CAs of a setting, and adds their expiries to k.
func (f Files) authorities(k *bundle, setting, value string, now time.Time) (*x509.CertPool, error) {
	text, err := f.ReadFile(setting, value, false)
	if err != nil {
		return nil, err
	}
	cas, err := authorities(text, now)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", setting, value, err)
	}
	pool := x509.NewCertPool()
	for _, ca := range cas {
		pool.AddCert(ca)
		outlasted := slices.ContainsFunc(cas, func(other *x509.Certificate) bool { return other.NotAfter.After(ca.NotAfter) })
		k.expiries = append(k.expiries, expiry{"the CA " + nameOf(ca) + " in " + setting, ca.NotAfter, !outlasted})
	}
	return pool, nil
}

func usable(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(c.ExtKeyUsage) == 0 || slices.ContainsFunc(c.ExtKeyUsage, func(u x509.ExtKeyUsage) bool { return u == usage || u == x509.ExtKeyUsageAny })
}

// checkChain returns the earliest expiry in a server's chain, or why clients
// would reject it.
func checkChain(chain [][]byte, now time.Time) (expires time.Time, err error) {
	for i, der := range chain {
		c, err := x509.ParseCertificate(der)
		if err == nil {
			err = checkTime(c, now)
		}
		if err != nil {
			return expires, err
		}
		if i == 0 && !usable(c, x509.ExtKeyUsageServerAuth) {
			return expires, fmt.Errorf("the certificate of %s lacks the extended key usage serverAuth", nameOf(c))
		}
		if i == 0 || c.NotAfter.Before(expires) {
			expires = c.NotAfter
		}
	}
	return expires, nil
}

func checkTime(c *x509.Certificate, now time.Time) error {
	switch {
	case now.Before(c.NotBefore):
		return fmt.Errorf("the certificate of %s is not valid before %s", nameOf(c), c.NotBefore.UTC().Format(time.RFC3339))
	case now.After(c.NotAfter):
		return fmt.Errorf("the certificate of %s expired at %s", nameOf(c), c.NotAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

func nameOf(c *x509.Certificate) string {
	name := c.Subject.CommonName
	if name == "" && len(c.DNSNames) > 0 {
		name = c.DNSNames[0]
	}
	return fmt.Sprintf("%q", cmp.Or(name, c.SerialNumber.String()))
}

// authorities returns the unexpired certificates in text, which must
// have at least one.
func authorities(text []byte, now time.Time) (good []*x509.Certificate, _ error) {
	all, err := pemfile.Certificates(text)
	if err != nil {
		return nil, err
	}
	for _, c := range all {
		if err = checkTime(c, now); err == nil {
			good = append(good, c)
		}
	}
	if len(good) == 0 {
		return nil, err
	}
	return good, nil
}
