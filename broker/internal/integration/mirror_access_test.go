package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// securedSites is twoSites with logins and Kafka listeners.
func securedSites(t *testing.T, f func(a, b *site), standby ...testcluster.Option) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		c.KafkaListen = kafkaAddrOf(c.Listen)
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1, logins)
		a.create("orders", 1)
		f(a, newSite(t, network, store, "b", 1, append([]testcluster.Option{logins}, standby...)...))
	})
}

func TestOpenClusterRefusesASourceWithLogins(t *testing.T) {
	securedSites(t, func(a, open *site) {
		for _, acls := range []bool{false, true} {
			spec := a.accessSpec("dr")
			spec.ACLs, spec.Failback = acls, false
			open.fails(open.CreateMirror(open.ctx, spec), "the source requires logins")
			plan := value(open.Operator().Mirrors().Plan(open.ctx, spec))(open)
			open.want("the dry run blocks", slices.ContainsFunc(plan.Notes, func(n mirrorcheck.Note) bool { return n.Blocks && n.Subject == "logins" }), true)
		}
		open.want("mirrors", len(value(open.ListMirrors(open.ctx))(open)), 0)
	}, func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "none", "", false
	})
}

func kafkaAddrOf(native string) string { return strings.Split(native, ":")[0] + ":9092" }

func (s *site) accessSpec(name string) wire.MirrorSpec {
	spec := s.spec(name)
	spec.ACLs, spec.Failback, spec.Access = true, true, wire.MirrorAccess{User: "admin", Password: "secret"}
	return spec
}

func (s *site) addUsers(password string, names ...string) {
	for _, name := range names {
		s.must(s.CreateUser(s.ctx, wire.User{Name: name}, password))
	}
}

// wantLogin tries both listeners.
func (s *site) wantLogin(user, password string, want bool) {
	s.t.Helper()
	o := rpc.DialOptions{Credentials: &wire.Credentials{User: user, Password: password}, Silence: time.Minute}
	native, err := rpc.Dial(s.ctx, s.Net, s.addrs[0], o)
	if err == nil {
		native.Close()
	}
	s.want(fmt.Sprintf("login of %s with %q (%v)", user, password, err), err == nil, want)
	o.Pool = dataplane.Buffers
	kafka, err := kafkasource.Dial(s.ctx, s.Net, kafkaAddrOf(s.addrs[0]), o, new(kafkasource.Topics))
	if err == nil {
		kafka.Close()
	}
	s.want(fmt.Sprintf("Kafka login of %s with %q (%v)", user, password, err), err == nil, want)
}

func (s *site) wantRules(want ...wire.ACL) {
	s.t.Helper()
	s.want("rules", value(s.ListACLs(s.ctx))(s), want)
}

func (s *site) accessWarnings(name string) error {
	_, warnings, err := s.Operator().Mirrors().CheckForcedPromotion(s.ctx, name)
	s.must(err)
	return fmt.Errorf("warnings: %v", warnings)
}

func (s *site) auditTrail() (text string) {
	s.must(s.ReadAudit(s.ctx, time.Time{}, func(line []byte) error {
		var r wire.AuditRecord
		err := json.Unmarshal(line, &r)
		text += fmt.Sprintln(r.Action, r.Resource, r.Detail+r.Offsets)
		return err
	}))
	return text
}

func mayRead(user, topic string) wire.ACL {
	name, prefixed := topic, len(topic) > 1 && strings.HasSuffix(topic, "*")
	if prefixed {
		name = topic[:len(topic)-1]
	}
	return wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: name, Prefixed: prefixed, Op: wire.OpRead}
}

