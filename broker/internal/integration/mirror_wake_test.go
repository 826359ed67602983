package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// untilRest is ample for a mirror's partitions, keeper and manager to rest.
const untilRest = 45 * time.Second

// A broker uploads nothing of a copy until the keeper has sent it the bounds.
func TestRestingMirrorSendsBoundsToARestartedBroker(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 3, func(a, b *site) {
		a.codec = wire.None
		a.set("orders", "max.batch.bytes", "4KiB")
		a.set("orders", "segment.bytes", "4KiB")
		a.must(a.write("orders", "a b c d e f g"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(untilRest)
		image := b.Broker(1).Image()
		other := image.TopicByID(coord.MirrorsTopic).States[0].Leader%3 + 1
		b.Stop(int(other))
		time.Sleep(15 * time.Second)
		b.Restart(int(other))
		time.Sleep(15 * time.Second)
		b.must(b.TransferLeader(b.ctx, wire.PartitionID{Topic: image.Topic("orders").ID}, other))
		b.set("orders", "tier", "on")
		b.awaitUpload(6)
	})
}

func TestRestingMirrorReplacesLostPages(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 1, func(a, b *site) {
		value(a.schedule("one", time.Hour))(a)
		value(a.schedule("two", time.Hour))(a)
		time.Sleep(2 * time.Minute) // or the source's upkeep of @delays wakes the mirror just in time
		mirrorAndLosePage(a, b)
		time.Sleep(5 * time.Minute)
		a.Kill(1)
		b.want("error", b.force("dr").Cut.Error, "")
		b.want("pending", b.pending(), 2)
	})
}

// The mirror learns the addresses while nothing else happens, and then loses its only seed.
func TestRestingMirrorFollowsSourceAddresses(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(_, b *site) {
		prefix := ""
		c := newSite(b.t, b.Net, vfs.NewMemFS(1), "c", 3, func(c *broker.Config, _ *broker.Env) { c.Listen = prefix + c.Listen })
		id := wire.PartitionID{Topic: c.create("orders", 1, wire.Setting{Key: "min.insync.replicas", Value: "1"})}
		move := func(to wire.NodeID) {
			c.must(c.submit(coord.Reassign{Moves: []coord.Move{{ID: id, Replicas: []wire.NodeID{to}}}}))
		}
		move(1)
		spec := c.spec("dr")
		spec.Source = c.addrs[:1]
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(untilRest)
		prefix = "moved-"
		for n := 2; n <= 3; n++ {
			c.Stop(n)
			c.Restart(n)
		}
		time.Sleep(untilRest)
		c.Net.Refuse(c.addrs[0], true)
		c.Net.Cut(c.addrs[0])
		move(2)
		c.Close()
		c.Client = value(client.New(client.Options{Servers: []string{prefix + c.addrs[1]}, Dialer: c.Net}))(c)
		c.must(c.write("orders", "x"))
		time.Sleep(10 * time.Second)
		b.holds("orders", "0:x")
		b.want("the cut is fresh", b.status("dr").Cut.AgeMillis < 2000, true)
	})
}

func TestRestingMirrorFollowsTrimsOfLetters(t *testing.T) {
	testenv.Medium(t)
	for _, tier := range []string{"off", "on"} {
		twoSites(t, 1, func(a, b *site) {
			letters := wire.DeadLetterTopic("pay")
			a.create(wire.RetryTopic("pay", "orders"), 2)
			a.create(letters, 1, wire.Setting{Key: "tier", Value: tier}, wire.Setting{Key: "segment.bytes", Value: "4KiB"},
				wire.Setting{Key: "max.batch.bytes", Value: "4KiB"})
			a.codec = wire.None
			a.must(a.write(letters, "a b c d e f g"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			if tier == "on" { // the first trim then changes only the metadata
				a.set(letters, "local.retention.bytes", "1")
			}
			for _, start := range []wire.Offset{2, 7} {
				time.Sleep(untilRest)
				before := a.served("MirrorFetch")
				time.Sleep(10 * time.Second)
				if n := a.served("MirrorFetch") - before; n > 21 {
					t.Errorf("%d fetches in 10 s, want two a second", n)
				}
				value(a.Trim(a.ctx, letters, 0, start))(a)
				time.Sleep(5 * time.Second)
				if tier == "on" {
					time.Sleep(time.Minute) // for so long the cut is only renewed
				}
				b.want(fmt.Sprint("start with tier=", tier), value(b.Offset(b.ctx, letters, 0, client.Start()))(b).Offset, start)
			}
		})
	}
}

func TestRestingMirrorFollowsChangesOfTheStandby(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 3, func(a, b *site) {
		a.create("orders-wide", 20)
		a.set("orders", "retention.age", "3d")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(untilRest)
		orders := func() *coord.Topic { return b.Broker(1).Image().Topic("orders") }
		copied := orders().Config
		b.set("orders", "retention.age", "9d")
		time.Sleep(untilRest)
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Unset: []string{"retention.age"}}))
		time.Sleep(35 * time.Second)
		b.want("settings", orders().Config, copied)

		// The writes come before and after the new leader's partition has joined a merged session.
		for n, pause := range []time.Duration{0, 2 * time.Second, 15 * time.Second, 15 * time.Second} {
			b.must(b.TransferLeader(b.ctx, wire.PartitionID{Topic: orders().ID}, orders().States[0].Leader%3+1))
			time.Sleep(pause)
			a.must(a.write("orders", "x"))
			time.Sleep(2 * time.Second)
			b.want("records", strings.Count(b.values("orders"), "x"), n+1)
		}
		b.settle("dr")
	})
}
