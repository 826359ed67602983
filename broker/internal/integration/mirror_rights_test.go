package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

var (
	everyoneReads = wire.ACL{Principal: "*", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}
	shopIsDenied  = wire.ACL{Principal: "CN=shop", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpAll, Deny: true}
)

func TestKafkaDenialThatWouldNotBindIsRefused(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		const advice = "tls-principal = subject"
		spec := a.spec("dr")
		spec.ACLs = true
		a.must(a.CreateACLs(a.ctx, everyoneReads, shopIsDenied))
		notes := value(b.Operator().Mirrors().Plan(b.ctx, spec))(b).Notes
		b.want("the dry run blocks", slices.ContainsFunc(notes, func(n mirrorcheck.Note) bool { return n.Blocks }), true)
		b.fails(b.CreateMirror(b.ctx, spec), advice)

		a.must(a.DeleteACLs(a.ctx, shopIsDenied))
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("rules", len(value(b.ListACLs(b.ctx))(b)), 1)
		a.must(a.CreateACLs(a.ctx, shopIsDenied))
		time.Sleep(40 * time.Second)
		b.want("rules after a later denial", value(b.ListACLs(b.ctx))(b), []wire.ACL{shopIsDenied})
		_, err := b.PromoteMirror(b.ctx, "dr", false)
		b.fails(err, advice)
	})
}

func TestKafkaDenialOfASubjectIsCopied(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		spec := a.spec("dr")
		spec.ACLs = true
		a.must(a.CreateACLs(a.ctx, everyoneReads, shopIsDenied))
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("rules", value(b.ListACLs(b.ctx))(b), value(a.ListACLs(a.ctx))(a))
	}, func(c *broker.Config, _ *broker.Env) { c.TLSPrincipal = "subject" })
}

func TestDenialCoversMirroredLettersOfOtherTopics(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("pay", 1)
		for _, topic := range []string{"pay", "orders"} {
			a.must(a.write(topic, "one"))
			a.handle("g", topic, client.RetryOrdered, 5*time.Second, true)
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		reads := wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpRead}
		denied := wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "pay", Op: wire.OpRead, Deny: true}
		b.must(b.CreateACLs(b.ctx, reads, denied))
		req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpRead}
		b.want("allowed", value(b.CheckACL(b.ctx, req))(b).Allowed, false)
	})
}

func TestMirroredLettersNeedRightsOnAllTheirSources(t *testing.T) {
	testenv.Medium(t)
	f := func(other string, deleted ...string) {
		twoSites(t, 1, func(a, b *site) {
			a.create(other, 1)
			for _, topic := range []string{other, "orders"} {
				a.must(a.write(topic, "one"))
				a.handle("g", topic, client.RetryOrdered, 5*time.Second, true)
			}
			for _, topic := range deleted {
				a.drop(topic)
			}
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			b.promote("dr")
			b.handle("g", "orders", client.RetryOrdered, 5*time.Second, true)
			b.must(b.CreateACLs(b.ctx, wire.ACL{Principal: "ann", Type: wire.ResourceGroup, Name: "g", Op: wire.OpRead}))
			req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpRead}
			for _, topic := range []string{"orders", other} {
				b.must(b.CreateACLs(b.ctx, mayRead("ann", topic)))
				b.want("allowed with "+topic, value(b.CheckACL(b.ctx, req))(b).Allowed, topic == other)
			}
		})
	}
	f("pay")
	f("orders-hr", "orders-hr")
	f("pay", wire.RetryTopic("g", "pay"))
}

