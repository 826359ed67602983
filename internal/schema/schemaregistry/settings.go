package schemaregistry

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/internal/text/pemfile"
	"github.com/teralog/teralog/wire"
)

// Settings say how to reach a registry. The broker's settings and the commands' flags have the
// same names, which errors use.
type Settings struct {
	URL          string // schema-registry; empty: there is none
	User         string // schema-registry-user
	PasswordFile string // schema-registry-password-file
	CA           string // schema-registry-ca; empty: the system's
	Cert, Key    string // schema-registry-cert and schema-registry-key
}

// Check returns an error if the settings are incomplete, or would expose the password. It reads no file.
func (s Settings) Check() error {
	if s == (Settings{}) {
		return nil
	}
	u, err := url.Parse(s.URL)
	switch {
	case s.URL == "":
		return errors.New("the login and certificates of a registry require schema-registry")
	case strings.Contains(s.URL, "@"): // the error must not repeat a password
		return errors.New("schema-registry takes no login; use schema-registry-user and schema-registry-password-file")
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || strings.ContainsAny(s.URL, "?#, "):
		return fmt.Errorf("schema-registry is %.200q; expected one URL, such as https://registry.example:8081", s.URL)
	case (s.User == "") != (s.PasswordFile == ""):
		return errors.New("schema-registry-user and schema-registry-password-file require each other")
	case (s.Cert == "") != (s.Key == ""):
		return errors.New("schema-registry-cert and schema-registry-key require each other")
	case s.CA+s.Cert != "" && u.Scheme != "https":
		return errors.New("schema-registry-ca and schema-registry-cert require an https URL in schema-registry")
	case s.User != "" && oauth.CheckURL(s.URL) != nil:
		return errors.New("schema-registry-user requires an https URL in schema-registry, or http on loopback")
	}
	return nil
}

// A FileReader returns the content of the file that a setting names, or an error that names the
// setting. A private file holds a secret.
type FileReader func(setting, path string, private bool) ([]byte, error)

// credentials are the content of the files in Settings.
type credentials struct {
	password string
	tls      *tls.Config
}

// CheckFiles returns an error if a file of the settings cannot be used.
func (s Settings) CheckFiles(read FileReader) error {
	_, err := s.load(read)
	return err
}

func (s Settings) load(read FileReader) (credentials, error) {
	c := credentials{tls: &tls.Config{MinVersion: tls.VersionTLS12}}
	if s.PasswordFile != "" {
		text, err := read("schema-registry-password-file", s.PasswordFile, true)
		if err != nil {
			return c, err
		}
		if c.password, err = wire.ParsePasswordFile(text); err != nil {
			return c, fmt.Errorf("schema-registry-password-file %s: %w", s.PasswordFile, err)
		}
	}
	if s.CA != "" {
		text, err := read("schema-registry-ca", s.CA, false)
		if err != nil {
			return c, err
		}
		if c.tls.RootCAs, err = pemfile.Pool(text); err != nil {
			return c, fmt.Errorf("schema-registry-ca %s: %w", s.CA, err)
		}
	}
	if s.Cert != "" {
		cert, certErr := read("schema-registry-cert", s.Cert, false)
		key, keyErr := read("schema-registry-key", s.Key, true)
		if err := cmp.Or(certErr, keyErr); err != nil {
			return c, err
		}
		pair, err := pemfile.KeyPair(cert, key)
		if err != nil {
			return c, fmt.Errorf("schema-registry-cert %s with schema-registry-key %s: %w", s.Cert, s.Key, err)
		}
		c.tls.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
