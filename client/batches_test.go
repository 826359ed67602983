package client

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A batchLeader leads one of a fake's two partitions. It has one batch, of 10 × id records.
type batchLeader struct {
	*fake
	id    wire.NodeID
	state string // "current", "older" or "silent"
}

func (l batchLeader) hello() wire.HelloResponse {
	hello := wire.HelloResponse{Node: l.id, Software: build.Software()}
	if l.state == "older" {
		hello.Software = "teralog 0.6.0"
	}
	return hello
}

func (l batchLeader) ServeCall(c *rpc.Call) {
	if c.API == wire.APIMetadata {
		meta := l.metadata(&wire.MetadataRequest{All: true})
		meta.Topics[0].Partitions[1].Leader = 2
		c.Reply(meta)
		return
	}
	if l.state == "silent" {
		time.AfterFunc(2*recentBatchesTimeout, func() { c.ReplyError(wire.CodeBusy) })
		return
	}
	c.Reply(&wire.RecentBatchesResponse{Batches: []wire.RecentBatch{{AppendTime: int64(l.id), Records: 10 * int32(l.id)}}})
}

func TestRecentBatchesLeavesOutLeaders(t *testing.T) {
	f := func(first, second string, want RecentBatches, wantErr bool) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, f *fake) {
			f.nodes = []wire.NodeAddr{{ID: 1, Addr: "one:1"}, {ID: 2, Addr: "two:1"}}
			for i, state := range []string{first, second} {
				leader := batchLeader{f, f.nodes[i].ID, state}
				server := &rpc.Server{Handler: leader, Hello: leader.hello}
				ln, err := f.net.Listen(f.nodes[i].Addr)
				noError(t, err)
				go server.Serve(ln)
				t.Cleanup(func() { server.Shutdown(context.Background()) })
			}
			c := f.client(t, func(o *Options) { *o = Options{Servers: []string{"one:1"}, Dialer: f.net} })
			if got, err := c.Operator().RecentBatches(t.Context(), "t"); got != want || (err != nil) != wantErr {
				t.Errorf("%s and %s: got %+v and %v, want %+v", first, second, got, err, want)
			}
			time.Sleep(2 * recentBatchesTimeout) // for the late response
		})
	}

	f("current", "current", RecentBatches{2, 30, time.UnixMilli(1)}, false)
	f("current", "older", RecentBatches{1, 10, time.UnixMilli(1)}, false)
	f("current", "silent", RecentBatches{1, 10, time.UnixMilli(1)}, false)
	f("older", "older", RecentBatches{}, true)
	f("silent", "silent", RecentBatches{}, true)
}
