package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func (s *site) call(n int, req, resp wire.Message) error {
	conn := value(rpc.Dial(s.ctx, s.Net, s.addrs[n-1], rpc.DialOptions{}))(s)
	defer conn.Close()
	return conn.Do(s.ctx, req, resp)
}

func TestIdleSourceIsNotCutAgain(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, b *site) {
		a.commit(0)
		value(a.schedule("first", time.Hour))(a)
		a.create("other", 1)
		a.must(a.write("other", "x"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		var f cut.Follower
		ask := func(body, result any) ([][]byte, error) {
			var resp wire.MirrorCutResponse
			a.must(a.call(1, cut.NewRequest(cut.Actions, body), &resp))
			return cut.Decode(resp.Body, resp.Data, result)
		}
		topics, req := cut.SetOf(a.Broker(1).Image().Topic("orders").ID), cut.Request{Groups: []string{"*"}}
		noticed := func(change func()) bool {
			time.Sleep(7 * time.Second)
			for range 2 {
				value(f.Check(ask))(a)
				value(f.Take(ask, topics, req))(a)
			}
			change()
			time.Sleep(2500 * time.Millisecond)
			b.want("the cut is fresh", b.status("dr").Cut.AgeMillis < 1000, true)
			return value(f.Check(ask))(a) == 0
		}
		a.want("another topic's record", noticed(func() { a.must(a.write("other", "y")) }), false)
		a.want("a record", noticed(func() { a.must(a.write("orders", "x")) }), true)
		a.want("an offset", noticed(func() { a.commit(1) }), true)
		b.want("its copy", b.committed(), 1)
		a.want("a delay", noticed(func() { value(a.schedule("second", time.Hour))(a) }), true)
		b.want("its copy", b.status("dr").Cut.Topics[0].Delays, 2)
		a.want("a new topic", noticed(func() { a.create("orders-new", 1) }), true)
		b.want("its copy", b.Broker(1).Image().Topic("orders-new") != nil, true)
	})
}

func TestIdleMirrorStoresNoMoreForMoreTopics(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		stored := func() int64 {
			return b.Broker(1).Set().Replica(wire.PartitionID{Topic: coord.MirrorsTopic}).View().Log.Bytes()
		}
		growth := func() int64 {
			time.Sleep(15 * time.Second)
			before := stored()
			time.Sleep(10 * time.Second)
			return stored() - before
		}
		few := growth()
		for n := range 30 {
			a.create(fmt.Sprint("orders-", n), 1)
		}
		if many := growth(); many > few*11/10 {
			t.Errorf("@mirrors has grown by %d bytes for 31 topics, and by %d for one", many, few)
		}
		shown := b.status("dr").Cut.Time
		a.Kill(1)
		b.Kill(1)
		b.Restart()
		b.want("it lands on the time that was shown", b.force("dr").Cut.Time >= shown, true)
	})
}

func TestIdleMirrorRarelyListsTheSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.commit(0)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(15 * time.Second)
		before := a.served("ListGroups")
		time.Sleep(10 * time.Second)
		a.want("listings", a.served("ListGroups"), before)
	})
}

func TestBusyMirrorFollowsOnlyChangedTopics(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 1, func(a, b *site) {
		a.commit(0)
		for n := range 2 * 16 {
			a.create(fmt.Sprint("orders-", n), 1)
		}
		busy := func(d time.Duration) {
			for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
				a.must(a.write("orders", "x"))
			}
		}
		copyOf := func(name string) *coord.Topic { return b.Broker(1).Image().Topic(name) }
		retain := func(age string) {
			req := &wire.AlterTopicRequest{Name: "orders-7", Set: []wire.Setting{{Key: "retention.age", Value: age}}}
			a.must(a.call(1, req, new(wire.AlterTopicResponse)))
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		busy(5 * time.Second)
		a.want("one description for the check, and one for each copy", a.served("DescribeTopics"), 1+33)
		busy(35 * time.Second)
		listed, described := a.served("ListGroups"), a.served("DescribeTopics")
		retain("5h")
		busy(10 * time.Second)
		a.want("listings between two refreshes", a.served("ListGroups"), listed)
		b.want("retention", copyOf("orders-7").Config.RetentionAge, 5*time.Hour)
		busy(20 * time.Second)
		a.want("descriptions, after the change and after its copy", a.served("DescribeTopics")-described, 2)

		a.must(a.AddPartitions(a.ctx, "orders-7", 2, false))
		busy(3 * time.Second)
		b.want("partitions", len(copyOf("orders-7").States), 2)

		retain("6h")
		a.Kill(1) // with the session that would tell of it
		a.Restart()
		busy(35 * time.Second)
		b.want("retention after a restart", copyOf("orders-7").Config.RetentionAge, 6*time.Hour)
	})
}