func TestMovedDelaysKeepTheirWriter(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	writes := func(user string, deny bool) wire.ACL {
		return wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite, Deny: deny}
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		a.create("orders", 1)
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "admin", Password: "secret"}
		for _, user := range []string{"denied", "revoked", "stranger"} {
			a.must(a.CreateUser(a.ctx, wire.User{Name: user}, "secret"))
			a.must(a.CreateACLs(a.ctx, writes(user, false)))
			as, login := *a, &wire.Credentials{User: user, Password: "secret"}
			as.Client = value(client.New(client.Options{Servers: spec.Source, Dialer: network, Credentials: login}))(a)
			value(as.schedule(user, 15*time.Second))(a)
			as.Client.Close()
		}
		b.must(b.CreateACLs(b.ctx, writes("revoked", false)))
		b.must(b.CreateMirror(b.ctx, spec))
		b.promote("dr")
		b.must(b.CreateACLs(b.ctx, writes("denied", true)))
		b.must(b.DeleteACLs(b.ctx, writes("revoked", false)))
		b.Stop(1)
		b.Restart()
		time.Sleep(17 * time.Second)
		b.holds("orders", "1:stranger")

		b.must(b.DeleteACLs(b.ctx, writes("denied", true)))
		b.must(b.CreateACLs(b.ctx, writes("revoked", false)))
		time.Sleep(2 * time.Second)
		b.holds("orders", "1:stranger 2:denied 3:revoked")
	})
}

func TestDenialCoversTheMirrorOfACopy(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	reads := func(user, topic string, deny bool) wire.ACL {
		return wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: topic, Op: wire.OpRead, Deny: deny}
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		giveOrigin := func(topic, origin string) {
			route := []wire.Setting{{Key: "delay.target", Value: origin}}
			a.must(a.AlterTopic(a.ctx, topic, client.TopicChange{Set: route}))
			time.Sleep(time.Second)
			a.must(a.AlterTopic(a.ctx, topic, client.TopicChange{Unset: []string{"delay.target"}}))
		}
		wantReaders := func(topic string, want ...string) {
			t.Helper()
			b.want("readers of "+topic, slices.DeleteFunc([]string{"ann", "bob"}, func(user string) bool {
				req := wire.CheckACLRequest{Principal: user, Type: wire.ResourceTopic, Name: topic, Op: wire.OpRead}
				return !value(b.CheckACL(b.ctx, req))(b).Allowed
			}), want)
		}
		spec := a.spec("dr")
		spec.Topics = []string{"of-pay", "of-hidden", "plain"}
		for n := range 20 { // a description of several topics has no origins
			spec.Topics = append(spec.Topics, fmt.Sprint("more-", n))
		}
		spec.Access = wire.MirrorAccess{User: "mirror", Password: "secret"}
		a.must(a.CreateUser(a.ctx, wire.User{Name: "mirror"}, "secret"))
		for _, topic := range append([]string{"pay"}, spec.Topics...) {
			a.create(topic, 1)
			a.must(a.CreateACLs(a.ctx, reads("mirror", topic, false)))
		}
		a.create("hidden", 1)
		giveOrigin("of-pay", "pay")
		giveOrigin("of-hidden", "hidden")
		b.must(b.CreateACLs(b.ctx, reads("*", "*", false), reads("ann", "pay", true), reads("bob", "other", true)))
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr") // well before the first refresh
		wantReaders("of-pay", "bob")
		wantReaders("of-hidden") // the mirror's user does not learn the name
		wantReaders("plain", "ann", "bob")
		b.want("warnings", strings.Count(fmt.Sprint(value(b.Health(b.ctx))(b)), "origin_unknown"), 1)

		giveOrigin("plain", "pay")
		time.Sleep(35 * time.Second)
		wantReaders("plain", "bob")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		wantReaders("of-pay", "bob")
	})
}

func TestDeniedTopicDoesNotStopTheOthers(t *testing.T) {
	securedSites(t, func(a, b *site) {
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "mirror", Password: "secret"}
		a.addUsers("secret", "mirror")
		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "mirror", Type: wire.ResourceTopic, Name: "*", Op: wire.OpRead}))
		a.create("orders-old", 1)
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(10 * time.Second)
		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "mirror", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpAll, Deny: true}))
		time.Sleep(10 * time.Second)
		a.create("orders-new", 1)
		time.Sleep(3 * time.Second)
		b.want("the new topic has a copy", b.Broker(1).Image().Topic("orders-new") != nil, true)
	})
}
