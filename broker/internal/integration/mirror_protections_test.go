package integration

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestLaterSettingsReachTheCopy(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		alter := func(s *site, change client.TopicChange) coord.TopicConfig {
			s.must(s.AlterTopic(s.ctx, "orders", change))
			time.Sleep(40 * time.Second)
			return b.Broker(1).Image().Topic("orders").Config
		}
		a.must(a.write("orders", "one"))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		got := alter(a, client.TopicChange{Set: settings("audit=on index.keys=on protected=true flush=sync tier=on owner=user:shop quota.bytes=1GiB")})
		want := a.Broker(1).Image().Topic("orders").Config
		want.Mirror, want.QuotaBytes = coord.MirrorTarget, 0
		b.want("the copy's settings", got.Settings(), want.Settings())
		b.fails(errors.New(b.auditTrail()), "topic.alter orders audit=on")
		b.want("warnings", b.accessWarnings("dr"), "warnings: []")

		const weaker = "topic orders has audit=on and protected=true in the source, but not here"
		alter(b, client.TopicChange{Set: settings("audit=writes protected=false")})
		b.fails(b.findings(), weaker)
		b.want("after a reset", alter(b, client.TopicChange{Unset: []string{"audit", "protected"}}).Settings(), want.Settings())
		b.want("warnings", b.accessWarnings("dr"), "warnings: []")

		alter(b, client.TopicChange{Set: settings("audit=off protected=false")})
		a.Kill(1)
		b.Kill(1)
		b.Restart()
		time.Sleep(10 * time.Second)
		b.fails(b.accessWarnings("dr"), weaker)
	})
}

func TestSettingThatDoesNotFitHoldsUpNoProtection(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Set: settings("segment.bytes=1MiB")}))
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settings("max.batch.bytes=2MiB protected=true")}))
		time.Sleep(40 * time.Second)
		b.want("protected", b.Broker(1).Image().Topic("orders").Config.Protected, true)
		b.fails(errors.New(b.status("dr").Error), "max.batch.bytes")
	})
}

func TestStandbyNamesTheProtectionsThatItLacks(t *testing.T) {
	for _, groups := range [][]string{{"*"}, nil} {
		synctest.Test(t, func(t *testing.T) {
			network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
			a := newSite(t, network, store, "a", 1, func(c *broker.Config, _ *broker.Env) { c.Audit, c.HTTPActions = true, "off" })
			a.create("orders", 1)
			b, spec := newSite(t, network, store, "b", 1), a.spec("dr")
			spec.Groups = groups
			b.must(b.CreateMirror(b.ctx, spec))
			b.settle("dr")
			a.Kill(1)
			const want = `lacks: ["http-actions = off" "an audit trail"]`
			b.fails(b.findings(), want)
			b.fails(b.accessWarnings("dr"), want)
		})
	}
}

func TestMinorSettingThatDoesNotFitIsOnlyReported(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Set: settings("compaction.lag=2d")}))
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settings("compaction.max.lag=1d retention.age=900h index.keys=on")}))
		b.settle("dr")
		got := b.Broker(1).Image().Topic("orders").Config
		b.want("the other settings", []any{got.RetentionAge, got.IndexKeys}, "[900h0m0s true]")
		b.fails(b.findings(), "compaction.max.lag=1d in the source")
		b.promote("dr")
	})
}

func TestFailbackKeepsProtectionsThatWereNeverCopied(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settings("audit=on protected=true trash.period=1h")}))
		want := a.Broker(1).Image().Topic("orders").Config.Settings()
		a.failBackFrom(b)
		a.want("the settings", a.Broker(1).Image().Topic("orders").Config.Settings(), want)
	})
}

func TestProtectionsNeedTheRightToDescribeTheCluster(t *testing.T) {
	securedSites(t, func(a, b *site) {
		a.addUsers("password", "dr")
		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Host: "*", Op: wire.OpAll, Type: wire.ResourceTopic, Name: "orders"}))
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
		b.must(b.CreateMirror(b.ctx, spec))
		learned := func() bool {
			b.settle("dr")
			item, _ := b.Broker(1).Image().Get("mirror.access", "dr")
			return strings.Contains(string(item.Value), "http-records")
		}
		b.want("without the right", learned(), false)
		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Host: "*", Op: wire.OpDescribe, Type: wire.ResourceCluster}))
		b.want("with it", learned(), true)
	})
}
