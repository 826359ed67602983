package group

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A poolRig has three partitions on three leaders, and members that send a heartbeat every second.
type poolRig struct {
	*rig
	leaders  []wire.NodeID
	moved    bool
	backlogs [3]int64
	resumed  int // partitions
	members  []*sharer
	has      map[*sharer][]int32
	hurried  bool // by the last response
}

func newPoolRig(t *testing.T, members int) *poolRig {
	r := &poolRig{rig: newRig(t, 3), leaders: []wire.NodeID{1, 2, 3}, has: map[*sharer][]int32{}}
	r.c.config.Cluster = r
	for range members {
		r.add("orders")
	}
	return r
}

func (r *poolRig) Leader(id wire.PartitionID) wire.NodeID { return r.leaders[id.Partition] }

func (r *poolRig) ChangedTopics(_, _ *coord.Image) (names []string) {
	if r.moved {
		names, r.moved = []string{"orders"}, false
	}
	return names
}

func (r *poolRig) Call(_ wire.NodeID, req, resp wire.Message, done func(error)) {
	switch req := req.(type) {
	case *peer.ResumeSharesRequest:
		r.resumed += len(req.Partitions)
	case *peer.PartitionLagRequest:
		r.lagQueries++
		lags := &resp.(*peer.PartitionLagResponse).Partitions
		for _, o := range req.Offsets {
			n := r.backlogs[o.ID.Partition]
			*lags = append(*lags, wire.PartitionLag{End: wire.Offset(n), Lag: wire.Lag{Records: n}})
		}
	}
	done(nil)
}

func (r *poolRig) add(topics ...string) {
	s := r.newSharer(fmt.Sprint(9999 - len(r.members))) // a load sorts them the other way
	s.Topics, s.SessionTimeout = topics, 45*time.Second
	r.members = append(r.members, s)
	r.beat(s)
}

func (r *poolRig) beat(s *sharer) {
	got := s.send().ok()
	s.Epoch, s.Rack, s.Topics, r.hurried = got.Epoch, "", nil, got.Waiting
	if got.HasAssignment {
		r.has[s] = numbers(got.Assignment)
	}
}

// after checks the assignments after some seconds, and the figure that the leaders get.
func (r *poolRig) after(seconds int, want string, leaders int32) {
	r.t.Helper()
	for range seconds {
		r.Advance(time.Second)
		for _, s := range r.members {
			r.beat(s)
		}
	}
	var all [][]int32
	for _, s := range r.members {
		all = append(all, r.has[s])
	}
	equal(r.t, "the assignment", fmt.Sprint(all), "["+want+"]")
	saved := call(r.rig, func(done func(*peer.SaveSharesResponse, error)) {
		r.c.SaveShares(&peer.SaveSharesRequest{Group: "g"}, done)
	})
	equal(r.t, "the most leaders", saved.ok().Leaders, leaders)
}

func TestShareMembersGather(t *testing.T) {
	r := newPoolRig(t, 1)
	r.after(2, "[0]", 1)
	equal(t, "the partitions whose start is fixed", r.resumed, 3)
	equal(t, "a short interval", r.hurried, true)
	r.Advance(time.Second)
	r.members[0].send().ok() // the response is lost
	r.after(1, "[0 1 2]", 3)
	r.add("orders")
	r.add("orders")
	r.after(1, "[0] [2] [1]", 3)
	r.after(1, "[0] [2] [1]", 1)
	r.add("orders", "other")
	r.after(30, "[0] [2] [1] [0 1 2]", 3)
	equal(t, "a short interval", r.hurried, false)
}

func TestShareMembersFollowLeaders(t *testing.T) {
	r := newPoolRig(t, 3)
	r.after(30, "[0] [1] [2]", 1)
	r.leaders[0], r.moved = wire.NoNode, true
	r.after(30, "[0] [1] [2]", 1)
	r.leaders, r.moved = []wire.NodeID{3, 2, 1}, true
	r.after(1, "[0 2] [1] [0]", 3) // the first keeps a partition until the last has it
	r.after(2, "[2] [1] [0]", 1)
	r.leaders, r.moved = []wire.NodeID{1, 2, 3}, true
	r.after(3, "[0] [1] [2]", 1)

	r.Elect()
	r.after(1, "[0] [1] [2]", 3)
	r.after(1, "[0] [1] [2]", 1)
}

