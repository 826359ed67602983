package integration

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// tokenOwner returns the settings of a cluster that takes tokens, and a function with which ann,
// who has only a token, creates the topic orders there for the tenant retail.
func tokenOwner(t *testing.T) (func(*broker.Config, *broker.Env), func(context.Context, *client.Client, client.Options)) {
	password, network := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600), rpc.NewMemNet()
	idp := testidp.NewFake(t, must(network.Listen(providerAddr)), providerAddr, time.Hour)
	configure := func(c *broker.Config, env *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		c.OIDCIssuer, c.OIDCAudience, c.OIDCRolesClaim = idp.Issuer, testidp.Audience, "roles"
		env.Dial = splitDialer{network, env.Dial}
	}
	return configure, func(ctx context.Context, admin *client.Client, o client.Options) {
		must(0, admin.CreateUser(ctx, wire.User{Name: "role:team", Tenant: "retail"}, ""))
		must(0, admin.CreateACLs(ctx, allowance("role:team", wire.OpAll, "*")))
		o.Credentials = &wire.Credentials{Tokens: fixedToken(idp.Token("ann", nil, nil))}
		ann := must(client.New(o))
		defer ann.Close()
		must(ann.CreateTopic(ctx, client.TopicSpec{Name: "orders"}))
	}
}

func TestTenantOfAnOwnerFollowsTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		configure, create := tokenOwner(t)
		a := newSite(t, network, store, "a", 1, configure)
		b := newSite(t, network, store, "b", 1, configure)
		create(a.ctx, a.Client, client.Options{Servers: a.addrs, Dialer: network})
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.want("the role's tenant", auth.Lookup(b.Broker(1).Image(), "role:team").Tenant, "retail")
		b.want("ann's tenant", auth.OwnerTenant(b.Broker(1).Image(), "ann"), "retail")
	})
}

func TestRestoreKeepsTheTenantOfAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configure, create := tokenOwner(t)
		r := newBackupRig(t, 1, vfs.NewMemFS(1), configure)
		r.connect(client.Options{Credentials: &wire.Credentials{User: "admin", Password: "secret"}})
		create(r.ctx, r.c, client.Options{Servers: r.Addrs(), Dialer: r.Net})
		other := newBackupRig(t, 1, r.store, configure)
		other.connect(client.Options{Credentials: &wire.Credentials{User: "admin", Password: "secret"}})
		other.wait(other.restoreAll(r.backUp().ID))
		if got := auth.OwnerTenant(other.Broker(1).Image(), "ann"); got != "retail" {
			t.Errorf("ann's tenant is %q", got)
		}
	})
}
