package groupwhy

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func TestGroupWhyNamesTheCause(t *testing.T) {
	f := func(want string, change func(*wire.GroupPartition, *wire.MemberDescription)) {
		t.Helper()
		p := wire.GroupPartition{Topic: "t", Member: "m", Offset: 5, Pending: wire.NoProducer, PartitionLag: wire.PartitionLag{Stable: 9, End: 9, Lag: wire.Lag{Records: 4}}}
		m := wire.MemberDescription{ID: "m"}
		change(&p, &m)
		d := diagnosis{now: 100_000, txns: []wire.TxnDescription{{Producer: wire.TxnProducer{TxnID: "pay", ID: 7}, Partitions: []wire.PartitionID{p.ID}}},
			GroupDescription: &wire.GroupDescription{GroupSummary: wire.GroupSummary{State: wire.GroupStable}, Partitions: []wire.GroupPartition{p}, Members: []wire.MemberDescription{m}}}
		if d.diagnose(); len(d.reasons) != 1 || !strings.Contains(d.reasons[0].Message, want) {
			t.Errorf("reasons %v, want one with %q", d.reasons, want)
		}
	}
	type P = *wire.GroupPartition
	type M = *wire.MemberDescription
	f("nothing is blocked", func(P, M) {})
	f(`transaction "pay"`, func(p P, _ M) { p.Stable = 5 })
	f(`transaction "pay"`, func(p P, _ M) { p.Pending = 7 })
	f("outside the log", func(p P, _ M) { p.Start = 6 })
	f("OFFLINE", func(p P, _ M) { p.Code = wire.CodeOffline })
	f("no member reads t/0", func(p P, _ M) { p.Member = "" })
	f("has not committed t/0 for 1m0s", func(p P, _ M) { p.Millis = 60_000 })
	f("unless it started at the end", func(p P, _ M) { p.Offset, p.Millis = -1, 60_000 })
	f("no heartbeat", func(_ P, m M) { m.Overdue = true })
	f("waits for member m", func(_ P, m M) { m.Blocking = true })
	f("topic u does not exist", func(_ P, m M) { m.Topics = []string{"u"} })
}

func TestMemberMayWaitForOlderPartitions(t *testing.T) {
	d := diagnosis{now: 100_000, GroupDescription: &wire.GroupDescription{GroupSummary: wire.GroupSummary{State: wire.GroupStable, ProtocolType: wire.NativeProtocol}}}
	d.Members = []wire.MemberDescription{{ID: "m"}}
	for n, millis := range []int64{90_000, 60_000} {
		lag := wire.PartitionLag{Stable: 9, End: 9, Lag: wire.Lag{Records: 9, Millis: millis}}
		d.Partitions = append(d.Partitions, wire.GroupPartition{Topic: "t", ID: wire.PartitionID{Partition: int32(n)}, Member: "m", Pending: wire.NoProducer, PartitionLag: lag})
	}
	const want = "unless partitions were added"
	if d.diagnose(); len(d.reasons) != 2 || strings.Contains(d.reasons[0].Message, want) || !strings.Contains(d.reasons[1].Message, want) {
		t.Errorf("reasons %v, want only the second with %q", d.reasons, want)
	}
}

func TestWhyOfAShareGroup(t *testing.T) {
	const now = 1_000_000
	f := func(want string, change func(*wire.GroupDescription, *wire.GroupPartition, *manageapi.Details)) {
		t.Helper()
		g := &wire.GroupDescription{
			GroupSummary: wire.GroupSummary{Name: "g", State: wire.GroupStable, ProtocolType: kafkagroup.ShareType},
			Members:      []wire.MemberDescription{{ID: "a", Topics: []string{"t"}}, {ID: "b", Topics: []string{"t"}}},
			Partitions: []wire.GroupPartition{{Topic: "t", Offset: 10, CommitTime: now, Pending: wire.NoProducer,
				PartitionLag: wire.PartitionLag{Stable: 20, End: 20, Lag: wire.Lag{Records: 10, Millis: now}}}},
			Rebalances: make([]wire.GroupRebalance, 10),
		}
		details := &manageapi.Details{Shares: []manageapi.SharePartition{{Topic: "t", Locked: 5, MostDeliveries: 1}}}
		change(g, &g.Partitions[0], details)
		d := diagnosis{GroupDescription: g, now: now}
		d.diagnoseShares(details, nil)
		var kinds []string
		for _, r := range d.reasons {
			kinds = append(kinds, r.Kind)
		}
		if got := strings.Join(kinds, " "); got != want {
			t.Errorf("got the reasons %q, want %q", d.reasons, want)
		}
	}
	type (
		group     = wire.GroupDescription
		partition = wire.GroupPartition
		details   = manageapi.Details
	)
	f("backlog", func(*group, *partition, *details) {}) // a partition needs no owner
	f("", func(_ *group, p *partition, _ *details) { p.Lag = wire.Lag{} })
	f("no_members", func(g *group, p *partition, _ *details) { g.Members, p.CommitTime = nil, 0 })
	f("silent_member", func(g *group, _ *partition, _ *details) { g.Members[0].Overdue = true })
	f("unassigned", func(g *group, _ *partition, _ *details) { g.Members[0].Topics, g.Members[1].Topics = nil, nil })
	f("backlog", func(_ *group, p *partition, _ *details) { p.Stable = 15 })
	f("transaction", func(_ *group, p *partition, d *details) { p.Stable, d.ReadCommitted = 15, true })
	f("out_of_range", func(_ *group, p *partition, _ *details) { p.Start = 15 })
	f("stalled", func(_ *group, p *partition, _ *details) { p.CommitTime = 0 })
	f("backoff", func(_ *group, p *partition, d *details) { p.CommitTime, d.Shares[0].BackingOff = 0, 1 })
	f("window_full redelivery", func(_ *group, _ *partition, d *details) { d.Shares[0].WindowFull, d.Shares[0].MostDeliveries = true, 2 })
	f("added_partitions", func(_ *group, p *partition, d *details) { p.CommitTime, d.Shares[0].AwaitsOlder = 0, true })
	f("waiting_keys waiting_key", func(_ *group, p *partition, d *details) {
		p.CommitTime, d.Shares[0].WaitingKeys, d.Shares[0].Waiting, d.Waiting = 0, 1, 10, make([]manageapi.WaitingKey, 1)
	})
	f("dead_letters", func(_ *group, p *partition, d *details) { p.Pending, d.Shares[0].DeadLettering = 7, 1 })
}
