package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/testidp"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/wire"
)

// groupIDs returns as many as Entra ID puts in a token.
func groupIDs() (all []string) {
	for i := range 200 {
		all = append(all, fmt.Sprintf("%036d", i))
	}
	return all
}

func TestUnicodeNamesAndManyRoles(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		jose := r.idp.Token("josé", testidp.Claims{"roles": "Geschäftsführung"}, nil)
		r.want(nil, r.admin.CreateACLs(ctx, allowance("role:Geschäftsführung", wire.OpAll, "*")))
		r.want(nil, r.admin.CreateUser(ctx, wire.User{Name: "zoë"}, canary))
		r.want(nil, r.admin.AlterRoles(ctx, "alice", []string{"Geschäftsführung"}, nil))
		r.want(nil, r.admin.SetQuota(ctx, wire.Quota{Scope: wire.QuotaUser, Name: "josé", Partitions: 9}))
		r.want(nil, r.admin.AlterTopic(ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "owner", Value: "user:josé"}}}))
		r.want(nil, r.admin.CreateUser(ctx, wire.User{Name: "role:team", Tenant: "retail"}, ""))
		for _, token := range []string{jose, r.idp.Token("ann", testidp.Claims{"roles": groupIDs()}, nil)} {
			_, err := r.logIn(token)
			r.want(nil, err)
		}
		r.createTopic(r.clientOf(fixedToken(jose)), "made")
		r.bearer(1, jose).get("session", 200, "josé")
		_, err := r.dial(wire.Credentials{User: "zoë", Password: canary})
		r.want(nil, err)
	})
}

func TestServicesHaveTheirOwnIssuer(t *testing.T) {
	dir := t.TempDir()
	file := testca.Write(t, dir, "token", []byte("first"), 0o644)
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		kube := testidp.NewFake(r.t, must(r.idpNet.Listen(serviceProviderAddr)), serviceProviderAddr, time.Hour)
		kube.ImitateKubernetes("first")
		f := func(token string, status int, texts ...string) {
			r.t.Helper()
			r.bearer(1, token).get("partitions?topic=orders", status, texts...)
		}
		r.allow(wire.OpRead)

		f(r.idp.Token("alice", nil, nil), 200)
		f(kube.Token("alice", nil, nil), 403, "service:alice") // it has neither her rights nor those of the role team
		r.addRules(allowance("role:service:team", wire.OpRead, "orders"))
		f(kube.Token("system:serviceaccount:shop:web", nil, nil), 200)
		f(kube.Token("", nil, nil), 401, "user name")
		f(r.idp.Token("service:alice", nil, nil), 401, "only users")
		f(r.idp.Token("ann", testidp.Claims{"roles": "service:team"}, nil), 401, "only roles")
		f(kube.Token("alice", testidp.Claims{"iss": r.idp.Issuer}, nil), 401, "has signed")
		f(r.idp.Token("alice", testidp.Claims{"iss": kube.Issuer}, nil), 401, "has signed")

		for _, saved := range []string{"second\n", "\ufeffsecond \r\n\r\n"} {
			testca.Write(r.t, dir, "token", []byte(saved), 0o644)
			kube.ImitateKubernetes("second")
			kube.Rotate()
			r.want(nil, ping(ctx, r.conn(kube.Token("web", nil, nil))))
		}
		r.wantFinding(false)
	}, func(c *broker.Config, _ *broker.Env) {
		c.OIDCServiceIssuer, c.OIDCServiceAudience = "http://"+serviceProviderAddr, testidp.Audience
		c.OIDCServiceRolesClaim, c.OIDCServiceTokenFile = "roles", file
	})
}

func TestAudienceInAnotherClaim(t *testing.T) {
	withSignOn(t, 1, func(ctx context.Context, r signOnRig) {
		r.conn(r.idp.Token("shop", testidp.Claims{"aud": nil, "client_id": testidp.Audience}, nil))
		r.bearer(1, r.idp.Token("shop", nil, nil)).get("session", 401, "client_id")
		r.loggedIn() // an ID token always has aud
	}, func(c *broker.Config, _ *broker.Env) { c.OIDCAudienceClaim = "client_id" })
}
