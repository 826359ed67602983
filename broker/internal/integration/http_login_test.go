package integration

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/testidp"
)

// A browser visits https://console.example, behind which any broker may respond.
type browser struct {
	signOnRig
	node    int
	cookies map[string]*http.Cookie
}

func (r signOnRig) browser() *browser { return &browser{r, 1, map[string]*http.Cookie{}} }

func (b *browser) visit(method, path string, status int, header ...string) *httptest.ResponseRecorder {
	b.t.Helper()
	req, w := httptest.NewRequest(method, "https://console.example"+path, nil), httptest.NewRecorder()
	for _, c := range b.cookies {
		req.AddCookie(c)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	b.Broker(b.node).HTTPHandler().ServeHTTP(w, req)
	for _, c := range w.Result().Cookies() {
		if !c.Secure || !c.HttpOnly || c.SameSite != http.SameSiteLaxMode || !strings.HasPrefix(c.Name, "__Host-") {
			b.t.Errorf("an unsafe cookie: %v", c)
		}
		b.cookies[c.Name] = c
	}
	if w.Code != status {
		b.t.Errorf("%s %s: got %d %.300s, want %d", method, path, w.Code, w.Body, status)
	}
	return w
}

// authorize returns the path to which the provider sends the browser back.
func (b *browser) authorize(query string) string {
	time.Sleep(time.Second) // failures are throttled
	w := httptest.NewRecorder()
	b.idp.ServeHTTP(w, httptest.NewRequest("GET", b.visit("GET", "/login"+query, 303).Header().Get("Location"), nil))
	return strings.TrimPrefix(w.Header().Get("Location"), "https://console.example")
}

func TestBrowserSession(t *testing.T) {
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		const read = "/api/partitions?topic=orders"
		b := r.browser()
		if w := b.visit("GET", "/", 401); !strings.Contains(w.Body.String(), `href="/login"`) {
			r.t.Errorf("no login is offered: %s", w.Body)
		}
		if got := b.visit("GET", "/?login=password", 401).Header().Get("WWW-Authenticate"); !strings.HasPrefix(got, "Basic") {
			r.t.Errorf("the challenge for a password is %q", got)
		}
		back := b.authorize("?to=" + url.QueryEscape("//evil.example/?a=b"))
		b.node = 2
		if got := b.visit("GET", back, 303).Header().Get("Location"); got != "/#//evil.example/?a=b" {
			r.t.Errorf("the login leads to %q", got)
		}
		b.visit("GET", back, 403)
		b.node = 3
		r.idp.SetDown(true)
		b.visit("GET", "/", 200)
		b.visit("GET", read, 200)
		b.visit("POST", "/api/records?topic=orders", 403, "Sec-Fetch-Site", "cross-site", "Content-Type", "application/json")
		b.visit("POST", "/logout", 403, "Sec-Fetch-Site", "same-site")

		session := b.cookies["__Host-teralog-session"]
		genuine := session.Value
		session.Value += "AAAA"
		b.visit("GET", read, 401)
		session.Value = genuine
		time.Sleep(tokenLifetime)
		if got := b.visit("GET", read, 401).Header().Get("WWW-Authenticate"); !strings.HasPrefix(got, "Bearer") {
			r.t.Errorf("the challenge after a session is %q", got)
		}

		r.idp.SetDown(false)
		b.visit("GET", b.authorize(""), 303)
		b.visit("POST", "/logout", 200)
		b.visit("GET", read, 401)
	})
}

func TestBrowserLoginsThatAreRefused(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		f := func(b *browser, path, want string) {
			r.t.Helper()
			if w := b.visit("GET", path, 403); !strings.Contains(w.Body.String(), want) || b.cookies["__Host-teralog-session"] != nil {
				r.t.Errorf("got %s with %v, want %q", w.Body, b.cookies, want)
			}
		}
		victim, attacker := r.browser(), r.browser()
		planted := attacker.authorize("")
		f(victim, planted, "has not begun")
		own := victim.authorize("")
		f(victim, planted, "has not begun")
		code, _, _ := strings.Cut(own, "&")
		_, state, _ := strings.Cut(planted, "&")
		f(attacker, code+"&"+state, "invalid_grant") // a stolen code, without its verifier
		f(victim, victim.authorize("")+"&iss=https://other.example", "another issuer")
		for want, claims := range map[string]testidp.Claims{
			"another login": {"nonce": "old"}, "for another": {"azp": "other"},
			"audience": {"aud": testidp.Audience}, "superuser": {"sub": "admin"},
		} {
			r.idp.SetIDClaims(claims)
			f(victim, victim.authorize(""), want)
		}
	})
}
