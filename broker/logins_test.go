package broker

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire/rpc"
)

func TestSecurityRulesAreComplete(t *testing.T) {
	b := newRig(t).b
	b.config.HTTPPprof = true
	for _, route := range b.consoleView().Routes() {
		if _, err := ops.ForRoute(nil, route.Pattern()); err != nil {
			t.Errorf("%s has no access rule", route.Path)
		}
	}
}

func TestSecurityHTTP(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("canary"), 0o600)
	l := run(t, single(vfs.NewMemFS(1), "data", rpc.NewMemNet(), func(c *Config) {
		c.Auth, c.AllowInsecureAuth, c.AdminPasswordFile, c.HTTP, c.HTTPPprof, c.HTTPRecords = "scram", true, password, "127.0.0.1:0", true, "on"
	}))
	defer l.stop()
	b := l.b
	server, view := console.NewServer(b.log), b.consoleView()
	server.Attach(view)
	// A request has the password of admin, or else a verified certificate.
	get := func(target, password, commonName string, want int) {
		t.Helper()
		r, w := httptest.NewRequest("GET", target, nil), httptest.NewRecorder()
		if password != "" {
			r.SetBasicAuth("admin", password)
		} else if commonName != "" {
			subject := pkix.Name{Names: []pkix.AttributeTypeAndValue{{Type: []int{2, 5, 4, 3}, Value: commonName}}}
			r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{{Subject: subject, NotAfter: time.Now().Add(time.Hour)}}}}
		}
		if server.ServeHTTP(w, r); w.Code != want || strings.Contains(w.Body.String(), "canary") {
			t.Errorf("%s with %q: %d %.200s, want %d", target, password+commonName, w.Code, w.Body, want)
		}
	}
	for _, route := range view.Routes() {
		if route.Post {
			continue // see TestActionsObeyACLs
		}
		target, want := route.Path, http.StatusForbidden
		if slices.Contains(route.Params, "topic") {
			target += "?topic=t"
		}
		switch route.Path {
		case "/api/value":
			target += "&partition=0&offset=0"
		case "/api/lookup", "/api/lookup/delays":
			target += "&key=k"
		case "/api/lookup/states":
			target += "&group=g"
		case "/api/group":
			target += "?group=g"
		case "/api/topics", "/api/groups", "/api/transactions", "/api/dead-letter-topics", "/api/session":
			want = http.StatusOK // a filtered listing
		}
		get(target, "", "", http.StatusUnauthorized)
		get(target, "", "alice", want)
	}
	get("/healthz", "", "", http.StatusOK)
	get("/config", "wrong", "", http.StatusUnauthorized)
	get("/config", "canary", "", http.StatusOK)
	get("/metrics", "", "admin", http.StatusOK)
}

func TestOpenPeerPortWarning(t *testing.T) {
	for c, want := range map[*Config]int{
		{PeerListen: "127.0.0.1:1"}:                    0,
		{PeerListen: "0.0.0.0:1"}:                      1,
		{PeerListen: "0.0.0.0:1", PeerCA: "ca"}:        0,
		{PeerListen: "127.0.0.1:1", TLSClientCA: "ca"}: 1,
	} {
		if got := c.warnings(); len(got) != want {
			t.Errorf("%s: got %q, want %d warnings", c.PeerListen, got, want)
		}
	}
}

func TestWildcardIsNotAdvertised(t *testing.T) {
	b := newRig(t, func(c *Config) {
		c.PeerAdvertise, c.Listen, c.HTTP, c.ReplicaListen = "log1:1", ":2", ":5", ":6"
		c.TLSAdvertise, c.KafkaAdvertise = "0.0.0.0:3", "[::]:4"
	}).b
	for _, l := range b.config.advertised() {
		if addr := b.Image().Broker(1).Addr(l.Name); !strings.HasPrefix(addr, "log1:") {
			t.Errorf("%s is advertised as %q", l.Name, addr)
		}
	}
}

func TestSecurityRequiresTLS(t *testing.T) {
	for _, c := range []Config{{Listen: ":1"}, {KafkaListen: ":1"}, {PeerListen: ":1"}, {HTTP: ":1"}, {Tenants: []Tenant{{Name: "shop"}}}} {
		c.Auth = "scram"
		refused := c.checkSecurity()
		if c.AllowInsecureAuth = true; refused == nil || c.checkSecurity() != nil || len(c.securityWarnings()) != 1 {
			t.Errorf("%q: %v, then %v with warnings %q", c.plaintextListeners(), refused, c.checkSecurity(), c.securityWarnings())
		}
	}
}
