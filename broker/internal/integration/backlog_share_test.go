package integration

import (
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// saveShare stores a state of "payments" in partition 0, as that partition's leader would.
func (r *backlogRig) saveShare(st state.State) {
	r.Helper()
	coordinator := must(r.c.DescribeGroup(r.ctx, "payments")).Coordinator
	conn := must(rpc.Dial(r.ctx, r.Net, testcluster.PeerAddr(int(coordinator)), rpc.DialOptions{Software: build.Software()}))
	defer conn.Close()
	t := r.Broker(1).Image().Topic("hot")
	saved := peer.ShareState{ID: wire.PartitionID{Topic: t.ID}, Token: 1, Sequence: 1}
	saved.Offset, saved.Metadata = st.Encode()
	led := []peer.ShareOfLeader{{ID: saved.ID, Epoch: t.States[0].LeaderEpoch}}
	load, save := new(peer.LoadSharesResponse), new(peer.SaveSharesResponse)
	r.ok(conn.Do(r.ctx, &peer.LoadSharesRequest{Group: "payments", Token: saved.Token, Partitions: led}, load))
	r.ok(conn.Do(r.ctx, &peer.SaveSharesRequest{Group: "payments", States: []peer.ShareState{saved}}, save))
	if load.Results[0].Code != wire.CodeOK || save.Results[0].Code != wire.CodeOK {
		r.Fatalf("got %+v and %+v, want OK", load, save)
	}
}

func TestShareGroupKeepsItsFirstUnfinishedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 3)
		r.create(1, "retention.age=1s backlog.bytes=256KiB")
		first := client.GroupOffset{Topic: "hot"}
		first.Offset, first.Metadata = new(state.At(0)).Encode()
		r.ok(r.c.SetGroupOffsets(r.ctx, "payments", first))
		end := wire.Offset(r.fill(1))

		r.saveShare(state.State{Next: end, Parked: []state.ParkedKey{{Records: int64(end)}}})
		r.wantStart("with all records unfinished", 0, 0)
		r.wantFinding(`backlog_full: group "payments"`)

		r.saveShare(state.State{Next: end, Runs: []state.Run{{First: 0, Length: 1, Deliveries: 2, Kind: state.BackingOff}}})
		r.wantStart("with one stuck record", 0, 0)
		r.wantFinding(`backlog_retained: hot keeps`)
		if lag, _ := must(r.c.DescribeGroup(r.ctx, "payments")).Lag(); lag.Records != 1 {
			t.Fatalf("got a lag of %d records, want 1", lag.Records)
		}
		r.write(0, 50) // finished records hold up no producer

		r.saveShare(state.State{Next: end, Runs: []state.Run{{First: 40, Length: 1, Deliveries: 1, Kind: state.Locked}}})
		r.wantStart("with a locked record", 0, 40)

		r.saveShare(state.State{Next: end, Parked: []state.ParkedKey{{From: 200, Records: 3}}})
		r.wantStart("with a parked key", 0, 200)
		r.write(0, 50)
	})
}
