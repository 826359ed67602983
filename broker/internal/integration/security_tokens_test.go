package integration

import (
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	providerAddr        = "localhost:9000"
	serviceProviderAddr = "localhost:9001"
	tokenLifetime       = 20 * time.Second
)

// A signOnRig is a secured cluster with an identity provider. The role team may use all topics.
type signOnRig struct {
	*secured
	idp    *testidp.Fake
	idpNet *rpc.MemNet
}

// A splitDialer reaches the provider on a network that outlasts the brokers.
type splitDialer struct{ provider, others wire.Dialer }

func (d splitDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == providerAddr || addr == serviceProviderAddr {
		return d.provider.DialContext(ctx, network, addr)
	}
	return d.others.DialContext(ctx, network, addr)
}

func withSignOn(t *testing.T, nodes int, f func(context.Context, signOnRig), adapt ...testcluster.Option) {
	secret := testca.Write(t, t.TempDir(), "secret", []byte(testidp.Secret+"\r\n"), 0o600)
	network := sync.OnceValue(rpc.NewMemNet) // in the bubble
	withLogins(t, nodes, func(ctx context.Context, s *secured) {
		ln, err := network().Listen(providerAddr)
		s.want(nil, err)
		r := signOnRig{s, testidp.NewFake(s.t, ln, providerAddr, tokenLifetime), network()}
		s.addRules(allowance("role:team", wire.OpAll, "*"))
		time.Sleep(11 * time.Second) // the brokers have started before their provider
		f(ctx, r)
	}, append(adapt, func(c *broker.Config, env *broker.Env) {
		c.OIDCIssuer, c.OIDCAudience, c.OIDCRolesClaim = "http://"+providerAddr, testidp.Audience, "roles"
		c.OIDCClientID, c.OIDCClientSecretFile = testidp.Console, secret
		env.Dial = splitDialer{network(), env.Dial}
	})...)
}

type fixedToken string

func (t fixedToken) Token(context.Context) (string, error) { return string(t), nil }

func (r signOnRig) logIn(token string) (*rpc.Conn, error) {
	return r.dial(wire.Credentials{Tokens: fixedToken(token)})
}

func (r signOnRig) conn(token string) *rpc.Conn {
	r.t.Helper()
	conn, err := r.logIn(token)
	if err != nil {
		r.t.Fatal(err)
	}
	return conn
}

