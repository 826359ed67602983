package compactor

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// start returns a compactor and a partition with one superseded record.
func start(t *testing.T, settings ...string) (*nodetest.Host, *Compactor, *repl.Partition) {
	h := nodetest.New(t)
	p := h.Create("t", settings...)
	h.Append(p, "k=old", "k=new")
	c := New(Config{Set: h.Set, Dirs: h.Dirs, Image: h.Coord.Image, Work: h.Work, Now: h.Now, MapBytes: 1 << 16, Failed: func(*repl.Partition, error) {}})
	return h, c, p
}

// compact polls a request until it ends, as a client does.
func compact(h *nodetest.Host, c *Compactor, p *repl.Partition) (err error) {
	resp := &wire.CompactResponse{Target: -1}
	for range 120 {
		c.Request(p, resp.Target, func(r *wire.CompactResponse, failed error) { resp, err = r, failed })
		if h.Advance(time.Second); err != nil || resp.Done {
			return err
		}
	}
	return wire.CodeTimeout
}

func wantRemoved(t *testing.T, c *Compactor, want int64) {
	t.Helper()
	if got := c.removed.Load(); got != want {
		t.Fatalf("%d records removed, want %d", got, want)
	}
}

func TestRequest(t *testing.T) {
	f := func(want wire.Code, removed int64, settings ...string) {
		t.Helper()
		h, c, p := start(t, settings...)
		h.Want(want, compact(h, c, p))
		wantRemoved(t, c, removed)
	}

	f(wire.CodeOK, 1, "cleanup.policy=compact") // includes the active segment
	f(wire.CodeOK, 0, "cleanup.policy=compact", "compaction.lag=1h")
	f(wire.CodeInvalidRequest, 0)
}

func TestMaxLagCompactsAnIdleLog(t *testing.T) {
	h, c, _ := start(t, "cleanup.policy=compact", "compaction.max.lag=1m")
	h.Advance(20 * time.Second)
	wantRemoved(t, c, 0)
	h.Advance(2 * time.Minute)
	wantRemoved(t, c, 1)
}

func TestFollowCompactsUpToTheTarget(t *testing.T) {
	h, c, p := start(t, "cleanup.policy=compact", "compaction.lag=1h") // the leader has applied the lag
	c.Follow(p, 2)
	h.Advance(time.Minute)
	wantRemoved(t, c, 1)
}

func TestHoldKeepsTombstones(t *testing.T) {
	h, c, p := start(t, "cleanup.policy=compact", "tombstone.retention=1s")
	h.Append(p, "k", "other=v")
	c.Hold = func(wire.PartitionID) wire.Offset { return 2 }
	h.Must(compact(h, c, p))
	h.Advance(time.Minute)
	wantRemoved(t, c, 2)
	c.Hold = nil
	h.Advance(time.Minute)
	wantRemoved(t, c, 3)
}

func TestRequestReportsItsFailureOnceAndExpires(t *testing.T) {
	rs, p := requests{byPartition: map[*repl.Partition]*request{}}, new(repl.Partition)
	rs.poll(p, 9, true, mem.Now{})
	rs.settle(p, 0, wire.CodeDiskFull)
	for _, want := range []error{wire.CodeDiskFull, nil} {
		if _, err := rs.poll(p, 9, false, mem.Now{}); err != want {
			t.Fatalf("error %v, want %v", err, want)
		}
	}
	if rs.settle(p, 8, nil); rs.target(p) != 9 {
		t.Fatal("the request ended short of its target")
	}
	if rs.expire(mem.Now{Mono: requestLifetime + 1}); rs.target(p) != -1 {
		t.Fatal("an abandoned request stays")
	}
}

func TestRepairUnderAHoldKeepsTombstones(t *testing.T) {
	h, c, p := start(t, "cleanup.policy=compact", "tombstone.retention=1m")
	h.Append(p, "k", "other=old")
	h.Must(compact(h, c, p))
	h.Append(p, "other=new", "other=held")
	hold := func(value string) {
		h.Must(h.Submit(coord.AlterTopic{ID: p.ID().Topic, Set: nodetest.Settings("hold=" + value)}))
		h.Advance(2 * time.Minute)
	}
	hold("on")
	wantRemoved(t, c, 2)

	// The damaged replica had compacted one record further.
	read := &peer.ReplicaReadRequest{ID: p.ID(), To: 5, Cleaned: 5}
	h.Want(wire.CodeBusy, h.Call(h.Set.ServePeer, read, new(peer.ReplicaReadResponse)))
	h.Advance(time.Minute)
	h.Must(h.Call(h.Set.ServePeer, read, new(peer.ReplicaReadResponse)))
	wantRemoved(t, c, 3) // neither the tombstone nor other=new

	hold("off")
	h.Must(compact(h, c, p))
	wantRemoved(t, c, 5)
}

func TestRepairInTheTrashGetsItsCompaction(t *testing.T) {
	h, c, p := start(t, "cleanup.policy=compact", "trash.period=3d")
	h.Append(p, "k=newer")
	h.Must(h.Submit(coord.DeleteTopic{ID: p.ID().Topic}))
	h.Advance(2 * time.Minute)
	wantRemoved(t, c, 0)

	read := &peer.ReplicaReadRequest{ID: p.ID(), To: 2, Cleaned: 2} // the damaged replica had compacted that far
	h.Want(wire.CodeBusy, h.Call(h.Set.ServePeer, read, new(peer.ReplicaReadResponse)))
	h.Advance(time.Minute)
	h.Must(h.Call(h.Set.ServePeer, read, new(peer.ReplicaReadResponse)))
	wantRemoved(t, c, 1)
}
