package broker

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/internal/oauth"
	"github.com/teralog/teralog/wire"
)

// oidcService follows the keys of the identity provider, if there is one.
func (b *Broker) oidcService() (service, error) {
	c := &b.config
	if c.OIDCIssuer == "" {
		return service{}, nil
	}
	client, clientErr := c.providerClient(b.env.Dial)
	console, consoleErr := c.consoleClient()
	if err := cmp.Or(clientErr, consoleErr); err != nil {
		return service{}, exitcode.With(exitcode.Config, err)
	}
	p := oidc.New(oidc.Config{
		Rules: oidc.Rules{Issuer: c.OIDCIssuer, Audience: c.OIDCAudience, UserClaim: cmp.Or(c.OIDCUserClaim, "sub"), RolesClaim: c.OIDCRolesClaim},
		HTTP:  client, Console: console, Work: b.work, Now: b.env.Now, Log: b.log, Image: b.node.Image, Submit: b.node.Coord().Submit,
	})
	b.tokens = p
	return service{changed: p.Changed, health: p.Probe, close: p.Close}, nil
}

// mirrorTokens returns how a mirror gets the tokens of a client, or nil. The endpoint is the
// broker's setting, since a broker opens no URL that a request names.
func (b *Broker) mirrorTokens() (func(id, secret string) wire.TokenSource, error) {
	c := &b.config
	if c.MirrorTokenURL == "" {
		return nil, nil
	}
	client, err := c.providerClient(b.env.Dial)
	if err != nil {
		return nil, exitcode.With(exitcode.Config, err)
	}
	return func(id, secret string) wire.TokenSource {
		return oauth.NewSource(oauth.Client{ID: id, Secret: secret, HTTP: client}, c.MirrorTokenURL, c.MirrorTokenScope)
	}, nil
}
