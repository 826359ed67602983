package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// handle runs a handler for a while, and returns the values it has finished. If it
// is failing, those that begin with "bad" become dead letters and the others wait 40 s.
func (s *site) handle(group, topic string, mode client.RetryMode, d time.Duration, failing bool) (values []string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: group, Topics: []string{topic}}, Workers: 1,
		Retry: client.RetryPolicy{Mode: mode, Delays: []time.Duration{40 * time.Second}}}
	err := s.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
		switch {
		case !failing:
			values = append(values, string(d.Value))
			return nil
		case strings.HasPrefix(string(d.Value), "bad"):
			return client.Permanent(errors.New("never"))
		}
		return errors.New("later")
	})
	if ctx.Err() == nil {
		s.must(err)
	}
	slices.Sort(values)
	return values
}

func (s *site) redrive(group string) int64 {
	return value(s.Redrive(s.ctx, group, client.RedriveOptions{}))(s).Moved
}

func (s *site) promote(name string) {
	s.t.Helper()
	value(s.PromoteMirror(s.ctx, name, false))(s)
}

func (s *site) refusesPromotion(want string) {
	s.t.Helper()
	s.fails(fmt.Errorf("dry run: %v", value(s.Operator().Mirrors().CheckPromotion(s.ctx, "dr", nil))(s)), want)
	_, err := s.PromoteMirror(s.ctx, "dr", false)
	s.fails(err, want)
}

func TestRetriesAndDeadLettersFollow(t *testing.T) {
	testenv.Medium(t)
	for _, mode := range []client.RetryMode{client.RetryOrdered, client.RetryDelayed} {
		twoSites(t, 1, func(a, b *site) {
			const group = "pay/eu"
			a.create("other", 1)
			a.handle(group, "other", mode, time.Second, false)
			a.handle("unmirrored", "orders", mode, time.Second, false)
			a.must(a.write("orders", "bad one two"))
			a.handle(group, "orders", mode, 6*time.Second, true)
			spec, back := a.spec("dr"), b.spec("back")
			spec.Groups, back.Groups = []string{"pay*"}, []string{"pay*"}
			b.must(b.CreateMirror(b.ctx, spec))
			b.promote("dr")
			b.want("partitions", len(b.status("dr").Partitions), 5)
			b.want("retried", b.handle(group, "orders", mode, 45*time.Second, false), "[one two]")
			b.want("redriven", b.redrive(group), 1)

			a.must(a.CreateMirror(a.ctx, back))
			a.promote("back")
			letters := wire.DeadLetterTopic(group)
			a.want("progress of redrives", value(a.GroupOffsets(a.ctx, letters, letters))(a)[0].Offset, value(b.GroupOffsets(b.ctx, letters, letters))(b)[0].Offset)
			a.want("redriven again", a.redrive(group), 0)
			a.want("after the failback", a.handle(group, "orders", mode, 8*time.Second, false), "[bad]")
		})
	}
}

func TestHandlerTrimsWhileMirrorLags(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		fail := func(words string) {
			a.must(a.write("orders", words))
			a.handle("g", "orders", client.RetryOrdered, 6*time.Second, true)
		}
		fail("bad1")
		spec := a.spec("dr")
		spec.Topics = []string{"*"}
		b.must(b.CreateMirror(b.ctx, spec))
		cut := a.begin("bad2") // the copy never gets its marker
		value(cut.Produce(a.ctx, record("_dlq.g", "aborted")))(a)
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		time.Sleep(time.Second)
		a.must(cut.Abort(a.ctx))
		fail("bad3")
		a.want("redriven", a.redrive("g"), 2)
		a.handle("g", "orders", client.RetryOrdered, 6*time.Second, false)
		fail("bad4")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		a.want("redriven", a.redrive("g"), 1)
		fail("bad5")
		b.Kill(1)
		b.Restart()
		b.promote("dr")
		b.want("dead letters", fmt.Sprint(b.read("_dlq.g")), fmt.Sprint(a.read("_dlq.g")))
		b.want("redriven", b.redrive("g"), 2)
		b.want("handled", b.handle("g", "orders", client.RetryOrdered, 6*time.Second, false), "[bad4 bad5]")
	})
}

