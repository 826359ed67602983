package mirror

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestUnreachableSourceStallsOnlyARunningMirror(t *testing.T) {
	h, dials := nodetest.New(t), 0
	s := New(host.Config{
		Node: h.Node.ID(), Work: h.Work, Now: h.Now, Image: h.Node.Image, Barrier: h.Node.Barrier, Controller: h.Node.ID, Net: h.Node.Net(),
		Submit: func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeBusy) }, Store: shardtest.New(0).Config(),
		Dial: func(_ string, _ rpc.DialOptions, done func(peernet.Conn, error)) {
			dials++
			done(nil, errors.New("no route"))
		},
	})
	h.Attach(func(*coord.Image) { s.Refresh() }, nil)
	enter := func(state wire.MirrorState) *mirror {
		rec := meta.Record{MirrorSpec: wire.MirrorSpec{Name: "dr", Source: []string{"source:1"}}, State: state}
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{rec.Op()}}))
		h.Advance(time.Second)
		dials = 0
		h.Advance(10 * time.Second)
		return s.mirrors["dr"]
	}
	running := enter(wire.MirrorRunning)
	if !running.hasTrouble() || !strings.Contains(running.trouble.cause, "no route") || dials == 0 {
		t.Fatalf("after %d attempts, the trouble is %+v", dials, running.trouble)
	}
	if paused := enter(wire.MirrorPaused); !running.Stopped || paused.hasTrouble() || dials > 0 {
		t.Fatalf("the work of the earlier version goes on: %d attempts, %+v", dials, paused.trouble)
	}
}
