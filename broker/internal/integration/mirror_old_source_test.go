package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const oldSourceAdvice = `it runs "teralog 0.6.0"; upgrade the source to 0.7.0 or later first`

// A releaseDialer makes the brokers that it reaches greet as 0.6.0 while old is set.
type releaseDialer struct {
	wire.Dialer
	old *atomic.Bool
}

func (d releaseDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil || !d.old.Load() || !strings.HasPrefix(addr, "a") {
		return conn, err
	}
	return oldReleaseConn{conn}, nil
}

type oldReleaseConn struct{ net.Conn }

func (c oldReleaseConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if i := bytes.Index(p[:n], []byte(build.Software())); i >= 0 {
		copy(p[i:], "teralog 0.6.0")
	}
	return n, err
}

// withOldSource runs f with a mirror that has copied one record, and whose source has
// since turned out to run 0.6.0 and has got another. upgrade ends that.
func withOldSource(t *testing.T, f func(a, b *site, upgrade func())) {
	synctest.Test(t, func(t *testing.T) {
		var old atomic.Bool
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1)
		b := newSite(t, network, store, "b", 1, func(_ *broker.Config, env *broker.Env) { env.Dial = releaseDialer{env.Dial, &old} })
		a.create("orders", 1)
		a.must(a.write("orders", "one"))
		a.commit(1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Stop(1)
		old.Store(true)
		b.Restart()
		a.must(a.write("orders", "two"))
		a.commit(2)
		time.Sleep(time.Minute)
		f(a, b, func() { old.Store(false) })
	})
}

func TestMirrorOfAnOldSourceIsNotCreated(t *testing.T) {
	withOldSource(t, func(a, b *site, upgrade func()) {
		a.create("bills", 1)
		spec := wire.MirrorSpec{Name: "second", Source: a.addrs, Topics: []string{"bills"}}
		b.fails(b.CreateMirror(b.ctx, spec), oldSourceAdvice)
		b.want("mirrors", len(value(b.ListMirrors(b.ctx))(b)), 1)
		upgrade()
		b.must(b.CreateMirror(b.ctx, spec))
	})
}

func TestMirrorWaitsForTheUpgradeOfItsSource(t *testing.T) {
	withOldSource(t, func(_, b *site, upgrade func()) {
		b.holds("orders", "0:one")
		b.want("offset", b.committed(), 1)
		if m := b.status("dr"); m.State != wire.MirrorRunning || !strings.Contains(m.Problem(), oldSourceAdvice) {
			t.Errorf("the mirror is %v with the problem %q, want running with %q", m.State, m.Problem(), oldSourceAdvice)
		}
		namesCause := func(f wire.Finding) bool {
			return f.Kind == "mirror_stalled" && strings.Contains(f.Cause, oldSourceAdvice)
		}
		if findings := value(b.Health(b.ctx))(b).Findings; !slices.ContainsFunc(findings, namesCause) {
			t.Errorf("got the findings %v, want mirror_stalled with %q", findings, oldSourceAdvice)
		}

		upgrade()
		b.settle("dr")
		b.holds("orders", "0:one 1:two")
		b.want("offset", b.committed(), 2)
	})
}

func TestMirrorOfAnOldSourceIsPromotedOnlyByForce(t *testing.T) {
	withOldSource(t, func(a, b *site, _ func()) {
		_, err := b.PromoteMirror(b.ctx, "dr", false)
		b.fails(err, oldSourceAdvice)
		b.want("state", value(b.PromoteMirror(b.ctx, "dr", true))(b).State, wire.MirrorPromoted)
		b.must(b.write("orders", "three"))
		b.holds("orders", "0:one 2:three") // offset 1 marks the fork
		a.holds("orders", "0:one 1:two")
	})
}

// A lackingDialer makes the source refuse some APIs with UNSUPPORTED, as 0.7.0 does at a low feature level.
type lackingDialer struct {
	wire.Dialer
	apis []wire.API
}

func (d lackingDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil || !strings.HasPrefix(addr, "a") {
		return conn, err
	}
	return lackingConn{conn, d.apis}, nil
}

type lackingConn struct {
	net.Conn
	apis []wire.API
}

// Write turns those requests into one that only the peer listener serves.
func (c lackingConn) Write(frames []byte) (int, error) {
	frames = bytes.Clone(frames)
	le := binary.LittleEndian
	for rest := frames; len(rest) > 0; rest = rest[4+le.Uint32(rest):] {
		if slices.Contains(c.apis, wire.API(le.Uint16(rest[4:]))) {
			le.PutUint16(rest[4:], uint16(peer.APIIntroduce))
			rest[6] = 0 // the version
		}
	}
	return c.Conn.Write(frames)
}

func withSourceLacking(t *testing.T, apis []wire.API, f func(a, b *site)) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", 1)
		b := newSite(t, network, store, "b", 1, func(_ *broker.Config, env *broker.Env) { env.Dial = lackingDialer{env.Dial, apis} })
		a.create("orders", 1)
		f(a, b)
	})
}

func TestSourceWithoutCuts(t *testing.T) {
	withSourceLacking(t, []wire.API{wire.APIMirrorCut}, func(a, b *site) {
		a.must(a.write("orders", "one"))
		a.commit(1)
		value(a.schedule("moved", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(40 * time.Second)
		b.want("offset", b.committed(), 1)
		b.fails(b.takeover("dr"), "topic orders is in no cut")
		b.fails(fmt.Errorf("%v", value(b.Health(b.ctx))(b).Findings), "no cuts before feature level 4")
		b.promote("dr")
		b.want("pending", []int{a.pending(), b.pending()}, "[0 1]")
	})
}

func TestPromotionRefusesDelaysThatCannotMove(t *testing.T) {
	withSourceLacking(t, []wire.API{wire.APIMirrorCut, wire.APIExportDelays}, func(a, b *site) {
		id := value(a.schedule("x", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.refusesPromotion("1 for orders/0")
		time.Sleep(3 * time.Second)
		a.must(a.CancelDelay(a.ctx, id))
		b.promote("dr")
	})
}