func TestPromotionNeedsRightsOnHandlerTopics(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		logins := func(c *broker.Config, _ *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		}
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		grant := func(op wire.Op, kind wire.ResourceType, prefix string) {
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: kind, Name: prefix, Prefixed: true, Op: op}))
		}
		for _, topic := range []string{"other", "orders"} {
			a.create(topic, 1)
			a.must(a.write(topic, "one"))
			a.handle("g", topic, client.RetryDelayed, 5*time.Second, true)
		}
		a.must(a.CreateUser(a.ctx, wire.User{Name: "dr"}, "secret"))
		grant(wire.OpRead, wire.ResourceGroup, "g")
		grant(wire.OpRead, wire.ResourceTopic, "orders")
		grant(wire.OpAlterConfigs, wire.ResourceTopic, "orders")
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		hidden := wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "_dlq.g", Op: wire.OpDescribe, Deny: true}
		a.must(a.CreateACLs(a.ctx, hidden))
		b.refusesPromotion("dead letters in _dlq.g would stay")
		a.must(a.DeleteACLs(a.ctx, hidden))
		grant(wire.OpRead, wire.ResourceTopic, "other")
		grant(wire.OpAlterConfigs, wire.ResourceTopic, "_dlq.")
		b.refusesPromotion("topic _retry.g.orders")
		grant(wire.OpAlterConfigs, wire.ResourceTopic, "_retry.")
		b.promote("dr")
		b.want("delayed retries", b.pending(), 1)
	})
}

// Copying offsets needs only describe on a group, which also reveals its handlers' topics.
func TestUnreadableHandlerTopicsAreLeftOut(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		logins := func(c *broker.Config, _ *broker.Env) {
			c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		}
		a := newSite(t, network, store, "a", 1, logins)
		b := newSite(t, network, store, "b", 1, logins)
		grant := func(op wire.Op, kind wire.ResourceType, name string) {
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: kind, Name: name, Op: op}))
		}
		expect := func(partitions, warnings int) {
			t.Helper()
			time.Sleep(28 * time.Second)
			b.holds("orders", "0:bad")
			b.want("offset", b.committed(), 1)
			b.settle("dr")
			b.want("partitions", len(b.status("dr").Partitions), partitions)
			b.want("warnings", strings.Count(fmt.Sprint(value(b.Health(b.ctx))(b).Findings), "mirror_incomplete"), warnings)
		}
		a.create("orders", 1)
		a.must(a.CreateUser(a.ctx, wire.User{Name: "dr"}, "secret"))
		grant(wire.OpDescribe, wire.ResourceGroup, "*")
		grant(wire.OpRead, wire.ResourceTopic, "orders")
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		a.must(a.write("orders", "bad"))
		a.handle("billing", "orders", client.RetryOrdered, 6*time.Second, true)
		expect(1, 1)
		b.must(b.UpdateMirror(b.ctx, spec, false))
		b.refusesPromotion("may not read it")
		grant(wire.OpRead, wire.ResourceGroup, "billing")
		expect(3, 0)
	})
}

func TestFailureStopsOnlyItsTopic(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-eu", 1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.drop("orders-eu")
		a.create("orders-eu", 1)
		time.Sleep(6 * time.Second)
		events, _, err := b.Events(b.ctx, map[wire.NodeID]uint64{})
		b.must(err)
		b.want("events", strings.Count(fmt.Sprint(events), "mirror_failed"), 1)
		b.Kill(1)
		b.Restart()
		a.must(a.write("orders", "one"))
		a.commit(1)
		time.Sleep(6 * time.Second)
		b.holds("orders", "0:one")
		m := b.status("dr")
		b.want("state, offset and failure", []any{m.State, b.committed(), m.Partitions[2].Fatal}, "[running 1 true]")
		b.want("finding", value(b.Health(b.ctx))(b).Findings[0].Kind, "mirror_failed")
		b.refusesPromotion("orders-eu/0: the source topic was deleted")
		b.drop("orders-eu")
		b.settle("dr")
		b.promote("dr")
	})
}

func TestGroupPatternsTakeAnyName(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		groups, spec := []string{"team/pay", "a[1]", "b[", `c\d`}, a.spec("dr")
		spec.Groups = append([]string{"team*"}, groups[1:]...)
		a.must(a.write("orders", "one"))
		for _, g := range groups {
			a.must(a.SetGroupOffsets(a.ctx, g, client.GroupOffset{Topic: "orders", Offset: 1}))
		}
		b.must(b.CreateMirror(b.ctx, spec))
		b.promote("dr")
		for _, g := range groups {
			b.want(g, value(b.GroupOffsets(b.ctx, g, "orders"))(b)[0].Offset, 1)
		}
	})
}
