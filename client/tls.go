package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"

	"github.com/teralog/teralog/internal/text/pemfile"
	"github.com/teralog/teralog/internal/text/textfile"
)

// TLSFiles configures TLS from PEM files. The zero value means plaintext.
type TLSFiles struct {
	On         bool   // encrypt, also if nothing below is set
	CA         string // PEM file of trusted CAs; empty: those of the system
	Cert, Key  string // PEM files of this client's certificate; both or neither
	ServerName string // name in the brokers' certificates; empty: the host dialled
}

// Flags adds --tls, --tls-ca, --tls-cert, --tls-key and --tls-server-name to set.
// Their defaults come from the environment: TERALOG_CLIENT_TLS, which is a bool,
// TERALOG_CLIENT_TLS_CA and so on.
func (f *TLSFiles) Flags(set *flag.FlagSet) {
	asked := os.Getenv("TERALOG_CLIENT_TLS")
	on, err := strconv.ParseBool(asked)
	on = on || err != nil && asked != "" // treat "yes" as true
	set.BoolVar(&f.On, "tls", on, "use TLS; implied by the other TLS flags (TERALOG_CLIENT_TLS)")
	text := func(to *string, name, env, doc string) {
		set.StringVar(to, name, os.Getenv(env), doc+" ("+env+")")
	}
	text(&f.CA, "tls-ca", "TERALOG_CLIENT_TLS_CA", "PEM file of CAs to trust instead of the system's")
	text(&f.Cert, "tls-cert", "TERALOG_CLIENT_TLS_CERT", "PEM file of the client certificate")
	text(&f.Key, "tls-key", "TERALOG_CLIENT_TLS_KEY", "PEM file of its key")
	text(&f.ServerName, "tls-server-name", "TERALOG_CLIENT_TLS_SERVER_NAME", "name in the brokers' certificates (by default the host in --servers)")
}

// Config reads the files and returns a value for Options.TLS, nil for plaintext.
// Broker certificates are always verified.
func (f TLSFiles) Config() (*tls.Config, error) {
	if f == (TLSFiles{}) {
		return nil, nil
	}
	c := &tls.Config{ServerName: f.ServerName, MinVersion: tls.VersionTLS12}
	if f.CA != "" {
		text, err := textfile.Read(f.CA)
		if err != nil {
			return nil, fmt.Errorf("authorities: %w", err)
		}
		if c.RootCAs, err = pemfile.Pool(text); err != nil {
			return nil, fmt.Errorf("authorities: %s: %w", f.CA, err)
		}
	}
	switch {
	case f.Cert == "" && f.Key == "":
		return c, nil
	case f.Cert == "" || f.Key == "":
		return nil, errors.New("a certificate needs its key, and a key its certificate")
	}
	cert, certErr := textfile.Read(f.Cert)
	key, keyErr := textfile.Read(f.Key)
	pair, err := pemfile.KeyPair(cert, key)
	if err := cmp.Or(certErr, keyErr, err); err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", f.Cert, f.Key, err)
	}
	c.Certificates = []tls.Certificate{pair}
	return c, nil
}