func TestShareMembersHelp(t *testing.T) {
	r := newPoolRig(t, 3)
	r.backlogs[0] = 50
	r.after(2, "[0] [1] [2]", 1)
	r.after(3, "[0] [0 1] [0 2]", 2)
	r.backlogs[1] = 1
	r.after(1, "[0] [1] [0 2]", 2)
	clear(r.backlogs[:])
	r.after(30, "[0] [1] [2]", 1)
	r.lagQueries = 0
	r.after(30, "[0] [1] [2]", 1)
	equal(t, "the queries of an idle group", r.lagQueries, 0)
}

func TestSilentShareMemberIsReplaced(t *testing.T) {
	r := newPoolRig(t, 3)
	silent := pop(&r.members)
	r.after(9, "[0 2] [1]", 2)
	r.members = append(r.members, silent)
	r.after(3, "[0] [1] [2]", 1)
}

func TestStalledShareMemberIsReplaced(t *testing.T) {
	p := &pool{topics: []string{"t"}}
	p.setLeaders([]wire.NodeID{1, 2})
	for i, at := range parsePlacements("1 2") {
		p.seats = append(p.seats, &seat{placement: *at, pool: p, holder: uint64(i), sentLeaders: at.all()})
	}
	work := map[topicAtLeader]shareWork{{"t", 1}: {ready: 9}, {"t", 2}: {ready: 9, locked: 1}}
	f := func(now time.Duration, firstHolds bool, want string) {
		t.Helper()
		p.note(work, map[uint64]bool{0: firstHolds, 1: true}, now)
		p.plan(now)
		equal(t, "the leaders of the second member", fmt.Sprint(p.seats[1].all()), want)
	}

	f(0, false, "[2]")
	f(stalledAfter, false, "[1 2]")
	equal(t, "the leaders of the stalled member", fmt.Sprint(p.seats[0].all()), "[1 2]")
	f(stalledAfter+time.Second, true, "[2]")
}

func TestShareJoinsMoveNoMember(t *testing.T) {
	r := newPoolRig(t, 1500)
	var sizes [3]int
	for _, s := range r.members {
		first := r.has[s]
		r.beat(s)
		equal(t, "an unchanged assignment", slices.Equal(first, r.has[s]), true)
		sizes[first[0]]++
	}
	equal(t, "the members of each leader", sizes, [3]int{500, 500, 500})
}

func TestShareWork(t *testing.T) {
	f := func(byKey bool, want shareWork, runs ...state.Run) {
		t.Helper()
		st := state.State{Next: 1000, Runs: runs, Parked: []state.ParkedKey{{Records: 500}}}
		settings := ShareSettings{ByKey: byKey, Lock: time.Minute, MaxRecords: 100, ReadCommitted: true}
		lag := wire.PartitionLag{Stable: 1007, End: 1100, Lag: wire.Lag{Records: 700}}
		equal(t, "the work", workIn(&st, lag, &settings, 1000, map[uint64]bool{}), want)
	}

	f(false, shareWork{ready: 7, ordered: 1, later: 5}, state.Run{Length: 5, Kind: state.BackingOff, WaitMillis: 2000}, state.Run{Length: 1, Kind: state.Rejected})
	f(true, shareWork{ready: 12, ordered: 1}, state.Run{Length: 5, Kind: state.BackingOff, Deliveries: 1, WaitMillis: 500})
	f(false, shareWork{locked: 100, ordered: 1}, state.Run{Length: 100, Kind: state.Locked}) // the window is full
	f(true, shareWork{ready: 8})                                                             // nothing precedes the parked key
	f(true, shareWork{ready: 7, ordered: 6, locked: 1}, state.Run{Length: 1, Kind: state.Locked}, state.Run{Length: 5})
}

func TestMembersAtAFenceHelpWithTheOlderRecords(t *testing.T) {
	r := newPoolRig(t, 3)
	r.backlogs = [3]int64{50, 50, 50}
	r.do(func(done func(error)) {
		r.c.inGroup("g", done, func(g *group) error {
			for _, o := range append(at(1, 0), at(2, 0)...) {
				st := state.State{Fences: []state.Fence{{Era: 1}}}
				o.Offset, o.Metadata = st.Encode()
				g.shard.Append(g.commit(o.ID, g.shard.newOffset(o, wire.CommitOrder{}))...)
			}
			g.shard.Commit(done)
			return nil
		})
	}).ok()
	r.after(5, "[0] [0 1] [0 2]", 2)
}
