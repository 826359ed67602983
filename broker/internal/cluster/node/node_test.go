package node_test

import (
	"cmp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

func TestOnlyCloseMakesTheNextStartClean(t *testing.T) {
	h := nodetest.New(t)
	h.Append(h.Create("t"), "k=v")
	if h.Restart(h.FS.Clone()); h.Node.Dirs().Clean() {
		t.Fatal("clean after a kill")
	}
	h.Must(h.Node.Close())
	if h.Restart(h.FS.Crash(vfs.CrashNone)); !h.Node.Dirs().Clean() {
		t.Fatal("not clean after Close")
	}
}

func TestOnlyTheMetadataDirectoryIsFatal(t *testing.T) {
	for dir, want := range []int{1, 0} {
		h := nodetest.New(t)
		h.Dirs[dir].Fail(syscall.EIO)
		if h.Advance(5 * time.Second); len(h.Node.Fatal()) != want || h.Events.Count(events.DirectoryOffline.Name) != 1 {
			t.Errorf("directory %d: %d fatal errors, %d events", dir, len(h.Node.Fatal()), h.Events.Last())
		}
	}
}

func TestPeersReachServicesAfterTheMetadata(t *testing.T) {
	h := nodetest.New(t)
	var got []wire.Code
	call := func(req wire.Message) {
		rpc.CallLocal(h.Node.ServePeer, req, peer.NewResponse(req.API()), func(_ *mem.Buf, err error) { got = append(got, wire.CodeOf(err)) })
	}
	h.Attach(func(*coord.Image) { call(&wire.HealthRequest{}) }, node.Handlers{wire.APIHealth: func(c *rpc.Call) { c.Reply(&wire.HealthResponse{}) }})
	h.Node.SetState(node.Serving)
	call(&wire.HealthRequest{})
	call(&wire.RecoveryRequest{})
	if !slices.Equal(got, []wire.Code{wire.CodeBusy, wire.CodeOK, wire.CodeUnsupported}) {
		t.Fatalf("outcomes %v", got)
	}
}

func TestBroadcastIgnoresALateResponse(t *testing.T) {
	h := nodetest.New(t)
	var held *rpc.Call
	h.Attach(func(*coord.Image) {}, node.Handlers{wire.APIHealth: func(c *rpc.Call) { held = c }})
	var got []error
	h.Must(h.Wait(func(done func(error)) {
		h.Node.Broadcast([]wire.NodeID{1}, &wire.HealthRequest{}, func(_ int, _ wire.Message, err error) { got = append(got, err) }, func() { done(nil) })
	}))
	if held.Reply(&wire.HealthResponse{}); len(got) != 1 || got[0] != wire.CodeTimeout {
		t.Fatalf("results %v", got)
	}
}

func TestSubmitWaitsForTheReplicas(t *testing.T) {
	h := nodetest.New(t)
	h.Must(h.Wait(func(done func(error)) {
		h.Node.Submit(coord.CreateTopic{Name: "t", Partitions: 1}, func(r coord.Result, err error) {
			_, notLeader := h.Node.Leader(wire.PartitionID{Topic: r.Topic})
			done(cmp.Or(err, notLeader))
		})
	}))
}