func TestAccessFollowsTheSource(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "ann", "bob", "own")
		b.addUsers("local", "own")
		a.must(a.CreateACLs(a.ctx, mayRead("ann", "*"), mayRead("bob", "orders"), mayRead("own", "orders")))
		b.must(b.CreateACLs(b.ctx, mayRead("own", "orders")))
		quota := wire.Quota{Scope: wire.QuotaUser, Name: "ann", Bytes: 1 << 20}
		a.must(a.SetQuota(a.ctx, quota))
		a.must(a.SetQuota(a.ctx, wire.Quota{Scope: wire.QuotaTopic, Name: "other", Bytes: 1}))
		admin := auth.Lookup(b.Broker(1).Image(), "admin")
		b.want("planned rules", len(value(b.Operator().Mirrors().Plan(b.ctx, a.accessSpec("dr")))(b).ACLs), 3)
		b.wantLogin("ann", "first", false)

		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.wantLogin("ann", "first", true)
		b.wantRules(mayRead("ann", "orders*"), mayRead("bob", "orders"), mayRead("own", "orders"))
		b.want("quotas", value(b.ListQuotas(b.ctx))(b), []wire.Quota{quota})
		b.want("admin", auth.Lookup(b.Broker(1).Image(), "admin"), admin)
		b.fails(b.findings(), `has its own password`)
		b.fails(b.accessWarnings("dr"), `user "own"`)
		readings := strings.Count(a.auditTrail(), "mirror.copy-access")
		time.Sleep(40 * time.Second)
		a.want("readings of an idle source", strings.Count(a.auditTrail(), "mirror.copy-access"), max(readings, 1))

		a.must(a.SetPassword(a.ctx, "ann", "second"))
		a.must(a.DeleteUser(a.ctx, "bob"))
		a.must(a.DeleteUser(a.ctx, "own"))
		b.settle("dr")
		b.wantLogin("ann", "second", true)
		b.wantLogin("bob", "first", false)
		b.wantLogin("own", "local", true)
		b.wantRules(mayRead("ann", "orders*"), mayRead("own", "orders"))
		b.want("warnings", b.accessWarnings("dr"), "warnings: []")
		b.fails(errors.New(b.auditTrail()), "user.delete bob by mirror dr")

		a.must(a.DeleteUser(a.ctx, "ann"))
		b.promote("dr")
		b.wantLogin("ann", "second", false)
	})
}

func TestAccessNeedsASuperuser(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("secret", "dr")
		all := wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "*", Op: wire.OpAll}
		a.must(a.CreateACLs(a.ctx, all, wire.ACL{Principal: "dr", Type: wire.ResourceCluster, Op: wire.OpAll}))
		spec := a.accessSpec("dr")
		spec.Access.User = "dr"
		b.fails(b.CreateMirror(b.ctx, spec), "needs a superuser")
		spec.ACLs = false
		b.must(b.CreateMirror(b.ctx, spec))
		b.fails(b.accessWarnings("dr"), "copies no users")

		a.must(a.AlterUser(a.ctx, wire.User{Name: "dr", Superuser: true}))
		spec.ACLs = true
		b.must(b.UpdateMirror(b.ctx, spec, false))
		b.settle("dr")
		a.must(a.AlterUser(a.ctx, wire.User{Name: "dr"}))
		time.Sleep(40 * time.Second)
		b.fails(b.findings(), "needs a superuser")
		b.refusesPromotion("needs a superuser")
		a.Kill(1)
		b.fails(b.accessWarnings("dr"), "have not been copied since")
	})
}

func TestCopiedDenialSparesAdministrators(t *testing.T) {
	securedSites(t, func(a, b *site) {
		alters := func(user string, deny bool) wire.ACL {
			return wire.ACL{Principal: user, Type: wire.ResourceCluster, Op: wire.OpAlter, Deny: deny}
		}
		a.must(a.CreateACLs(a.ctx, alters("*", true), alters("ann", false), alters("bob", true)))
		b.must(b.CreateACLs(b.ctx, alters("ops", false)))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.wantRules(alters("bob", true), alters("ops", false))
		b.fails(b.accessWarnings("dr"), "would bind an administrator")
	})
}

func TestAccessFollowsThroughFailback(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "ann", "bob")
		a.must(a.CreateACLs(a.ctx, mayRead("ann", "*"), mayRead("bob", "orders"), mayRead("cy", "*")))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.addUsers("first", "late")
		b.addUsers("first", "new")
		b.must(b.SetPassword(b.ctx, "ann", "second"))
		b.must(b.DeleteUser(b.ctx, "bob"))
		b.must(b.DeleteACLs(b.ctx, mayRead("bob", "orders"), mayRead("cy", "orders*")))

		a.must(a.CreateMirror(a.ctx, b.accessSpec("back")))
		a.settle("back")
		a.wantLogin("ann", "second", true)
		a.wantLogin("bob", "first", false)
		a.wantLogin("new", "first", true)
		a.wantLogin("late", "first", true)
		a.wantRules(mayRead("ann", "*"), mayRead("cy", "*"))
		a.fails(a.accessWarnings("back"), `has revoked "allow cy`)
		a.addUsers("again", "bob")
		b.must(b.DeleteMirror(b.ctx, "dr"))
		a.promote("back")

		a.must(a.DeleteUser(a.ctx, "new"))
		a.must(a.DeleteACLs(a.ctx, mayRead("ann", "*"), mayRead("cy", "*")))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("again")))
		b.settle("again")
		b.wantLogin("new", "first", false)
		b.wantLogin("bob", "again", true)
		b.wantRules()
	})
}

