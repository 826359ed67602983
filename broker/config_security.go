package broker

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/wire"
)

func (c *Config) requiresLogin() bool { return c.Auth != "" && c.Auth != "none" }

// parseAuth accepts the empty value, so that the output of `config check` stays a valid file.
func parseAuth(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	return config.Choice(s, "none", "scram", "cert")
}

// plaintextListeners returns, for each listener that would expose logins, how to secure it.
func (c *Config) plaintextListeners() (all []string) {
	add := func(plaintext bool, format string, args ...any) {
		if plaintext {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	add(c.Listen != "", `listen %s (use tls-listen and set listen to "")`, c.Listen)
	add(c.KafkaListen != "" && !c.KafkaTLS, "kafka-listen %s (set kafka-tls)", c.KafkaListen)
	for _, l := range c.KafkaListeners {
		add(l.exposesLogins() && !l.AllowInsecureAuth, "kafka-listener %s (add tls=true, or allow-insecure-auth=true for it alone)", l.Name)
	}
	add(c.clustered() && c.PeerCA == "", "the peer port %s (set peer-ca)", c.peerListen())
	add(c.HTTP != "" && !c.HTTPTLS && !config.IsLoopback(c.HTTP), "http %s (set http-tls)", c.HTTP)
	for _, t := range c.Tenants {
		add(!t.TLS, "tenant %s (add tls)", t.Name)
	}
	return all
}

func (c *Config) checkSecurity() error {
	if err := c.checkOIDC(); err != nil {
		return err
	}
	switch plaintext := c.plaintextListeners(); {
	case c.AdminPasswordFile != "" && c.Auth != "scram":
		return errors.New("admin-password-file requires auth = scram")
	case c.StoreRefusePlain && c.StoreKeyFile == "":
		return errors.New("store-refuse-plain requires store-key-file")
	case c.HTTPTLS && (c.HTTP == "" || c.TLSCert == "" || c.TLSKey == ""):
		return errors.New("http-tls requires http, tls-cert and tls-key")
	case !c.requiresLogin():
	case c.Auth != "scram" && c.Auth != "cert":
		return fmt.Errorf("auth is %q; expected none, scram or cert", c.Auth)
	case c.Auth == "cert" && (c.TLSClientCA == "" || c.TLSPrincipal == "none"):
		return errors.New("auth = cert requires tls-client-ca and a tls-principal")
	case len(plaintext) > 0 && !c.AllowInsecureAuth:
		return fmt.Errorf("auth requires TLS, but these are plaintext: %s; --allow-insecure-auth=true accepts the risk", strings.Join(plaintext, ", "))
	}
	return nil
}

func (c *Config) adminVerifiers() ([]wire.Verifier, error) {
	if c.AdminPasswordFile == "" {
		return nil, exitcode.With(exitcode.Config, errors.New("auth = scram needs admin-password-file at the first start, or nobody could log in"))
	}
	text, err := c.keyFiles().ReadFile("admin-password-file", c.AdminPasswordFile, false)
	if err != nil {
		return nil, exitcode.With(exitcode.Config, err)
	}
	password, err := wire.ParsePasswordFile(text)
	if err != nil {
		return nil, exitcode.With(exitcode.Config, fmt.Errorf("admin-password-file %s: %w", c.AdminPasswordFile, err))
	}
	return wire.NewVerifiers(password)
}

func (c *Config) securityWarnings() (all []string) {
	if plaintext := c.plaintextListeners(); c.requiresLogin() && len(plaintext) > 0 {
		all = append(all, "allow-insecure-auth: logins and records cross the network unprotected on "+strings.Join(plaintext, ", "))
	}
	if st, err := os.Stat(c.AdminPasswordFile); err == nil && st.Mode()&0o077 != 0 {
		all = append(all, fmt.Sprintf("admin-password-file %s is accessible to other users; run chmod 600 on it", c.AdminPasswordFile))
	}
	return all
}
