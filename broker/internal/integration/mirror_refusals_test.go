package integration

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestSettingOnTheCopyWins(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		set := func(s *site, key, value string, dryRun bool) {
			s.must(s.AlterTopic(s.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: key, Value: value}}, ValidateOnly: dryRun}))
		}
		copyHas := func(after time.Duration, want string) {
			b.t.Helper()
			time.Sleep(after)
			c := b.Broker(1).Image().Topic("orders").Config
			b.want("days and bytes of retention", []any{c.RetentionAge.Hours() / 24, c.RetentionBytes >> 30}, want)
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		set(b, "retention", "365d", false)
		set(b, "retention.bytes", "9GiB", true)
		set(a, "retention.age", "30d", false)
		set(a, "retention.bytes", "5GiB", false)
		b.Kill(1)
		b.Restart()
		copyHas(35*time.Second, "[365 5]")
		late := coord.AlterTopic{ID: b.Broker(1).Image().Topic("orders").ID, Set: []wire.Setting{{Key: "retention.age", Value: "30d"}}}
		b.fails(b.submit(late), "was set on the copy")
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Unset: []string{"retention.ms"}}))
		copyHas(0, "[365 5]")
		copyHas(35*time.Second, "[30 5]")
	})
}

func TestDeniedPromotionEnds(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		logins := func(c *broker.Config, _ *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		}
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		grant := func(op wire.Op, topic string) wire.ACL {
			rule := wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: topic, Op: op}
			a.must(a.CreateACLs(a.ctx, rule))
			return rule
		}
		denied := func() {
			t.Helper()
			_, err := b.PromoteMirror(b.ctx, "dr", false)
			b.fails(err, "DENIED")
		}
		a.create("orders", 1)
		a.must(a.CreateUser(a.ctx, wire.User{Name: "dr"}, "secret"))
		grant(wire.OpDescribe, "*")
		read := grant(wire.OpRead, "*")
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		denied() // before anything is sealed
		b.settle("dr")

		grant(wire.OpAlterConfigs, "orders")
		open := a.begin("holds up the drain")
		time.AfterFunc(time.Second, func() { a.CreateTopic(a.ctx, client.TopicSpec{Name: "orders-new"}) })
		denied()
		a.must(open.Commit(a.ctx))
		time.Sleep(3 * time.Second)
		a.must(a.write("orders", "unsealed"))
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")

		grant(wire.OpAlterConfigs, "*")
		a.must(a.DeleteACLs(a.ctx, read))
		denied()
		b.must(b.ResumeMirror(b.ctx, "dr"))
		grant(wire.OpRead, "*")
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
	})
}

func TestCopyGetsTheSettingsInForce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1)
		b := newSite(t, network, store, "b", 1)
		a.must(a.Operator().AlterTopicDefaults(a.ctx, client.TopicChange{Set: []wire.Setting{{Key: "kafka.retention.ms", Value: "-1"}}}))
		a.create("orders", 1, wire.Setting{Key: "kafka.preallocate", Value: "true"}, wire.Setting{Key: "time.max.ahead", Value: "1h"})
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		topic := b.Broker(1).Image().Topic("orders")
		b.want("retention", topic.Config.RetentionAge, "0s")
		b.want("other settings", []any{topic.Config.MaxTimeAhead, kafkaconfig.Ineffective(topic.Settings)}, "[1h0m0s [{kafka.preallocate true}]]")
	})
}
