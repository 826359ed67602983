// Package oauth requests tokens from an OAuth 2.0 provider (RFC 6749), for clients,
// mirrors and the console.
package oauth

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	// Timeout bounds one request to a provider. A resolver may take 5 s to turn to its second name server,
	// and a login that waits for the provider is cut off after 10 s.
	Timeout          = 8 * time.Second
	maxResponseBytes = 1 << 20
)

// CheckURL returns an error unless what is sent to a URL stays private, and what it
// returns is authentic.
func CheckURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.User != nil || u.Fragment != "" {
		return errors.New("expected a URL without a login or fragment, such as https://login.example.com/realms/main")
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme != "https" && (u.Scheme != "http" || !ip.IsLoopback() && u.Hostname() != "localhost") {
		return fmt.Errorf("%.200q must use https, or http on loopback", text)
	}
	return nil
}

// NewHTTPClient returns a client that follows no redirect and keeps no connection. With nil
// roots it trusts the system's.
func NewHTTPClient(dialer wire.Dialer, roots *x509.CertPool) *http.Client {
	return &http.Client{
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext, DisableKeepAlives: true,
			TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
		},
	}
}

// Get returns the body of a successful response. It sends token as a bearer token, unless that is empty.
func Get(ctx context.Context, c *http.Client, address, token string) ([]byte, error) {
	req, err := http.NewRequest(http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/json, application/jwk-set+json") // Kubernetes has its keys only as the latter
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	body, status, err := send(ctx, c, req)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%.200s responded with status %d", address, status)
	}
	return body, err
}

func send(ctx context.Context, c *http.Client, req *http.Request) (body []byte, status int, err error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	resp, err := c.Do(req.WithContext(ctx))
	if err != nil {
		return nil, 0, err
	}
	defer resp.Body.Close()
	body, err = io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if len(body) > maxResponseBytes {
		err = fmt.Errorf("the response of %.200s exceeds %s", req.URL, units.FormatSize(maxResponseBytes))
	}
	return body, resp.StatusCode, err
}

// A Client is an application that is registered with a provider.
type Client struct {
	ID     string
	Secret string // empty for a public client
	HTTP   *http.Client
}

// Tokens are a token endpoint's response.
type Tokens struct {
	Access   string
	ID       string
	Lifetime time.Duration // of Access; 0: not stated
}

// Request posts a grant to a token endpoint. The error is UNAUTHENTICATED if the provider
// refuses it, and BUSY if a later attempt may succeed.
func (c Client) Request(ctx context.Context, endpoint string, grant url.Values) (Tokens, error) {
	if c.Secret == "" {
		grant = maps.Clone(grant)
		grant.Set("client_id", c.ID)
	}
	req, err := http.NewRequest(http.MethodPost, endpoint, strings.NewReader(grant.Encode()))
	if err != nil {
		return Tokens{}, unavailable(err)
	}
	req.Header.Set("Accept", "application/json")
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if c.Secret != "" {
		req.SetBasicAuth(url.QueryEscape(c.ID), url.QueryEscape(c.Secret)) // RFC 6749, section 2.3.1
	}
	body, status, err := send(ctx, c.HTTP, req)
	if err != nil {
		return Tokens{}, unavailable(err)
	}
	return parseResponse(status, body)
}

func unavailable(err error) error {
	return &wire.Error{Code: wire.CodeBusy, Message: "no token from the identity provider: " + err.Error(), RetryAfter: retryPause}
}

const maxLifetimeSeconds = 1 << 30

func parseResponse(status int, body []byte) (Tokens, error) {
	var r struct {
		Access      string      `json:"access_token"`
		ID          string      `json:"id_token"`
		ExpiresIn   json.Number `json:"expires_in"` // some providers quote it
		Error       string      `json:"error"`
		Description string      `json:"error_description"`
	}
	malformed := json.Unmarshal(body, &r)
	switch {
	case status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout:
		return Tokens{}, unavailable(fmt.Errorf("status %d", status))
	case status != http.StatusOK && r.Error != "":
		return Tokens{}, wire.Errorf(wire.CodeUnauthenticated, "the identity provider refuses with %.60q: %.200q", r.Error, r.Description)
	case status != http.StatusOK || malformed != nil || r.Access == "":
		return Tokens{}, unavailable(fmt.Errorf("status %d without a token; is the URL that of the token endpoint?", status))
	}
	seconds, _ := r.ExpiresIn.Float64() // 0 if it is missing
	return Tokens{r.Access, r.ID, time.Duration(min(max(seconds, 0), maxLifetimeSeconds) * float64(time.Second))}, nil
}
