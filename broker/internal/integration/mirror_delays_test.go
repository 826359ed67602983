package integration

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func (s *site) schedule(text string, after time.Duration) (wire.DelayID, error) {
	p := value(s.NewProducer(client.ProducerOptions{}))(s)
	defer p.Close()
	return p.Schedule(s.ctx, record("orders", text), time.Now().Add(after))
}

func (s *site) pending() int { return len(value(s.ListDelays(s.ctx, "", 100))(s).Records) }

// startPromotion returns while the promotion waits.
func (s *site) startPromotion(d time.Duration) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, d)
	defer cancel()
	_, err := s.PromoteMirror(ctx, "dr", false)
	s.fails(err, "deadline")
}

func TestDelaysFollowPlannedSwitches(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		value(a.schedule("sealed", 2*time.Second))(a)
		value(a.schedule("home", 40*time.Second))(a)
		first, second := value(a.schedule("x", time.Hour))(a), value(a.schedule("y", time.Hour))(a)
		open := value(a.NewTxnProducer(a.ctx, "open", client.TxnOptions{}))(a)
		defer open.Close()
		a.must(open.Begin())
		value(open.Schedule(a.ctx, record("orders", "staged"), time.Now()))(a)

		b.startPromotion(4 * time.Second)
		_, err := a.schedule("late", 0)
		a.fails(err, "sealed")
		a.fails(a.CancelDelay(a.ctx, first), "sealed")
		_, err = b.schedule("early", 0)
		b.fails(err, "is a mirror")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		b.want("pending after a cancelled promotion", []int{a.pending(), b.pending()}, "[3 0]")

		b.startPromotion(2 * time.Second)
		a.must(open.Commit(a.ctx))
		b.promote("dr")
		b.must(b.CancelDelay(b.ctx, first))
		b.fails(b.CancelDelay(b.ctx, first), "UNKNOWN_DELAY")
		time.Sleep(2 * time.Second)
		b.want("pending", []int{a.pending(), b.pending()}, "[0 2]")

		a.must(a.CreateMirror(a.ctx, b.spec("back")))
		a.promote("back")
		a.must(a.CancelDelay(a.ctx, second))
		time.Sleep(30 * time.Second)
		a.holds("orders", "0:sealed 2:staged 4:home")
		a.want("pending at the end", a.pending()+b.pending(), 0)
	})
}

// A coordinator repeats a release whose response it has missed.
func TestReleaseAcrossSealAndFailback(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		release := func(sequence int32) wire.Code {
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: a.Broker(1).Image().Topic("orders").ID, Producer: wire.ReleaseProducer, BaseSequence: sequence})
			value(builder.Add(1, nil, []byte("x"), nil))(a)
			buf := value(builder.Build())(a)
			defer buf.Release()
			return wire.CodeOf(a.callPeer(&peer.ReleaseRequest{Batch: buf.B}))
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.want("before the seal", release(0), wire.CodeOK)
		b.promote("dr")
		a.want("repeated", release(0), wire.CodeOK)
		a.want("after the seal", release(1), wire.CodeReadOnly)
		a.must(a.CreateMirror(a.ctx, b.spec("back")))
		a.promote("back")
		a.want("after the failback", release(0), wire.CodeBusy)
	})
}

func TestForceEndsAMoveThatCannotFinish(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.Kill(1)
		b.must(b.submit(beginMove(b.Broker(1).Image(), "dr")))
		b.startPromotion(40 * time.Second)
		b.want("finding", value(b.Health(b.ctx))(b).Findings[0].Kind, "mirror_stalled")
		m := b.status("dr")
		late := &peer.ImportDelaysRequest{Mirror: "dr", Version: m.Version}
		b.must(meta.Metadata{}.CheckImport(b.Broker(1).Image(), late))
		b.want("forced", value(b.PromoteMirror(b.ctx, "dr", true))(b).Forced, true)
		b.fails(meta.Metadata{}.CheckImport(b.Broker(1).Image(), late), "another version")
		b.must(b.write("orders", "own"))
	})
}

func TestDryRunPassesDelaysThatCanMove(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		value(a.schedule("x", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.want("blockers", value(b.Operator().Mirrors().CheckPromotion(b.ctx, "dr", nil))(b), "[]")
		a.must(a.write("orders", "unsealed"))
	})
}

func TestCancellationByAnIDFromTheSourceNeedsTheRight(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		b.create("gone", 1) // so that the source's id names no topic here
		b.drop("gone")
		id := value(a.schedule("x", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.promote("dr")
		b.addUsers("secret", "ann")
		ann := value(client.New(client.Options{Servers: b.addrs, Dialer: b.Net, Credentials: &wire.Credentials{User: "ann", Password: "secret"}}))(b)
		defer ann.Close()
		b.set("orders", "audit", "writes")
		b.fails(ann.CancelDelay(b.ctx, id), "DENIED")
		b.CutPower(1)
		b.Restart(1)
		time.Sleep(5 * time.Second)
		b.want("the denied user is named as a writer", strings.Contains(b.auditTrail(), "was writing"), false)
		b.want("pending", b.pending(), 1)
		b.must(b.CreateACLs(b.ctx, wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite}))
		b.must(ann.CancelDelay(b.ctx, id))
	})
}
