package broker

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/internal/oauth"
	"github.com/teralog/teralog/wire"
)

func parseProviderURL(s string) (string, error) {
	if s == "" {
		return s, nil
	}
	return s, oauth.CheckURL(s)
}

func (c *Config) checkOIDC() error {
	for _, setting := range [][2]string{{"oidc-issuer", c.OIDCIssuer}, {"mirror-token-url", c.MirrorTokenURL}} {
		if _, err := parseProviderURL(setting[1]); err != nil {
			return fmt.Errorf("%s: %w", setting[0], err)
		}
	}
	switch {
	case c.OIDCIssuer == "" && c.OIDCAudience+c.OIDCClientID != "":
		return errors.New("oidc-audience and oidc-client-id require oidc-issuer")
	case c.OIDCClientID == "" && c.OIDCClientSecretFile != "":
		return errors.New("oidc-client-secret-file requires oidc-client-id")
	case c.OIDCIssuer == "":
	case c.OIDCAudience == "":
		return errors.New("oidc-issuer requires oidc-audience, or tokens for any other service could log in")
	case !c.requiresLogin():
		return errors.New("oidc-issuer requires auth = scram or auth = cert")
	case strings.Contains(c.OIDCIssuer, "?") || strings.Contains(c.OIDCIssuer, "/.well-known/"):
		return errors.New("oidc-issuer is the iss claim of the tokens, without a query and without /.well-known/")
	}
	return nil
}

// providerClient returns the HTTP client for identity providers.
func (c *Config) providerClient(dialer wire.Dialer) (*http.Client, error) {
	if dialer == nil {
		return nil, errors.New("this broker has no dialer to reach an identity provider")
	}
	if c.OIDCCA == "" {
		return oauth.NewHTTPClient(dialer, nil), nil
	}
	text, err := c.keyFiles().ReadFile("oidc-ca", c.OIDCCA, false)
	if err != nil {
		return nil, err
	}
	lines, err := wire.TextLines(text)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM([]byte(strings.Join(lines, "\n"))) {
		return nil, fmt.Errorf("oidc-ca: %s holds no PEM certificate", c.OIDCCA)
	}
	return oauth.NewHTTPClient(dialer, roots), nil
}

// provider returns the part of an oidc.Config that the settings decide.
func (c *Config) provider(dialer wire.Dialer) (oidc.Config, error) {
	rules := oidc.Rules{
		Issuer: c.OIDCIssuer, Audience: c.OIDCAudience, UserClaim: cmp.Or(c.OIDCUserClaim, "sub"), RolesClaim: c.OIDCRolesClaim,
	}
	client, clientErr := c.providerClient(dialer)
	console, consoleErr := c.consoleClient()
	return oidc.Config{Rules: rules, HTTP: client, Console: console}, cmp.Or(clientErr, consoleErr)
}

// mirrorTokens returns how a mirror gets the tokens of a client, or nil. The endpoint is the
// broker's setting, since a broker opens no URL that a request names.
func (c *Config) mirrorTokens(dialer wire.Dialer) (func(id, secret string) wire.TokenSource, error) {
	if c.MirrorTokenURL == "" {
		return nil, nil
	}
	client, err := c.providerClient(dialer)
	if err != nil {
		return nil, exitcode.With(exitcode.Config, err)
	}
	return func(id, secret string) wire.TokenSource {
		return oauth.NewSource(oauth.Client{ID: id, Secret: secret, HTTP: client}, c.MirrorTokenURL, c.MirrorTokenScope)
	}, nil
}

func (c *Config) consoleClient() (oidc.Console, error) {
	console := oidc.Console{ClientID: c.OIDCClientID, Scope: c.OIDCScope}
	if c.OIDCClientSecretFile == "" {
		return console, nil
	}
	text, err := c.keyFiles().ReadFile("oidc-client-secret-file", c.OIDCClientSecretFile, true)
	if err != nil {
		return console, err
	}
	if console.Secret, err = wire.ParsePasswordFile(text); err != nil {
		return console, fmt.Errorf("oidc-client-secret-file %s: %w", c.OIDCClientSecretFile, err)
	}
	return console, nil
}
