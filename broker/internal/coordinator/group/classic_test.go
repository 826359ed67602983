package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

const (
	ordersSubscription = "\x00\x01\x00\x00\x00\x01\x00\x06orders"
	ordersAssignment   = ordersSubscription + "\x00\x00\x00\x01\x00\x00\x00\x01"
)

func (r *rig) joinClassic(member, instance string, protocols ...string) *reply[kafkagroup.ClassicJoined] {
	req := kafkagroup.ClassicJoin{Group: "g", Member: member, Instance: instance, ProtocolType: consumerProtocol,
		SessionTimeout: testSession, RebalanceTimeout: 5 * time.Second, RequireMemberID: true}
	for _, name := range protocols {
		req.Protocols = append(req.Protocols, kafkagroup.Protocol{Name: name, Metadata: []byte(ordersSubscription)})
	}
	return call(r, func(done func(kafkagroup.ClassicJoined, error)) { r.c.JoinClassic(req, done) })
}

func (r *rig) newClassic(protocols ...string) *reply[kafkagroup.ClassicJoined] {
	return r.joinClassic(r.joinClassic("", "", protocols...).want(wire.CodeMemberIDRequired).Member, "", protocols...)
}

func sender(j kafkagroup.ClassicJoined) wire.GroupMember {
	return wire.GroupMember{Group: "g", Member: j.Member, Generation: j.Generation}
}

func (r *rig) syncClassic(j kafkagroup.ClassicJoined) *reply[kafkagroup.ClassicSynced] {
	req := kafkagroup.ClassicSync{GroupMember: sender(j), Assignments: map[string][]byte{}}
	for _, m := range j.Members {
		req.Assignments[m.ID] = []byte(ordersAssignment + m.ID)
	}
	return call(r, func(done func(kafkagroup.ClassicSynced, error)) { r.c.SyncClassic(req, done) })
}

func (r *rig) heartbeat(who wire.GroupMember) *reply[struct{}] {
	return r.do(func(done func(error)) { r.c.HeartbeatClassic(who, done) })
}

func TestClassicGenerations(t *testing.T) {
	r := newRig(t, 2)
	first, second := r.newClassic("sticky", "range"), r.newClassic("range")
	r.Advance(time.Second)
	a, b := first.ok(), second.ok()
	equal(t, "outcome", fmt.Sprintln(a.Protocol, len(a.Members), len(b.Members)), "range 2 0\n")
	r.joinClassic("", "", "sticky").want(wire.CodeInconsistentProtocol)
	equal(t, "a native join", wire.CodeOf(r.join("n").err), wire.CodeInconsistentProtocol)
	r.commit(sender(b), at(0, 1)).want(wire.CodeRebalanceInProgress)
	waiting := r.syncClassic(b)
	r.syncClassic(a).ok()
	equal(t, "assignment", string(waiting.ok().Assignment), ordersAssignment+b.Member)

	r.Compact()
	r.Elect()
	r.heartbeat(sender(b)).ok()
	equal(t, "assignment after a failover", string(r.syncClassic(b).ok().Assignment), ordersAssignment+b.Member)
	equal(t, "described partitions", fmt.Sprint(r.describe().ok().Members[0].Partitions), "[{orders 2000 [1]}]")
	codes := call(r, func(done func([]wire.Code, error)) {
		r.c.DeleteOffsets("g", []wire.PartitionID{{Topic: ordersID}}, done)
	})
	equal(t, "deleting a subscribed offset", codes.ok()[0], wire.CodeGroupSubscribed)

	r.leave(sender(a)).ok()
	r.Elect()
	r.heartbeat(sender(b)).want(wire.CodeRebalanceInProgress)
	r.commit(sender(b), at(0, 2)).ok()
	r.syncClassic(r.joinClassic(b.Member, "", "range").ok()).ok()
	r.commit(sender(b), at(0, 3)).want(wire.CodeIllegalGeneration)

	r.Advance(2 * testSession)
	equal(t, "a native join once empty", r.join("n").err, nil)
	r.wantOffset(2, wire.CodeOK)
}

func TestClassicRebalanceEndsWithoutLateMembers(t *testing.T) {
	r := newRig(t, 2)
	_, second, third := r.newClassic("range"), r.newClassic("range"), r.newClassic("range")
	r.Advance(time.Second)
	waiting := r.syncClassic(second.ok())
	r.Advance(5 * time.Second) // the leader sends no assignments
	waiting.want(wire.CodeRebalanceInProgress)
	again := r.joinClassic(second.ok().Member, "", "range")
	r.heartbeat(sender(third.ok())).want(wire.CodeRebalanceInProgress)
	r.Advance(5 * time.Second) // the third does not rejoin
	equal(t, "members", len(again.ok().Members), 1)
}

func TestClassicStaticLeaderRestarts(t *testing.T) {
	r := newRig(t, 2)
	first := r.joinClassic("", "pod", "range")
	r.Advance(time.Second)
	older := first.ok()
	r.syncClassic(older).ok()
	newer := r.joinClassic("", "pod", "range").ok()
	equal(t, "generation", newer.Generation, older.Generation)
	equal(t, "leader", newer.Leader, older.Member)
	r.Elect()
	equal(t, "assignment", string(r.syncClassic(newer).ok().Assignment), ordersAssignment+older.Member)
	r.joinClassic(older.Member, "pod", "range").want(wire.CodeFencedInstance)
	r.leave(wire.GroupMember{Group: "g", Instance: "pod"}).ok()
	equal(t, "state", r.describe().ok().State, wire.GroupEmpty)
}

func TestIsolatedCoordinatorSendsClassicMembersAway(t *testing.T) {
	r := newRig(t, 2)
	joined := r.newClassic("range")
	r.Advance(time.Second)
	r.syncClassic(joined.ok()).ok()
	heartbeats := func(codes ...wire.Code) {
		t.Helper()
		for _, code := range codes {
			r.Advance(3 * time.Second)
			r.heartbeat(sender(joined.ok())).want(code)
		}
	}
	const ok, away = wire.CodeOK, wire.CodeCoordinatorUnavailable
	r.Hold()
	heartbeats(ok, away, away, away, away)
	r.Release() // it was only slow, and has kept the session
	heartbeats(ok, ok)
	r.Uncommitted = true // as after an append that timed out
	r.Elect()
	heartbeats(away)
}
