package integration

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// sourceDials counts the connections to site a.
type sourceDials struct {
	wire.Dialer
	n *atomic.Int64
}

func (d sourceDials) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if strings.HasPrefix(addr, "anode") {
		d.n.Add(1)
	}
	return d.Dialer.DialContext(ctx, network, addr)
}

func TestMirrorLogsInWithTokens(t *testing.T) {
	testenv.Medium(t)
	const provider, lifetime = "localhost:9000", 20 * time.Second
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	for _, kafka := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
			ln, _ := network.Listen(provider)
			idp := testidp.NewFake(t, ln, provider, lifetime)
			a := newSite(t, network, store, "a", 1, func(c *broker.Config, _ *broker.Env) {
				c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth, c.KafkaListen = "scram", password, true, kafkaAddrOf(c.Listen)
				c.OIDCIssuer, c.OIDCAudience, c.OIDCRolesClaim = idp.Issuer, testidp.Audience, "roles"
			})
			a.create("orders", 1)
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "role:team", Type: wire.ResourceTopic, Name: "*", Op: wire.OpAll},
				wire.ACL{Principal: "role:team", Type: wire.ResourceGroup, Name: "*", Op: wire.OpDescribe}))
			tokenURL, dials := "", new(atomic.Int64)
			b := newSite(t, network, store, "b", 1, func(c *broker.Config, env *broker.Env) {
				c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
				c.MirrorTokenURL, env.Dial = tokenURL, sourceDials{env.Dial, dials}
			})
			spec := a.spec("dr")
			spec.Access = wire.MirrorAccess{User: "mirror", Password: "wrong", Mechanism: wire.OAuthBearer}
			if kafka {
				spec.Source = []string{wire.KafkaScheme + kafkaAddrOf(a.addrs[0])}
			}
			b.fails(b.CreateMirror(b.ctx, spec), "mirror-token-url")
			tokenURL = idp.Issuer + "/token"
			b.Stop(1)
			b.Restart(1)
			b.fails(b.CreateMirror(b.ctx, spec), "invalid_client")
			spec.Access.Password = testidp.Secret
			b.must(b.CreateMirror(b.ctx, spec))
			b.Stop(1)
			b.Restart(1)

			time.Sleep(lifetime)
			before := dials.Load()
			for i := range 3 {
				idp.Rotate()
				time.Sleep(lifetime)
				a.must(a.write("orders", fmt.Sprint(i)))
			}
			b.want("connections to the source", dials.Load(), max(before, 1))
			b.settle("dr")
			b.holds("orders", "0:0 1:1 2:2")
			spec.Source = append(spec.Source, "other:1")
			b.fails(b.UpdateMirror(b.ctx, spec, false), "would get the mirror's tokens")
		})
	}
}

func TestRolesFollowTheSource(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.must(a.CreateUser(a.ctx, wire.User{Name: "ann", Roles: "readers"}, "first"))
		lockOut := wire.ACL{Principal: "role:readers", Type: wire.ResourceCluster, Op: wire.OpAlter, Deny: true}
		administer := wire.ACL{Principal: "ann", Type: wire.ResourceCluster, Op: wire.OpAlter}
		a.must(a.CreateACLs(a.ctx, mayRead("role:readers", "orders"), lockOut))
		b.must(b.CreateACLs(b.ctx, administer))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		check := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}
		b.want("allowed", value(b.CheckACL(b.ctx, check))(b).Allowed, true)
		b.fails(b.accessWarnings("dr"), "would bind an administrator")

		a.must(a.AlterRoles(a.ctx, "ann", []string{"other"}, []string{"readers"}))
		b.settle("dr")
		b.want("roles", auth.Lookup(b.Broker(1).Image(), "ann").Roles, []string{"other"})
	})
}

func TestStandbyWarnsOfOtherIssuers(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		same := func(c *broker.Config, _ *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
			c.OIDCIssuer, c.OIDCAudience = "http://"+providerAddr, "teralog"
			c.OIDCServiceIssuer, c.OIDCServiceAudience = "http://"+serviceProviderAddr, "teralog"
		}
		differ := func(*broker.Config) {}
		a := newSite(t, network, store, "a", 1, same)
		b := newSite(t, network, store, "b", 1, func(c *broker.Config, env *broker.Env) {
			same(c, env)
			differ(c)
		})
		a.create("orders", 1)
		spec := a.spec("dr")
		spec.ACLs, spec.Access = true, wire.MirrorAccess{User: "admin", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("warnings of tokens", strings.Contains(fmt.Sprint(b.accessWarnings("dr")), "tokens"), false)
		a.Stop(1) // the warnings matter most without the source
		f := func(change func(*broker.Config), want string) {
			t.Helper()
			differ = change
			b.Stop(1)
			b.Restart(1)
			b.fails(b.accessWarnings("dr"), want)
		}

		f(func(c *broker.Config) { c.OIDCIssuer += "/other" }, `need oidc-issuer = "http://`+providerAddr+`"`)
		b.fails(b.accessWarnings("dr"), "the source does not trust")
		f(func(c *broker.Config) { c.OIDCAudience = "other" }, "oidc-audience = teralog")
		f(func(c *broker.Config) { c.OIDCServiceIssuer += "/other" }, "oidc-service-issuer = ")
	})
}
