package oidc

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net/url"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/internal/base/task"
)

// Console is the console's registration with the provider.
type Console struct {
	ClientID string // empty: browsers cannot log in
	Secret   string // empty for a public client
	Scope    string // besides openid
}

// An Attempt is the secret that a browser keeps while it visits the provider. The state, the
// nonce and the PKCE verifier derive from it, so any broker can complete a login that
// another has begun, and none keeps anything for a browser that does not return.
type Attempt string

// NewAttempt returns an unpredictable attempt.
func NewAttempt() Attempt { return Attempt(rand.Text()) }

func digest(s string) string {
	sum := sha256.Sum256([]byte(s))
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

func (a Attempt) state() string    { return digest("state " + string(a)) }
func (a Attempt) nonce() string    { return digest("nonce " + string(a)) }
func (a Attempt) verifier() string { return digest("verifier " + string(a)) }

func equal(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func (p *Provider) codeEndpoints() (endpoints, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.endpoints.Authorization == "" || p.endpoints.Token == "" {
		return p.endpoints, busy("the identity provider has not named https URLs at which browsers log in; see `teralog cluster health`")
	}
	return p.endpoints, nil
}

// AuthorizationURL returns where to send a browser. The provider sends it back to callback,
// if that is registered there.
func (p *Provider) AuthorizationURL(a Attempt, callback string) (string, error) {
	e, err := p.codeEndpoints()
	if err != nil {
		return "", err
	}
	scopes := strings.Fields(strings.ReplaceAll("openid "+p.Console.Scope, ",", " "))
	slices.Sort(scopes)
	query := url.Values{
		"response_type": {"code"}, "client_id": {p.Console.ClientID}, "redirect_uri": {callback},
		"scope": {strings.Join(slices.Compact(scopes), " ")}, "state": {a.state()}, "nonce": {a.nonce()},
		"code_challenge": {digest(a.verifier())}, "code_challenge_method": {"S256"},
	}
	if strings.Contains(e.Authorization, "?") {
		return e.Authorization + "&" + query.Encode(), nil
	}
	return e.Authorization + "?" + query.Encode(), nil
}

// Redeem completes an attempt with the query that the browser has brought to callback. The
// login is that of the ID token, with the roles of both tokens. It blocks.
func (p *Provider) Redeem(ctx context.Context, a Attempt, callback string, query url.Values) (Login, error) {
	e, err := p.codeEndpoints()
	switch {
	case err != nil:
		return Login{}, err
	case a == "" || !equal(query.Get("state"), a.state()):
		return Login{}, refuse("this browser has not begun this login, or has begun another since")
	case query.Has("iss") && query.Get("iss") != p.Issuer: // RFC 9207
		return Login{}, refuse("the response is from another issuer")
	case query.Has("error"):
		return Login{}, refuse("the identity provider refuses with %.60q: %.200q", query.Get("error"), query.Get("error_description"))
	}
	client := oauth.Client{ID: p.Console.ClientID, Secret: p.Console.Secret, HTTP: p.HTTP}
	tokens, err := client.Request(ctx, e.Token, url.Values{
		"grant_type": {"authorization_code"}, "code": {query.Get("code")}, "redirect_uri": {callback}, "code_verifier": {a.verifier()},
	})
	if err != nil {
		return Login{}, err
	}
	rules := p.Rules
	rules.Audience, rules.AudienceClaim, rules.idToken = client.ID, "aud", true
	return task.Block(ctx, nil, errCrowded, func(done func(Login, error)) {
		p.verify(tokens.ID, rules, func() bool { return ctx.Err() != nil }, func(claims object, l Login, err error) {
			if err == nil && (!equal(claims.text("nonce"), a.nonce()) || claims["azp"] != nil && claims["azp"] != client.ID) {
				err = refuse("the ID token was issued for another login")
			}
			if err == nil {
				l.Roles, err = p.withAccessRoles(l.Roles, claims, tokens.Access)
			}
			done(l, err)
		})
	})
}

// withAccessRoles completes the roles of an ID token from the access token that came with it.
// Keycloak puts them only there. One for another audience serves only if the ID token has none.
func (p *Provider) withAccessRoles(roles []string, id object, access string) ([]string, error) {
	t, err := parseToken(access)
	if err != nil || t.claims.text("iss") != p.Issuer || t.claims.find(p.RolesClaim) == nil || !p.currentKeys().signed(t) {
		return roles, nil
	}
	if id.find(p.RolesClaim) == nil {
		return p.roles(t.claims)
	}
	if !p.hasAudience(t.claims) {
		return roles, nil
	}
	more, err := p.roles(t.claims)
	if err != nil {
		return nil, err
	}
	return sortRoles(append(roles, more...))
}
