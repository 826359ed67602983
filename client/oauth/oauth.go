// Package oauth gets a client's tokens from an identity provider:
//
//	tokens, err := oauth.ClientCredentials{TokenURL: url, ID: "billing", Secret: secret}.TokenSource()
//	…
//	c, err := client.New(client.Options{Servers: servers, TLS: tls, Credentials: &wire.Credentials{Tokens: tokens}})
//
// It is apart from package client so that only programs that use it link net/http.
package oauth

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/wire"
)

// ClientCredentials are a service's login at its provider, for the grant of that name in
// RFC 6749. They print and marshal without the secret.
type ClientCredentials struct {
	TokenURL string // https, or http on loopback
	ID       string
	Secret   string       `json:"-"`
	Scope    string       // separated by spaces; may be empty
	HTTP     *http.Client `json:"-"` // nil: one that trusts the system's CAs and follows no redirect
}

// Format implements fmt.Formatter.
func (c ClientCredentials) Format(f fmt.State, _ rune) { io.WriteString(f, c.ID+":***") }

// TokenSource returns a source that all of a program's clients can share. It requests a new
// token before half of the old one's lifetime has passed. While the provider fails, it
// returns the old one until that expires.
func (c ClientCredentials) TokenSource() (wire.TokenSource, error) {
	if err := oauth.CheckURL(c.TokenURL); err != nil {
		return nil, fmt.Errorf("token URL: %w", err)
	}
	if c.ID == "" || c.Secret == "" {
		return nil, errors.New("a token URL needs a client id and a secret")
	}
	if c.HTTP == nil {
		c.HTTP = oauth.NewHTTPClient(new(net.Dialer), nil)
	}
	return oauth.NewSource(oauth.Client{ID: c.ID, Secret: c.Secret, HTTP: c.HTTP}, c.TokenURL, c.Scope), nil
}