func (r signOnRig) clientOf(tokens wire.TokenSource) *client.Client {
	c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net, Credentials: &wire.Credentials{Tokens: tokens}})
	r.want(nil, err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

func (r signOnRig) source(id string) wire.TokenSource {
	return oauth.NewSource(oauth.Client{ID: id, Secret: testidp.Secret, HTTP: oauth.NewHTTPClient(r.idpNet, nil)}, r.idp.Issuer+"/token", "")
}

func (r signOnRig) bearer(node int, token string) webUser {
	u := r.web(node, "")
	u.edit = func(req *http.Request) { req.Header.Set("Authorization", "Bearer "+token) }
	return u
}

func (r signOnRig) wantFinding(want bool) {
	r.t.Helper()
	health, err := r.admin.Health(r.t.Context())
	if err != nil || strings.Contains(fmt.Sprint(health), "oidc_unavailable") != want {
		r.t.Errorf("health is %+v, %v; want oidc_unavailable: %t", health, err, want)
	}
}

// wantExpired checks how many connections broker 1 has closed for their tokens.
func (r signOnRig) wantExpired(want int) {
	r.t.Helper()
	u := r.web(1, "admin")
	u.edit = func(req *http.Request) { req.URL.Path = "/metrics" }
	_, rest, _ := strings.Cut(u.send("GET", "", "").Body.String(), "\nteralog_connections_expired_total ")
	if got, _, _ := strings.Cut(rest, "\n"); got != fmt.Sprint(want) {
		r.t.Errorf("%q connections have expired, want %d", got, want)
	}
}

func ping(ctx context.Context, conn *rpc.Conn) error {
	return conn.Do(ctx, &wire.MetadataRequest{}, &wire.MetadataResponse{})
}

func renew(ctx context.Context, conn *rpc.Conn, token string) (time.Duration, error) {
	var resp wire.AuthenticateResponse
	err := conn.Do(ctx, &wire.AuthenticateRequest{Mechanism: wire.OAuthBearer, Message: "n,,\x01auth=Bearer " + token + "\x01\x01"}, &resp)
	return time.Duration(resp.SessionMillis) * time.Millisecond, err
}

func inAnHour() testidp.Claims { return testidp.Claims{"exp": time.Now().Add(time.Hour).Unix()} }

func TestBadTokensAreRefused(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		f := func(token, want string) {
			r.t.Helper()
			_, err := r.logIn(token)
			if r.want(wire.CodeUnauthenticated, err); !strings.Contains(fmt.Sprint(err), want) {
				r.t.Errorf("got %v, want %q", err, want)
			}
			r.bearer(1, token).get("fetch?topic=orders&offset=0", 401, want)
		}
		with := func(name string, value any) string { return r.idp.Token("ann", testidp.Claims{name: value}, nil) }
		good := strings.Split(r.idp.Token("ann", inAnHour(), nil), ".")
		other := strings.Split(r.idp.Token("bob", inAnHour(), nil), ".")
		none := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`))

		f(with("exp", time.Now().Unix()), "expired")
		f(with("exp", nil), "needs an expiry")
		f(with("aud", []string{"billing", testidp.Console}), "audience")
		f(with("iss", r.idp.Issuer+"/"), "issuer")
		f(none+"."+good[1]+".", "must be signed")
		f(good[0]+"."+good[1]+".", "has signed")
		f(good[0]+"."+other[1]+"."+good[2], "has signed")
		f(r.idp.Token("ann", nil, testidp.Claims{"alg": "HS256"}), "must be signed")
		f(r.idp.Token("ann", nil, testidp.Claims{"kid": "other", "jku": r.idp.Issuer + "/named"}), "has signed")
		f(r.idp.Token("admin", nil, nil), "superuser")
		f(r.idp.Token("role:team", nil, nil), "valid user name")
		f("opaque", "not a signed JWT")

		r.want(nil, ping(ctx, r.conn(strings.Join(good, "."))))
		if n := r.idp.Requests("/named"); n != 0 {
			r.t.Errorf("the broker opened a token's URL %d times", n)
		}
		if trail := fmt.Sprint(r.trail()["login "]); !strings.Contains(trail, "OAUTHBEARER") || !strings.Contains(trail, "audience") || strings.Contains(trail, good[1]) {
			r.t.Errorf("got the logins %s", trail)
		}
	})
}

func TestTokenRolesApplyEverywhere(t *testing.T) {
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		claims := inAnHour()
		var many []string
		for i := range 200 {
			many = append(many, fmt.Sprintf("%036d", i))
		}
		claims["roles"] = append(many, "team")
		token := r.idp.Token("ann", claims, nil)
		ann := r.clientOf(fixedToken(token))
		r.createTopic(ann, "made")
		r.wantCheck(ann, "", true, "role:team")
		r.wantCheck(r.admin, "ann", false, "no rule")

		_, other := r.ordersLeader()
		r.bearer(other, token).post("records?topic=orders", `{"key":"k"}`, 200)
		claims["roles"] = []string{"team", "trainee"}
		r.addRules(denial("role:trainee", wire.OpAll, "orders"))
		r.bearer(other, r.idp.Token("ann", claims, nil)).post("records?topic=orders", `{"key":"k"}`, 403)

		r.want(nil, r.admin.AlterTopic(ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "audit", Value: "on"}}}))
		r.scheduleOrder(ann, 5*time.Second)
		r.addRules(denial("role:team", wire.OpWrite, "orders"))
		r.wantDelivered("orders", 1, "delays_denied")
		r.want(nil, r.admin.DeleteACLs(ctx, denial("role:team", wire.OpWrite, "orders")))
		r.wantDelivered("orders", 2, "")
		records, listed := r.trail(), map[string]bool{}
		for i, login := range records["login "] {
			if login.Detail == "roles="+strings.Join(many, ",")+",team" {
				listed[login.Protocol], records["login "][i].Detail = true, ""
			}
		}
		if !listed["native"] || !listed["http"] {
			r.t.Errorf("the logins with their roles are %v", listed)
		}
		if trail := fmt.Sprint(records); !strings.Contains(trail, "delivered when due") || strings.Contains(trail, many[0]) {
			r.t.Errorf("the trail lacks the delivery, or takes roles for a name: %.2000s", trail)
		}

		later := client.TopicSpec{Name: "later", Settings: []wire.Setting{toOrders}}
		_, err := ann.CreateTopic(ctx, later)
		r.want(wire.CodeDenied, err)
		r.want(nil, r.admin.CreateUser(ctx, wire.User{Name: "ann", Roles: "team"}, ""))
		r.createTopic(ann, later.Name, toOrders)
	})
}

func TestTokenNeverBecomesASuperuser(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		token := r.idp.Token("alice", inAnHour(), nil)
		conn := r.conn(token)
		r.want(nil, r.admin.SetPassword(ctx, "alice", "another"))
		r.want(nil, ping(ctx, conn))
		r.scheduleOrder(r.clientOf(fixedToken(token)), 5*time.Second)
		r.addRules(denial("alice", wire.OpWrite, "orders"))

		r.want(nil, r.admin.AlterUser(ctx, wire.User{Name: "alice", Superuser: true}))
		r.want(wire.CodeUnauthenticated, ping(ctx, conn))
		r.bearer(1, token).get("access", 401, "superuser")
		r.wantDelivered("orders", 0, "delays_denied")
		if relayedIsSuperuser(r.Broker(1), "alice\x00team") || !relayedIsSuperuser(r.Broker(1), "alice") {
			r.t.Error("the relay confuses the token with the local user")
		}
		put := coord.Put{Ops: []coord.Op{{Table: "users", Key: "mallory"}}}
		r.want(wire.CodeDenied, submitCommand(r.Broker(1), coord.As{Principal: "alice\x00team", Command: put}))
	})
}

func TestConnectionEndsWithItsToken(t *testing.T) {
	var clock wrongClock
	clock.set(-eightDays)
	withSignOn(t, 3, func(ctx context.Context, r signOnRig) {
		r.want(nil, r.admin.TransferLeader(ctx, wire.PartitionID{Topic: r.orders}, 1))
		token := r.idp.Token("ann", nil, nil)
		began := time.Now()
		idle, waiting, deaf := r.conn(token), r.conn(token), r.conn(token)
		for range 50 { // whose responses it never reads
			_, err := deaf.Begin(ctx, &wire.MetadataRequest{All: true}, new(wire.MetadataResponse))
			r.want(nil, err)
		}
		time.Sleep(tokenLifetime - 3*time.Second)
		r.want(nil, ping(ctx, idle))
		polled := make(chan time.Duration)
		go func() {
			r.bearer(1, token).send("GET", "fetch?topic=orders&offset=0&wait=25s", "")
			polled <- time.Since(began)
		}()
		if code := r.fetchCode(waiting, "orders", 25*time.Second); code == wire.CodeOK || code == wire.CodeDenied {
			r.t.Errorf("the waiting fetch got %v, want a lost connection", code)
		}
		if native, web := time.Since(began), <-polled; max(native, web) > tokenLifetime+sweepSlack {
			r.t.Errorf("the fetches lasted for %v and %v", native, web)
		}
		time.Sleep(sweepSlack)
		r.wantExpired(3)
	}, clock.option)
}

const sweepSlack = 1100 * time.Millisecond

func TestRenewals(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		conn := r.conn(r.idp.Token("ann", nil, nil))
		claims := inAnHour()
		claims["roles"] = nil
		if left, err := renew(ctx, conn, r.idp.Token("ann", claims, nil)); err != nil || left < 59*time.Minute {
			r.t.Errorf("the renewal gives %v, %v", left, err)
		}
		r.want(wire.CodeDenied, r.fetchCode(conn, "orders", 0))

		r.idp.SetDown(true)
		r.idp.Rotate()
		if left, err := renew(ctx, conn, r.idp.Token("ann", nil, nil)); err != nil || left < 59*time.Minute {
			r.t.Errorf("a token that cannot be checked leaves %v, %v", left, err)
		}
		r.idp.SetDown(false)
		_, err := renew(ctx, conn, r.idp.Token("bob", nil, nil))
		r.want(wire.CodeUnauthenticated, err)
		_, err = renew(ctx, r.aliceConn(), r.idp.Token("alice", nil, nil))
		r.want(wire.CodeUnauthenticated, err)
	})
}

func TestClientOutlivesTokensAndKeys(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		tokens := r.source("shop")
		shop := r.clientOf(tokens)
		conn, err := r.dial(wire.Credentials{Tokens: tokens})
		r.want(nil, err)
		for range 4 {
			r.idp.SetDown(true)
			time.Sleep(tokenLifetime / 4)
			r.want(nil, r.produce(shop, 1))
			r.idp.SetDown(false)
			r.idp.Rotate()
			time.Sleep(tokenLifetime)
			r.want(nil, ping(ctx, conn))
		}
		r.wantExpired(0)
		if n := r.idp.Requests("/token"); n > 25 {
			r.t.Errorf("the clients have asked for %d tokens", n)
		}

		r.idp.SetDown(true)
		time.AfterFunc(tokenLifetime+10*time.Second, func() { r.idp.SetDown(false) })
		time.Sleep(tokenLifetime + sweepSlack)
		r.want(nil, r.produce(shop, 1)) // it waits for the provider
	})
}

func TestKeysOutlastAnOutageAndARestart(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		old := r.idp.Token("ann", inAnHour(), nil)
		conn := r.conn(old)
		r.wantFinding(false)
		r.idpNet.Stall(providerAddr, true)
		time.Sleep(2 * time.Minute)
		r.want(nil, ping(ctx, conn))
		r.wantFinding(true)
		r.Stop(1)
		r.Restart(1)
		r.conn(old)

		r.idp.Rotate()
		fresh := r.idp.Token("ann", inAnHour(), nil)
		_, err := r.logIn(fresh)
		r.want(wire.CodeBusy, err)
		r.idpNet.Stall(providerAddr, false)
		r.conn(fresh)
		r.wantFinding(false)

		r.idp.Rotate() // which withdraws the first key
		time.Sleep(time.Minute + time.Second)
		_, err = r.logIn(old)
		r.want(wire.CodeUnauthenticated, err)
	})
}

func TestForgedTokensDoNotFloodTheProvider(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		before := r.idp.Requests("/jwks")
		var forgers sync.WaitGroup
		for i := range 200 {
			token := r.idp.Token("eve", inAnHour(), testidp.Claims{"kid": fmt.Sprint(i)})
			forgers.Go(func() { r.bearer(1, token).get("topics", 401) })
			if time.Sleep(50 * time.Millisecond); i == 100 {
				r.idp.Rotate()
				forgers.Go(func() { r.bearer(1, r.idp.Token("ann", nil, nil)).get("topics", 200) })
			}
		}
		forgers.Wait()
		if n := r.idp.Requests("/jwks") - before; n > 7 {
			r.t.Errorf("the keys were fetched %d times in 10 s", n)
		}
	})
}

func TestSignOnSettings(t *testing.T) {
	f := func(issuer, audience, auth, want string) {
		t.Helper()
		c := broker.DefaultConfig()
		c.OIDCIssuer, c.OIDCAudience, c.Auth, c.AllowInsecureAuth = issuer, audience, auth, true
		if err := c.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q, %q, %s: got %v, want %q", issuer, audience, auth, err, want)
		}
	}

	f("https://id.example", "teralog", "scram", "<nil>")
	f("https://id.example", "", "scram", "requires oidc-audience")
	f("", "teralog", "scram", "require oidc-issuer")
	f("https://id.example", "teralog", "none", "requires auth")
	f("http://id.example", "teralog", "scram", "must use https")
	f("https://id.example/.well-known/openid-configuration", "teralog", "scram", "iss claim")
}

// relayedIsSuperuser reports whether a relayed request of a user without rights on the cluster may list the users.
func relayedIsSuperuser(b *broker.Broker, identity string) bool {
	req := relay.Request{Identity: relay.Identity{Principal: identity}, API: wire.APIListUsers}
	req.Body = new(wire.ListUsersRequest).AppendTo(nil, req.Version)
	var resp wire.ManageResponse
	if callAsPeer(b, req.Message(), &resp) != nil {
		return false
	}
	return rpc.DecodeResponse([]byte(resp.Body), new(wire.ListUsersResponse), req.Version) == nil
}
