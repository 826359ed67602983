package integration

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/wire"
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

func (r signOnRig) loggedIn() *browser {
	r.t.Helper()
	b := r.browser()
	b.visit("GET", b.authorize(""), 303)
	return b
}

func TestLogoutHoldsOnEveryBroker(t *testing.T) {
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		r.idp.SetIDClaims(inAnHour())
		b, elsewhere, copied := r.loggedIn(), r.loggedIn(), r.browser()
		f := func(node, status int) {
			r.t.Helper()
			copied.node = node
			copied.visit("GET", "/api/session", status)
		}
		copied.cookies = maps.Clone(b.cookies)
		b.visit("GET", b.authorize(""), 303)
		f(2, 401) // the new session has replaced it

		copied.cookies = maps.Clone(b.cookies)
		f(3, 200)
		r.Isolate(3)
		time.Sleep(5 * time.Second) // it may have been the controller
		copied.visit("POST", "/logout", 503)
		b.visit("POST", "/logout", 200)
		f(1, 401)
		f(2, 401)
		f(3, 503)
		copied.visit("GET", "/?login=password", 401)
		r.Kill(3)
		r.Restart(3)
		f(3, 401)
		elsewhere.visit("GET", "/api/session", 200)
	})
}

func TestSessionHasTheRolesOfBothTokens(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		r.createTopic(r.admin, "open")
		r.createTopic(r.admin, "team")
		r.addRules(allowance("ann", wire.OpAll, "orders"), allowance("ann", wire.OpAll, "open"), denial("role:trainee", wire.OpAll, "orders"))
		f := func(id, access testidp.Claims, orders, team int) {
			r.t.Helper()
			r.idp.SetIDClaims(id)
			r.idp.SetAccessClaims(access)
			b := r.loggedIn()
			b.visit("GET", "/api/records?topic=orders", orders)
			b.visit("GET", "/api/fetch?topic=orders&offset=0", orders)
			b.visit("GET", "/api/records?topic=team", team)
			b.visit("GET", "/api/records?topic=open", 200)
		}
		none := testidp.Claims{"roles": nil}

		f(none, testidp.Claims{"aud": "account", "roles": "trainee"}, 403, 403)
		f(none, testidp.Claims{"aud": "account"}, 200, 200)
		f(nil, testidp.Claims{"roles": "trainee"}, 403, 200)
		f(testidp.Claims{"roles": []string{}}, testidp.Claims{"aud": "other"}, 200, 403)
		f(none, nil, 403, 403) // the roles are unknown
		f(none, none, 403, 403)
		f(none, testidp.Claims{"iss": "https://other.example"}, 403, 403)
		f(testidp.Claims{"roles": append(groupIDs(), "team")}, nil, 200, 200)

		id := r.idp.Token("ann", testidp.Claims{"roles": nil, "at_hash": "x"}, nil)
		r.bearer(1, id).get("records?topic=orders", 403, "oidc-roles-claim")
		r.wantCheck(r.clientOf(fixedToken(id)), "", false, "role:trainee")
	}, func(c *broker.Config, _ *broker.Env) { c.HTTPRecords = "on" })
}
