// Package testidp has identity providers for tests: a Fake that needs only Go and can
// misbehave, and a Real one and Keycloak, which others wrote.
package testidp

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"
)

// Both providers issue tokens for Audience, and know the client Console and the secret Secret.
const (
	Audience = "teralog"
	Console  = "console"
	Secret   = "canary-secret+/"
)

// Claims are those of a token. A nil value removes a default.
type Claims map[string]any

// A Fake gives every client with the right secret a token in its name, with the role "team".
// It logs every browser in as "ann". It is safe for concurrent use.
type Fake struct {
	Issuer string

	mu           sync.Mutex
	lifetime     time.Duration
	keys         []fakeKey // the last one signs
	down         bool
	requests     map[string]int        // by path
	codes        map[string]url.Values // the authorization requests
	idClaims     Claims
	accessClaims Claims
	readerToken  string // see ImitateKubernetes
}

type fakeKey struct {
	id      string
	private ed25519.PrivateKey
}

// NewFake serves ln, whose address is addr, until the test ends.
func NewFake(t testing.TB, ln net.Listener, addr string, lifetime time.Duration) *Fake {
	f := &Fake{Issuer: "http://" + addr, lifetime: lifetime, requests: map[string]int{}, codes: map[string]url.Values{}}
	f.Rotate()
	server := &http.Server{Handler: f}
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return f
}

// Rotate signs with a new key from now on, and withdraws all others but the last.
func (f *Fake) Rotate() {
	_, private, _ := ed25519.GenerateKey(nil) // it never fails
	f.mu.Lock()
	defer f.mu.Unlock()
	f.keys = append(f.keys[max(len(f.keys)-1, 0):], fakeKey{rand.Text(), private})
}

// SetDown makes every request fail, or ends that.
func (f *Fake) SetDown(down bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = down
}

// SetIDClaims overrides the claims of later ID tokens.
func (f *Fake) SetIDClaims(c Claims) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.idClaims = c
}

// SetAccessClaims makes the access tokens of later browsers JWTs with these claims, or opaque for nil.
func (f *Fake) SetAccessClaims(c Claims) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.accessClaims = c
}

// ImitateKubernetes makes the documents require a token and the keys their own media type,
// as an API server does. The authorization endpoint becomes the URN that EKS has.
func (f *Fake) ImitateKubernetes(token string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.readerToken = token
}

// Requests counts those for a path, such as /jwks or /token.
func (f *Fake) Requests(path string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[path]
}

// Token returns a token for a user, with other claims and header fields if those are not nil.
func (f *Fake) Token(user string, claims, header Claims) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.sign(user, claims, header)
}

var encode = base64.RawURLEncoding.EncodeToString

func encodeJSON(defaults, overrides Claims) string {
	maps.Copy(defaults, overrides)
	maps.DeleteFunc(defaults, func(_ string, v any) bool { return v == nil })
	text, _ := json.Marshal(defaults) // tests give only what marshals
	return encode(text)
}

func (f *Fake) sign(user string, claims, header Claims) string {
	k := f.keys[len(f.keys)-1]
	signed := encodeJSON(Claims{"alg": "EdDSA", "kid": k.id}, header) + "." + encodeJSON(Claims{
		"iss": f.Issuer, "aud": Audience, "sub": user, "roles": []string{"team"}, "exp": time.Now().Add(f.lifetime).Unix(),
	}, claims)
	return signed + "." + encode(ed25519.Sign(k.private, []byte(signed)))
}

func (f *Fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	r.ParseForm()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests[r.URL.Path]++
	status, body := http.StatusOK, Claims{}
	switch {
	case f.down:
		status = http.StatusServiceUnavailable
	case f.readerToken != "" && r.Header.Get("Authorization") != "Bearer "+f.readerToken:
		status = http.StatusForbidden
	case f.readerToken != "" && r.URL.Path == "/jwks" && !strings.Contains(r.Header.Get("Accept"), "application/jwk-set+json"):
		status = http.StatusNotAcceptable
	case r.URL.Path == "/.well-known/openid-configuration":
		body = Claims{"issuer": f.Issuer, "jwks_uri": f.Issuer + "/jwks", "token_endpoint": f.Issuer + "/token", "authorization_endpoint": f.Issuer + "/auth"}
		if f.readerToken != "" {
			body["authorization_endpoint"] = "urn:kubernetes:programmatic_authorization"
		}
	case r.URL.Path == "/jwks":
		var keys []Claims
		for _, k := range f.keys {
			keys = append(keys, Claims{"kty": "OKP", "crv": "Ed25519", "kid": k.id, "x": encode(k.private.Public().(ed25519.PublicKey))})
		}
		body["keys"] = keys
	case r.URL.Path == "/auth":
		code := rand.Text()
		f.codes[code], status = r.Form, http.StatusFound
		w.Header().Set("Location", r.Form.Get("redirect_uri")+"?"+url.Values{"code": {code}, "state": {r.Form.Get("state")}}.Encode())
	case r.URL.Path == "/token":
		if body = f.grant(r); body["error"] != nil {
			status = http.StatusBadRequest
		}
	default:
		status = http.StatusNotFound
	}
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}

func (f *Fake) grant(r *http.Request) Claims {
	id, secret, _ := r.BasicAuth()
	if secret != url.QueryEscape(Secret) {
		return Claims{"error": "invalid_client"}
	}
	if r.Form.Get("grant_type") == "client_credentials" {
		return Claims{"access_token": f.sign(id, nil, nil), "expires_in": f.lifetime.Seconds()}
	}
	asked, challenge := f.codes[r.Form.Get("code")], sha256.Sum256([]byte(r.Form.Get("code_verifier")))
	delete(f.codes, r.Form.Get("code"))
	if asked.Get("code_challenge") != encode(challenge[:]) || asked.Get("redirect_uri") != r.Form.Get("redirect_uri") {
		return Claims{"error": "invalid_grant"}
	}
	claims := Claims{"aud": id, "nonce": asked.Get("nonce")}
	maps.Copy(claims, f.idClaims)
	access := "opaque"
	if f.accessClaims != nil {
		access = f.sign("ann", f.accessClaims, nil)
	}
	return Claims{"access_token": access, "id_token": f.sign("ann", claims, nil)}
}
