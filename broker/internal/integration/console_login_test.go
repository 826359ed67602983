package integration

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

// arrive waits until an expression is true. Unlike await it outlasts a navigation.
func (b *tab) arrive(expression string) {
	b.t.Helper()
	for stuck := time.Now().Add(maxWait / 2); ; time.Sleep(50 * time.Millisecond) {
		var got struct{ Result struct{ Value any } }
		b.try("Runtime.evaluate", map[string]any{"expression": `document.readyState === "complete" && Boolean(` + expression + ")"}, &got)
		if got.Result.Value == true {
			return
		}
		if time.Now().After(stuck) {
			var page string
			b.eval(`location.href + "\n" + document.body?.innerText`, &page)
			b.t.Fatalf("never came true: %s\nThe page: %s", expression, page)
		}
	}
}

func (b *tab) click(selector string) {
	b.t.Helper()
	b.arrive(fmt.Sprintf(`document.querySelector(%q)?.checkVisibility()`, selector))
	b.eval(fmt.Sprintf(`void setTimeout(() => document.querySelector(%q).click())`, selector), nil)
}

func TestSingleSignOn(t *testing.T) {
	const lifetime = 10 * time.Second
	ln, err := net.Listen("tcp", "127.0.0.1:0") // the provider must know the address first
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	console := "http://" + ln.Addr().String()
	idp := testidp.StartReal(t, lifetime, console+"/login/callback")
	secret := testca.Write(t, t.TempDir(), "secret", []byte(testidp.Secret), 0o600)
	n := newConsoleNode(t, "auth=scram", "admin-password-file="+secret, "allow-insecure-auth=true", "oidc-issuer="+idp.Issuer,
		"oidc-audience="+testidp.Audience, "oidc-client-id="+testidp.Console, "oidc-client-secret-file="+secret)
	go http.Serve(ln, &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", n.http }})
	admin, err := client.New(client.Options{Servers: []string{n.listen}, Credentials: &wire.Credentials{User: "admin", Password: testidp.Secret}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	_, err = admin.CreateTopic(t.Context(), client.TopicSpec{Name: "orders"})
	if err == nil {
		err = admin.CreateACLs(t.Context(), wire.ACL{Principal: "role:team", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead})
	}
	if err != nil {
		t.Fatal(err)
	}
	const loggedIn = `document.getElementById("who").textContent.includes("Logged in as ann") && location.hash === "#/topics" &&
		document.querySelector("tbody").textContent.includes("orders") && !document.cookie`

	b := openTab(t, 1280, 900)
	logIn := func() {
		t.Helper()
		b.click("#sso")
		b.arrive(`document.querySelector("[name=login]")`)
		b.eval(`document.querySelector("[name=login]").value = "ann"; document.querySelector("[name=password]").value = "any"`, nil)
		b.click("[type=submit]")
		b.click("[value=consent] ~ [type=submit]")
		b.arrive(loggedIn)
	}
	b.open(console + "/#/topics")
	logIn()

	idp.Rotate() // it also forgets ann
	b.arrive(`document.getElementById("standing").textContent === "logged out"`)
	b.click("#away button")
	logIn()
	b.click("#logout")
	b.arrive(`document.getElementById("sso")`)

	b.open(fmt.Sprintf("http://admin:%s@%s/?login=password", url.QueryEscape(testidp.Secret), ln.Addr()))
	b.arrive(`document.getElementById("who").textContent.includes("Logged in as admin") && document.getElementById("logout").hidden`)
}
