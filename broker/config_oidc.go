package broker

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/text/pemfile"
	"github.com/teralog/teralog/internal/text/textfile"
	"github.com/teralog/teralog/wire"
)

func parseProviderURL(s string) (string, error) {
	if s == "" {
		return s, nil
	}
	return s, oauth.CheckURL(s)
}

func (c *Config) checkOIDC() error {
	for _, setting := range [][2]string{{"oidc-issuer", c.OIDCIssuer}, {"oidc-service-issuer", c.OIDCServiceIssuer}, {"mirror-token-url", c.MirrorTokenURL}} {
		if _, err := parseProviderURL(setting[1]); err != nil {
			return fmt.Errorf("%s: %w", setting[0], err)
		}
	}
	switch {
	case c.OIDCIssuer == "" && c.OIDCAudience+c.OIDCClientID != "":
		return errors.New("oidc-audience and oidc-client-id require oidc-issuer")
	case c.OIDCClientID == "" && c.OIDCClientSecretFile != "":
		return errors.New("oidc-client-secret-file requires oidc-client-id")
	case (c.OIDCServiceIssuer == "") != (c.OIDCServiceAudience == ""):
		return errors.New("oidc-service-issuer and oidc-service-audience require each other")
	case c.OIDCServiceIssuer != "" && (c.OIDCIssuer == "" || c.OIDCIssuer == c.OIDCServiceIssuer):
		return errors.New("oidc-service-issuer is for a second provider; name a single one in oidc-issuer")
	case c.OIDCIssuer == "":
	case c.OIDCAudience == "":
		return errors.New("oidc-issuer requires oidc-audience, or tokens for any other service could log in")
	case !c.requiresLogin():
		return errors.New("oidc-issuer requires auth = scram or auth = cert")
	case strings.Contains(c.OIDCIssuer+c.OIDCServiceIssuer, "?") || strings.Contains(c.OIDCIssuer+c.OIDCServiceIssuer, "/.well-known/"):
		return errors.New("oidc-issuer or oidc-service-issuer is the iss claim of the tokens, without a query and without /.well-known/")
	}
	return nil
}

// providerClient returns the HTTP client for an identity provider, which trusts the file ca of a setting.
func (c *Config) providerClient(dialer wire.Dialer, setting, ca string) (*http.Client, error) {
	if dialer == nil {
		return nil, errors.New("this broker has no dialer to reach an identity provider")
	}
	if ca == "" {
		return oauth.NewHTTPClient(dialer, nil), nil
	}
	text, err := c.keyFiles().ReadFile(setting, ca, false)
	if err != nil {
		return nil, err
	}
	roots, err := pemfile.Pool(text)
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", setting, ca, err)
	}
	return oauth.NewHTTPClient(dialer, roots), nil
}

// startProviders calls start for each issuer. It returns the verifier of all their tokens, or nil without one.
func (c *Config) startProviders(dialer wire.Dialer, start func(oidc.Config) *oidc.Provider) (*oidc.Provider, error) {
	if c.OIDCIssuer == "" {
		return nil, nil
	}
	first, err := c.provider(dialer)
	if err != nil {
		return nil, err
	}
	if c.OIDCServiceIssuer != "" {
		second, err := c.serviceProvider(dialer)
		if err != nil {
			return nil, err
		}
		first.Services = start(second)
	}
	return start(first), nil
}

// provider returns the part of an oidc.Config that the settings decide.
func (c *Config) provider(dialer wire.Dialer) (oidc.Config, error) {
	rules := oidc.Rules{
		Issuer: c.OIDCIssuer, Audience: c.OIDCAudience, UserClaim: cmp.Or(c.OIDCUserClaim, "sub"), RolesClaim: c.OIDCRolesClaim,
		AudienceClaim: c.OIDCAudienceClaim,
	}
	if c.OIDCServiceIssuer != "" {
		rules.Reserved = oidc.ServicePrefix
	}
	client, clientErr := c.providerClient(dialer, "oidc-ca", c.OIDCCA)
	console, consoleErr := c.consoleClient()
	return oidc.Config{Rules: rules, HTTP: client, Console: console, Bearer: c.tokenFile("oidc-token-file", c.OIDCTokenFile)}, cmp.Or(clientErr, consoleErr)
}

// serviceProvider is provider for oidc-service-issuer.
func (c *Config) serviceProvider(dialer wire.Dialer) (oidc.Config, error) {
	rules := oidc.Rules{
		Issuer: c.OIDCServiceIssuer, Audience: c.OIDCServiceAudience, AudienceClaim: c.OIDCServiceAudienceClaim,
		UserClaim: cmp.Or(c.OIDCServiceUserClaim, "sub"), RolesClaim: c.OIDCServiceRolesClaim, Prefix: oidc.ServicePrefix,
	}
	client, err := c.providerClient(dialer, "oidc-service-ca", c.OIDCServiceCA)
	return oidc.Config{Rules: rules, HTTP: client, Bearer: c.tokenFile("oidc-service-token-file", c.OIDCServiceTokenFile)}, err
}

// tokenFile returns nil without a path. It reads the file for each use, since Kubernetes rotates the token.
func (c *Config) tokenFile(setting, path string) func() (string, error) {
	if path == "" {
		return nil
	}
	files := c.keyFiles()
	return func() (string, error) {
		text, err := files.ReadFile(setting, path, false)
		if err != nil {
			return "", err
		}
		lines, err := textfile.Lines(text)
		token := strings.TrimSpace(strings.Join(lines, "\n"))
		if err := cmp.Or(err, bearer.Check(token)); err != nil {
			return "", fmt.Errorf("%s %s: %w", setting, path, err)
		}
		return token, nil
	}
}

// tokenSettings returns the settings, besides oidc-issuer, without which this broker's tokens would
// be refused. Like protections, their texts must stay as they are.
func (c *Config) tokenSettings() (all []string) {
	if c.OIDCIssuer != "" {
		all = append(all, "oidc-audience = "+c.OIDCAudience, "oidc-audience-claim = "+cmp.Or(c.OIDCAudienceClaim, "aud"))
	}
	if c.OIDCServiceIssuer != "" {
		all = append(all, "oidc-service-issuer = "+c.OIDCServiceIssuer, "oidc-service-audience = "+c.OIDCServiceAudience,
			"oidc-service-audience-claim = "+cmp.Or(c.OIDCServiceAudienceClaim, "aud"))
	}
	return all
}

// mirrorTokens returns how a mirror gets the tokens of a client, or nil. The endpoint is the
// broker's setting, since a broker opens no URL that a request names.
func (c *Config) mirrorTokens(dialer wire.Dialer) (func(id, secret string) wire.TokenSource, error) {
	if c.MirrorTokenURL == "" {
		return nil, nil
	}
	client, err := c.providerClient(dialer, "oidc-ca", c.OIDCCA)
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
