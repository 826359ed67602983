package integration

import (
	"fmt"
	"html"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

// TestKeycloak has the settings of docs/secure/sso.md, and Keycloak's defaults but for the audience mapper.
func TestKeycloak(t *testing.T) {
	issuer, ctx := testidp.StartKeycloak(t), t.Context()
	secret := testca.Write(t, t.TempDir(), "secret", []byte(testidp.Secret), 0o600)
	n := newConsoleNode(t, "auth=scram", "admin-password-file="+secret, "allow-insecure-auth=true", "oidc-issuer="+issuer,
		"oidc-audience=teralog", "oidc-roles-claim=realm_access.roles", "oidc-user-claim=preferred_username",
		"oidc-client-id="+testidp.Console, "oidc-client-secret-file="+secret)
	connect := func(who wire.Credentials) *client.Client {
		c := must(client.New(client.Options{Servers: []string{n.listen}, Credentials: &who}))
		t.Cleanup(func() { c.Close() })
		return c
	}
	admin := connect(wire.Credentials{User: "admin", Password: testidp.Secret})
	if err := admin.CreateACLs(ctx, allowance("role:payments", wire.OpAll, "*"), allowance("josé", wire.OpRead, "salaries"),
		denial("role:Geschäftsführung", wire.OpRead, "salaries")); err != nil {
		t.Fatal(err)
	}

	web, endpoint := oauth.NewHTTPClient(new(net.Dialer), nil), issuer+"/protocol/openid-connect/token"
	app := func(id string) oauth.Client { return oauth.Client{ID: id, Secret: testidp.Secret, HTTP: web} }
	billing := connect(wire.Credentials{Tokens: oauth.NewSource(app("billing"), endpoint, "")})
	must(billing.CreateTopic(ctx, client.TopicSpec{Name: "orders"}))
	must(billing.CreateTopic(ctx, client.TopicSpec{Name: "salaries"}))
	_, err := connect(wire.Credentials{Tokens: oauth.NewSource(app("unmapped"), endpoint, "")}).ListTopics(ctx)
	if !strings.Contains(fmt.Sprint(err), "audience") {
		t.Errorf("a client without the mapper gets %v", err)
	}

	cookies, authorization := map[string]*http.Cookie{}, ""
	visit := func(method, address string, form url.Values, status int) (location, body string) {
		t.Helper()
		req := must(http.NewRequestWithContext(ctx, method, address, strings.NewReader(form.Encode())))
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if authorization != "" {
			req.Header.Set("Authorization", authorization)
		}
		for _, c := range cookies {
			req.AddCookie(c)
		}
		resp := must(web.Do(req))
		defer resp.Body.Close()
		for _, c := range resp.Cookies() {
			cookies[c.Name] = c
		}
		body = string(must(io.ReadAll(resp.Body)))
		if resp.StatusCode != status {
			t.Fatalf("%s %s: got %s %.2000s, want %d", method, address, resp.Status, body, status)
		}
		return resp.Header.Get("Location"), body
	}
	console := "http://" + n.http
	wantRights := func() {
		t.Helper()
		visit("GET", console+"/api/records?topic=salaries", nil, 403)
		visit("GET", console+"/api/records?topic=orders", nil, 200)
	}
	login := url.Values{"grant_type": {"password"}, "username": {"josé"}, "password": {testidp.Secret}}
	next, _ := visit("GET", console+"/login", nil, 303)
	_, page := visit("GET", next, nil, 200)
	action := regexp.MustCompile(`action="([^"]+)"`).FindStringSubmatch(page)[1]
	next, _ = visit("POST", html.UnescapeString(action), login, 302)
	visit("GET", next, nil, 303)
	wantRights()

	copied := maps.Clone(cookies)
	visit("POST", console+"/logout", nil, 200)
	cookies = copied
	visit("GET", console+"/api/session", nil, 401)

	authorization = "Bearer " + must(app("billing").Request(ctx, endpoint, login)).Access
	wantRights()
}