func TestFailbackKeepsRevocationsThatWereNeverCopied(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "ann", "bob", "cy")
		a.must(a.CreateACLs(a.ctx, mayRead("ann", "orders"), mayRead("cy", "*")))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.must(a.SetPassword(a.ctx, "ann", "second"))
		a.must(a.SetPassword(a.ctx, "cy", "second"))
		a.must(a.DeleteUser(a.ctx, "bob"))
		a.must(a.DeleteACLs(a.ctx, mayRead("ann", "orders"), mayRead("cy", "*")))
		wantRevoked := func(s *site) {
			s.wantLogin("ann", "first", false)
			s.wantLogin("ann", "second", true)
			s.wantLogin("bob", "first", false)
			s.wantRules()
		}

		a.must(a.CreateMirror(a.ctx, b.accessSpec("back")))
		a.settle("back")
		wantRevoked(a)
		a.fails(a.accessWarnings("back"), `deleted the user "bob"`)
		b.must(b.DeleteMirror(b.ctx, "dr"))
		b.must(b.SetPassword(b.ctx, "cy", "third"))
		a.promote("back")
		wantRevoked(a)
		a.wantLogin("cy", "third", true)

		b.must(b.CreateMirror(b.ctx, a.accessSpec("again")))
		b.settle("again")
		wantRevoked(b)
	})
}

func TestRevocationsOutliveThePromotedMirror(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "bob")
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		b.must(b.DeleteMirror(b.ctx, "dr"))
		a.must(a.DeleteUser(a.ctx, "bob"))
		a.drop("orders")
		a.must(a.CreateMirror(a.ctx, b.accessSpec("back")))
		a.settle("back")
		a.wantLogin("bob", "first", false)
	})
}

func TestRevocationsSurviveAFreshCopyAndADrill(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "ann", "bob", "cy", "di")
		denial := mayRead("di", "orders")
		denial.Deny = true
		a.must(a.CreateACLs(a.ctx, mayRead("ann", "orders*"), denial))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		value(b.PromoteMirror(b.ctx, "dr", true))(b)
		a.must(a.DeleteUser(a.ctx, "bob"))
		a.must(a.DeleteACLs(a.ctx, mayRead("ann", "orders*")))
		a.drop("orders")
		narrower := b.accessSpec("back")
		narrower.Topics = []string{"orders"}
		follow := func() {
			a.must(a.CreateMirror(a.ctx, narrower))
			a.settle("back")
			a.wantLogin("ann", "first", true)
			a.wantLogin("bob", "first", false)
			a.wantRules(denial)
		}
		drill := func() { value(a.PromoteMirror(a.ctx, "back", true))(a) }

		follow()
		a.must(a.DeleteUser(a.ctx, "cy"))
		a.must(a.SetPassword(a.ctx, "di", "second"))
		a.settle("back")
		for range 2 {
			drill()
			a.must(a.SetPassword(a.ctx, "ann", "drill"))
			a.must(a.DeleteACLs(a.ctx, denial))
			follow()
			a.wantLogin("cy", "first", false)
			a.wantLogin("di", "second", true)
		}
	})
}

func TestOppositeMirrorsReviveNoUser(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("first", "ann")
		b.create("pay", 1)
		opposite := b.accessSpec("pay")
		opposite.Topics = []string{"pay"}
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		a.must(a.CreateMirror(a.ctx, opposite))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		a.must(a.DeleteUser(a.ctx, "ann"))
		a.settle("pay")
		a.wantLogin("ann", "first", false)
	})
}

