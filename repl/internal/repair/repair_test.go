package repair

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var want = logtest.Want

// A replica is node 1 with three records. Node 2 is in sync, and is reachable if peer is set.
type replica struct {
	*logtest.Fixture
	t            *testing.T
	checkpointer *checkpoint.Checkpointer
	checkpoints  *checkpoint.Log
	editor       *Editor
	repairer     *Repairer
	donor        *Donor
	peer         *replica
	repaired     []wire.Offset // the bounds of the restored ranges
}

func newReplica(t *testing.T) *replica {
	r := &replica{Fixture: logtest.New(t), t: t}
	r.checkpointer = checkpoint.New(checkpoint.Config{
		Runtime: r.Runtime, Disk: r.Disk, PointEvery: time.Second, RetainEvery: time.Hour,
		Logs: func() []*checkpoint.Log { return []*checkpoint.Log{r.checkpoints} },
	})
	r.checkpoints = r.checkpointer.NewLog(logtest.Name, r.Log, r.Guard, r, r)
	r.checkpoints.MarkChanged()
	target := &Target{Name: logtest.Name, Log: r.Log, Disk: r.Disk, Checkpoints: r.checkpoints, Guard: r.Guard, Loop: r, Publisher: r}
	workers, nodes := sched.NewPool(r.Runtime), []wire.NodeID{1, 2}
	r.editor, r.donor = NewEditor(target, workers), NewDonor(target, workers)
	r.repairer = NewRepairer(r.editor, r, fetch.NewClient(r.Runtime, 1, r, nil), workers, r.Runtime.Log)
	r.repairer.Assign(Assignment{Self: 1, Leader: 2, Replicas: nodes, ISR: nodes})
	for range 3 {
		r.Append(0)
	}
	return r
}

func (r *replica) CaughtUp() bool { return true }

func (r *replica) FetchView() fetch.View {
	return fetch.View{Log: r.Log.View(), End: r.Log.View().End()}
}

func (r *replica) ReportRepaired(d storage.CorruptRange) {
	r.repaired = append(r.repaired, d.From, d.To)
}

func (r *replica) Send(m checkpoint.Message) bool {
	switch m.Kind {
	case checkpoint.Capture:
		r.checkpoints.Capture(r.Runtime.Now())
	case checkpoint.Saved:
		r.checkpoints.Saved(m)
	}
	return true
}

func (r *replica) Call(_ wire.NodeID, _ fetch.Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	var err error = wire.CodeTimeout
	if r.peer != nil {
		*resp.(*wire.ReplicaReadResponse), err = r.peer.donor.read(req.(*wire.ReplicaReadRequest))
	}
	done(nil, err)
}

// damaged returns a replica that has found its record at offset 1 damaged. The
// damaged range extends to the end of the log.
func damaged(t *testing.T) *replica {
	r := newReplica(t)
	found, err := r.Log.View().Find(1, 2, 1)
	want(t, "find", err, nil)
	defer found.Done()
	want(t, "flip", r.FS.FlipBit(found.R.(storage.File).Name(), found.Off+wire.HeaderSize+3, 1), nil)
	want(t, "check", wire.CodeOf(found.Check()), "CORRUPT")
	return r
}

func (r *replica) run(seconds int) {
	for range seconds {
		now := r.Pass(time.Second)
		r.checkpointer.Round(now)
		r.repairer.Plan(false, now)
	}
}

func (r *replica) wantState(pending, lost bool) {
	r.t.Helper()
	_, isLost := r.repairer.Lost(1)
	want(r.t, "pending", r.repairer.Pending(), pending)
	want(r.t, "lost", isLost, lost)
}

func TestDamageIsLostOnlyIfEveryDonorLacksIt(t *testing.T) {
	r := damaged(t)
	r.run(20)
	r.wantState(true, false)
	r.peer = damaged(t)
	r.run(20)
	r.wantState(false, true)
	r.peer = newReplica(t)
	r.run(60)
	r.wantState(false, false)
	want(t, "repaired", r.repaired, "[1 2]")
}

func TestStateIsIncompleteUntilRepaired(t *testing.T) {
	r := damaged(t)
	want(t, "incomplete though built before the damage", r.repairer.Incomplete(), false)
	r.repairer.Recovered()
	r.run(5)
	want(t, "incomplete", r.repairer.Incomplete(), true)
	want(t, "marked on disk", r.Log.ReplayDue(), true)
	r.peer = newReplica(t)
	r.run(20)
	want(t, "incomplete after the repair", r.repairer.Incomplete(), false)
}

func TestRepairOfAnEarlierGenerationIsDiscarded(t *testing.T) {
	r := damaged(t)
	r.peer = newReplica(t)
	r.run(2)
	want(t, "running", r.repairer.running, true)
	r.checkpoints.Invalidate()
	r.Pass(0)
	want(t, "repaired", r.repaired, "[]")
}

func TestDonorStopsAtItsOwnDamage(t *testing.T) {
	r := damaged(t)
	f := func(from wire.Offset, epoch wire.Epoch, hasData bool, next wire.Offset) {
		t.Helper()
		resp, err := r.donor.read(&wire.ReplicaReadRequest{From: from, To: 3, Epoch: epoch})
		want(t, "data, next, error", []any{len(resp.Data) > 0, resp.Next, err}, []any{hasData, next, nil})
	}

	f(0, 0, true, 1)
	f(1, 0, false, 2)
	f(2, 0, true, 3)
	f(0, 1, false, 3) // its records are of an older epoch
}

func TestWaitForSuccessorIsBounded(t *testing.T) {
	var r Repairer
	for i := range time.Duration(maxSuccessorRequests) {
		want(t, "wait, ask", fmt.Sprint(r.AwaitSuccessor(5, i*successorInterval)), "true true")
		want(t, "wait, ask", fmt.Sprint(r.AwaitSuccessor(5, i*successorInterval+1)), "true false")
	}
	want(t, "at the end", fmt.Sprint(r.AwaitSuccessor(5, time.Hour)), "false false")
	want(t, "at a new high watermark", fmt.Sprint(r.AwaitSuccessor(6, time.Hour)), "true true")
}