func TestIdleMirrorKeepsTheRulesOfDelayTopics(t *testing.T) {
	securedSites(t, func(a, b *site) {
		target := wire.Setting{Key: "delay.target", Value: "orders"}
		rule := wire.ACL{Principal: "shop", Host: "*", Op: wire.OpWrite, Type: wire.ResourceTopic, Name: "orders-later"}
		a.addUsers("password", "shop")
		a.create(rule.Name, 1, target)
		a.must(a.CreateACLs(a.ctx, rule))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		time.Sleep(18 * time.Second)
		a.addUsers("password", "late")
		time.Sleep(3 * time.Second)
		b.wantLogin("late", "password", true)
		b.wantRules(rule)
	})
}

// Large metadata stands in for many offsets.
func TestLargeCutThroughARollingRestart(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 3, func(a, b *site) {
		const partitions, groups = 50, 90
		id := a.create("orders-wide", partitions)
		a.commit(0)
		for g := range groups {
			req := &wire.OffsetCommitRequest{Group: fmt.Sprint("g", g), Generation: -1}
			for n := range int32(partitions) {
				req.Offsets = append(req.Offsets, wire.GroupOffset{ID: wire.PartitionID{Topic: id, Partition: n}, Epoch: wire.NoEpoch, Metadata: strings.Repeat("m", 4000)})
			}
			shards := a.Broker(1).Image().TopicByID(coord.GroupsTopic).States
			leader := int(shards[wire.ShardOf(req.Group, len(shards))].Leader)
			a.Await("the offsets are committed", func() bool { return a.call(leader, req, req.API().NewResponse()) == nil })
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		for n := 1; n <= 3; n++ {
			a.Stop(n)
			a.must(a.write("orders", "x"))
			a.commit(wire.Offset(n))
			since := time.Now().UnixMilli()
			b.Await("a cut is stored", func() bool { return b.status("dr").Cut.Time > since })
			a.Restart(n)
			time.Sleep(3 * time.Second)
		}
		for n := 1; n <= 3; n++ {
			a.Kill(n)
			b.Kill(n)
		}
		b.Restart()
		b.want("topics in the cut", len(b.force("dr").Cut.Topics), 2)
		b.want("offset", b.committed(), 3)
		b.want("offsets of a large group", len(value(b.GroupOffsets(b.ctx, "g7", "orders-wide"))(b)), partitions)
	})
}

func TestStoppedCompactedTopicLetsTheMirrorRest(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-other", 1)
		a.set("orders", "cleanup.policy", "compact")
		a.set("orders", "flush", "async")
		a.set("orders", "flush.interval", "1h")
		a.must(a.write("orders", "stranded"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.keepBatches(0)
		a.Restart()
		time.Sleep(time.Minute)
		b.want("diverged", strings.Contains(b.status("dr").Problem(), "diverged"), true)
		item, _ := b.Broker(1).Image().Get(meta.MirrorsTable, "dr")
		var resp wire.MirrorCutResponse
		conn := value(rpc.Dial(b.ctx, b.Net, "b"+testcluster.PeerAddr(1), rpc.DialOptions{Software: build.Software()}))(b)
		defer conn.Close()
		b.must(conn.Do(b.ctx, cut.NewRequest(checkpoint.Actions, checkpoint.ActivityRequest{Address: checkpoint.Address{Mirror: "dr", Version: item.Version}}), &resp))
		var activity checkpoint.Activity
		value(cut.Decode(resp.Body, resp.Data, &activity))(b)
		b.want("the cut is only renewed", activity.Base != 0, true)
	})
}
