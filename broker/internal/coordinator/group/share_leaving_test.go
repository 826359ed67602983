package group

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A leavingRig plays the leader of partition 0, and has three settled members.
type leavingRig struct {
	*poolRig
	sequence uint64
}

func newLeavingRig(t *testing.T) *leavingRig {
	r := &leavingRig{poolRig: newPoolRig(t, 3)}
	r.do(func(done func(error)) {
		r.c.inGroup("g", done, func(g *group) error {
			o := at(0, 0)[0]
			g.shard.Append(g.commit(o.ID, g.shard.newOffset(o, wire.CommitOrder{Sender: 7}))...)
			g.shard.Commit(done)
			return nil
		})
	}).ok()
	r.after(30, "[0] [1] [2]", 1)
	return r
}

// save stores a state in which some members hold a lock each, and checks which of them the response names as leaving.
func (r *leavingRig) save(wantLeaving string, members ...int) {
	r.t.Helper()
	st, index := state.State{Next: 9, OrderedFrom: -1, SavedAt: r.Now().Wall, LockMillis: 3_600_000}, map[uint64]int{}
	for i, m := range members {
		holder := state.Holder{Member: queue.Hash([]byte(r.members[m].Member)), Session: 1}
		st.Runs = append(st.Runs, state.Run{First: wire.Offset(i), Length: 1, Deliveries: 1, Kind: state.Locked, Holder: holder})
		index[holder.Member] = m
	}
	r.sequence++
	saved := peer.ShareState{ID: at(0, 0)[0].ID, Token: 7, Sequence: r.sequence}
	saved.Offset, saved.Metadata = st.Encode()
	req := &peer.SaveSharesRequest{Group: "g", States: []peer.ShareState{saved}}
	result := call(r.rig, func(done func(*peer.SaveSharesResponse, error)) { r.c.SaveShares(req, done) }).ok().Results[0]
	equal(r.t, "the result", result.Code, wire.CodeOK)
	var leaving []int
	for _, member := range result.Leaving {
		leaving = append(leaving, index[member])
	}
	equal(r.t, "the leaving members", fmt.Sprint(leaving), "["+wantLeaving+"]")
}

func (r *leavingRig) swapLeaders() { r.leaders, r.moved = []wire.NodeID{3, 2, 1}, true }

func TestMemberLeavesAPartitionAfterItsLastLock(t *testing.T) {
	r := newLeavingRig(t)
	r.save("", 0)
	r.swapLeaders()
	r.after(20, "[0 2] [1] [0]", 2)
	r.save("0", 0, 2)
	r.save("", 2)
	r.after(2, "[2] [1] [0]", 1)
}

func TestLeavingSurvivesTheCoordinator(t *testing.T) {
	r := newLeavingRig(t)
	r.save("", 0)
	r.swapLeaders()
	r.after(5, "[0 2] [1] [0]", 2)
	r.Elect()
	r.save("", 0) // before its heartbeat, the member's assignment is not known
	r.after(5, "[0 2] [1] [0]", 2)
	r.save("0", 0)
}

func TestWaitingFetchGetsNoRecordsOfALostPartition(t *testing.T) {
	r := newLeavingRig(t)
	r.swapLeaders()
	r.after(5, "[2] [1] [0]", 1)
	r.save("0", 0)
	r.after(1, "[0 2] [1] [0]", 2) // the leader may have failed before it took the record back
	r.save("")
	r.after(2, "[2] [1] [0]", 1)
}

func TestRejoinedMemberIsSentToItsLocks(t *testing.T) {
	r := newLeavingRig(t)
	gone := r.members[1]
	gone.Epoch = -1
	gone.send().ok()
	r.save("", 1)
	gone.Epoch, gone.Topics = 0, []string{"orders"}
	r.after(20, "[0] [0 1] [2]", 2)
	r.save("1", 1)
}

func TestLockBeyondTheKnownPartitionsIsIgnored(t *testing.T) {
	r := newLeavingRig(t)
	r.do(func(done func(error)) {
		r.c.inGroup("g", done, func(g *group) error {
			holder := state.Holder{Member: queue.Hash([]byte(r.members[0].Member)), Session: 1}
			st, o := state.State{Next: 1, Runs: []state.Run{{Length: 1, Kind: state.Locked, Holder: holder}}}, at(3, 0)[0]
			o.Offset, o.Metadata = st.Encode()
			g.shard.Append(g.commit(o.ID, g.shard.newOffset(o, wire.CommitOrder{}))...)
			equal(t, "the leaving members", len(g.kind.(*shareGroup).noteState(o.ID)), 0)
			g.shard.Commit(done)
			return nil
		})
	}).ok()
	r.beat(r.members[0])
	equal(t, "the assignment", fmt.Sprint(r.has[r.members[0]]), "[0]")
}

func TestLockIndexKeepsOnlyCurrentHolders(t *testing.T) {
	r := newLeavingRig(t)
	r.save("1", 0, 1)
	r.save("")
	r.do(func(done func(error)) {
		r.c.inGroup("g", done, func(g *group) error {
			locks := g.kind.(*shareGroup).locks
			equal(t, "the entries", len(locks.holders)+len(locks.partitions), 0)
			g.shard.Commit(done)
			return nil
		})
	}).ok()
}
