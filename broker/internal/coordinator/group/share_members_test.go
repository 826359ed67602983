package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// A sharer is a member of a share group.
type sharer struct {
	kafkagroup.ShareHeartbeat
	r *rig
}

func (r *rig) newSharer(id string) *sharer {
	return &sharer{kafkagroup.ShareHeartbeat{Group: "g", Member: id, SessionTimeout: testSession, Rack: "east", Topics: []string{"orders"}}, r}
}

func (s *sharer) send() *reply[kafkagroup.HeartbeatResult] {
	return call(s.r, func(done func(kafkagroup.HeartbeatResult, error)) { s.r.c.HeartbeatShare(s.ShareHeartbeat, done) })
}

// gets sends a heartbeat that must bring an assignment. Later ones declare nothing.
func (s *sharer) gets(partitions ...int32) {
	s.r.t.Helper()
	got := s.send().ok()
	equal(s.r.t, "the assignment", fmt.Sprint(got.HasAssignment, numbers(got.Assignment)), fmt.Sprint(true, partitions))
	s.Epoch, s.Rack, s.Topics = got.Epoch, "", nil
}

func (s *sharer) leave() {
	s.r.t.Helper()
	s.Epoch = kafkagroup.LeaveEpoch
	s.send().ok()
}

func (r *rig) describeShares() *reply[*kafkagroup.Description] {
	return call(r, func(done func(*kafkagroup.Description, error)) { r.c.DescribeShares("g", done) })
}

func (r *rig) seekShares(offsets []wire.GroupOffset) *reply[struct{}] {
	return r.do(func(done func(error)) { r.c.SeekShares("g", offsets, done) })
}

func TestShareMembersFollowTheirTopics(t *testing.T) {
	r := newRig(t, 2)
	orders := r.orders
	r.orders = Topic{}
	a, b := r.newSharer("a"), r.newSharer("b")
	a.gets()
	r.orders = orders
	r.Advance(topicCheckInterval)
	a.gets(0, 1)
	b.gets(0, 1)
	a.gets(0, 1)
	equal(t, "an assignment without a change", a.send().ok().HasAssignment, false)

	r.orders.Partitions++
	r.Advance(topicCheckInterval)
	a.send().ok() // the response is lost
	a.gets(0, 1, 2)
	d := r.describe().ok()
	equal(t, "the description", fmt.Sprint(d.State, d.Members[1].Topics, len(d.Partitions)), "Stable [orders] 3")

	b.Topics = []string{}
	b.gets()
	r.orders = Topic{}
	r.Advance(topicCheckInterval)
	a.gets()
	a.Epoch++
	a.send().want(wire.CodeIllegalGeneration)
}

func TestShareMembersSurviveFailover(t *testing.T) {
	r := newRig(t, 1)
	a, b := r.newSharer("a"), r.newSharer("b")
	a.gets(0)
	b.gets(0)
	r.Compact()
	r.orders.Partitions++ // neither coordinator sees the change
	r.Elect()
	r.Advance(testSession / 2)
	a.gets(0, 1)
	equal(t, "the rack", r.describeShares().ok().Members[1].Rack, "east")

	r.Advance(testSession/2 + time.Second)
	b.send().want(wire.CodeUnknownMember)
	a.gets(0, 1)
	r.newSharer("b").gets(0, 1)
	r.Advance(testSession + time.Second)
	equal(t, "the state", r.describeShares().ok().State, wire.GroupEmpty)
}

func TestShareEpochsWaitForTheLog(t *testing.T) {
	r := newRig(t, 1)
	r.newSharer("a").gets(0)
	r.Hold()
	joined := r.newSharer("b").send()
	equal(t, "a response before the commit", joined.arrived, false)
	r.Release()
	joined.ok()
}

func TestShareGroupsKeepTheirKind(t *testing.T) {
	r := newRig(t, 1)
	r.commit(nobody, at(0, 5)).ok()
	r.describeShares().want(wire.CodeUnknownGroup)
	r.newSharer("a").send().want(wire.CodeUnknownGroup) // the offset may be a consumer's
	r.do(func(done func(error)) { r.c.Delete("g", done) }).ok()
	r.seekShares(at(0, 5)).ok()
	a := r.newSharer("a")
	a.gets(0)
	equal(t, "the offset from before the first member", r.fetch(0).Offset, 5)
	r.heartbeat(wire.GroupMember{Group: "g", Member: "a", Generation: a.Epoch}).want(wire.CodeUnknownMember)
	r.seekShares(at(0, 6)).want(wire.CodeGroupNotEmpty)
	a.leave()

	r.Elect()
	r.joinClassic("", "", "range").want(wire.CodeInconsistentProtocol)
	r.newHeartbeater("b", "").send().want(wire.CodeInconsistentProtocol)
	equal(t, "a native join", wire.CodeOf(r.join("b").err), wire.CodeInconsistentProtocol)
	r.seekShares(at(0, 6)).ok()

	r.do(func(done func(error)) { r.c.Delete("g", done) }).ok()
	claim := kafkagroup.ClassicJoin{Group: "g", ProtocolType: kafkagroup.ShareType, SessionTimeout: testSession, Protocols: []kafkagroup.Protocol{{Name: "p"}}}
	call(r, func(done func(kafkagroup.ClassicJoined, error)) { r.c.JoinClassic(claim, done) }).want(wire.CodeInconsistentProtocol)
	r.joinHeartbeater("b", "").leave(kafkagroup.LeaveEpoch)
	r.newSharer("a").send().want(wire.CodeUnknownGroup)
	r.seekShares(at(0, 7)).want(wire.CodeUnknownGroup)
}

func TestShareGroupUnderInjectedFaults(t *testing.T) {
	r := newRig(t, 1)
	a := r.newSharer("a")
	a.gets(0)
	disrupt := func(expire bool) *reply[int32] {
		return call(r, func(done func(int32, error)) { r.c.Disrupt("g", expire, done) })
	}
	disrupt(false).want(wire.CodeInvalidRequest)
	generation := disrupt(true).ok()
	a.send().want(wire.CodeUnknownMember)
	r.newSharer("a").gets(0)
	equal(t, "a later generation", r.describe().ok().Generation > generation, true)
}

func TestRestoredShareGroupLosesItsMembers(t *testing.T) {
	r := newRig(t, 1)
	a := r.newSharer("a")
	a.gets(0)
	r.Advance(time.Second)
	restoredAt := r.Now().Wall
	r.c.config.RestoredAt = func() int64 { return restoredAt }
	r.Elect()
	a.send().want(wire.CodeUnknownMember)
	equal(t, "the state", r.describeShares().ok().State, wire.GroupEmpty)
}