func TestLaterMirrorFollowsOnlyItsOwnScope(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		quota := wire.ClientQuota{User: "ann", Limit: wire.ProduceRate, Value: 1000}
		a.must(a.Operator().SetClientQuotas(a.ctx, quota))
		a.addUsers("first", "ann")
		a.must(a.CreateACLs(a.ctx, mayRead("ann", "orders")))
		spec := a.accessSpec("dr")
		b.must(b.CreateMirror(b.ctx, spec))
		b.promote("dr")
		b.want("client quotas", value(b.Operator().ListClientQuotas(b.ctx))(b), []wire.ClientQuota{quota})
		b.must(b.DeleteMirror(b.ctx, "dr"))
		a.must(a.DeleteUser(a.ctx, "ann"))
		spec.Topics = []string{"pay"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.wantRules(mayRead("ann", "orders"))
		b.want("users", value(b.ListUsers(b.ctx))(b), "[]")
	})
}

func TestManyRulesAreCopied(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		rules := make([]wire.ACL, 4200) // more than a page
		for i := range rules {
			rules[i] = mayRead(fmt.Sprint("u", i), "orders")
		}
		a.must(a.CreateACLs(a.ctx, rules...))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.want("rules", len(value(b.ListACLs(b.ctx))(b)), len(rules))
	})
}

func TestGroupSettingsFollow(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		set := func(s *site, name string, session time.Duration) {
			s.must(s.submit(coord.Put{Ops: []coord.Op{value(group.Settings{Session: session}.Store(name))(s)}}))
		}
		expect := func(want string) {
			t.Helper()
			b.settle("dr")
			var got []time.Duration
			for _, name := range []string{"pay", "pay-own", "other"} {
				got = append(got, group.SettingsOf(b.Broker(1).Image(), name).Session)
			}
			b.want("sessions", got, want)
		}
		spec := a.spec("dr")
		spec.Groups = []string{"pay*"}
		b.must(b.CreateMirror(b.ctx, spec))
		set(b, "pay-own", 10*time.Second)
		for _, name := range []string{"pay", "pay-own", "other"} {
			set(a, name, 20*time.Second)
		}
		expect("[20s 10s 0s]")
		set(b, "pay", 30*time.Second)
		expect("[30s 10s 0s]")
		set(a, "pay", 0)
		expect("[0s 10s 0s]")
	})
}

func TestHiddenRetryTopicIsReported(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		a.addUsers("secret", "dr")
		hides := wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "_retry.", Prefixed: true, Op: wire.OpAll, Deny: true}
		a.must(a.CreateACLs(a.ctx, hides,
			wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "*", Op: wire.OpAll},
			wire.ACL{Principal: "dr", Type: wire.ResourceGroup, Name: "*", Op: wire.OpRead}))
		a.must(a.write("orders", "one"))
		a.handle("g", "orders", client.RetryOrdered, 6*time.Second, true)
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.fails(b.findings(), "such as _retry.g.orders")
		b.refusesPromotion("cannot see it")
		a.must(a.DeleteACLs(a.ctx, hides))
		b.promote("dr")
		b.want("retried", b.handle("g", "orders", client.RetryOrdered, 45*time.Second, false), "[one]")
	})
}

func TestStoredBytesFollowWithTheOwner(t *testing.T) {
	securedSites(t, func(a, b *site) {
		quota := wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 1 << 20}
		a.must(a.SetQuota(a.ctx, quota))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.want("quotas", value(b.ListQuotas(b.ctx))(b), []wire.Quota{quota})
		b.want("owner", b.Broker(1).Image().Topic("orders").Config.Owner, "admin")
	})
}

func TestSourceAuditsWhatAMirrorReads(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "audit", Value: "reads"}}}))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		for range 3 {
			value(p.Produce(a.ctx, record("orders", "v")))(a)
		}
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		a.fails(errors.New(a.auditTrail()), "read orders 0:0-2")
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		b.Await("the end is recorded", func() bool { return strings.Contains(b.auditTrail(), "mirror dr is promoted") })
	})
}

func TestRestoredDenialIsCopiedAfterAFailback(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		denial := mayRead("ann", "orders")
		denial.Deny = true
		a.must(a.CreateACLs(a.ctx, denial))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.promote("dr")
		b.must(b.DeleteACLs(b.ctx, denial))
		a.must(a.CreateMirror(a.ctx, b.accessSpec("back")))
		a.settle("back")
		a.wantRules()
		b.must(b.DeleteMirror(b.ctx, "dr"))
		b.must(b.CreateACLs(b.ctx, denial))
		a.settle("back")
		a.wantRules(denial)
	})
}
