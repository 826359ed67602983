package repair

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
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
	requests     int           // sent to peer
	garbled      bool          // the network changes a bit of each response
}

func newReplica(t *testing.T) *replica {
	r := &replica{Fixture: logtest.New(t), t: t}
	r.checkpointer = checkpoint.New(checkpoint.Config{
		Runtime: r.Runtime, Disk: r.Disk, PointEvery: time.Second, RetainEvery: time.Hour,
		Logs: func() []*checkpoint.Log { return []*checkpoint.Log{r.checkpoints} },
	})
	r.checkpoints = new(checkpoint.Log)
	r.checkpoints.Init(r.checkpointer, logtest.Name, r.Log, r.Guard, r, r)
	r.checkpoints.MarkChanged()
	target := &Target{Name: logtest.Name, Log: r.Log, Disk: r.Disk, Checkpoints: r.checkpoints, Guard: r.Guard, Loop: r, Publisher: r}
	workers, nodes := sched.NewPool(r.Runtime), []wire.NodeID{1, 2}
	r.editor, r.donor = NewEditor(target, workers), NewDonor(target, workers)
	r.repairer = NewRepairer(r.editor, r, fetch.NewClient(r.Runtime, 1, r, fetch.Sizing{}), workers, r.Runtime.Log)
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
	read := resp.(*peer.ReplicaReadResponse)
	r.requests++
	if r.peer != nil {
		*read, err = r.peer.donor.read(req.(*peer.ReplicaReadRequest))
	}
	if r.garbled {
		read.Data[wire.HeaderSize] ^= 1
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
	want(t, "flip", r.FS.FlipBit(found.R.(vfs.File).Name(), found.Off+wire.HeaderSize+3, 1), nil)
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

func TestReadersWaitForAnAbsentReplica(t *testing.T) {
	outOfSync := func() *replica { // node 2 does not respond
		r := damaged(t)
		r.repairer.Assign(Assignment{Self: 1, Leader: 1, Replicas: []wire.NodeID{1, 2}, ISR: []wire.NodeID{1}})
		return r
	}
	after := func(r *replica, seconds int, readersWait bool) {
		t.Helper()
		r.run(seconds)
		r.wantState(false, true) // followers skip the damage meanwhile
		want(t, "readers wait", r.repairer.MayRepair(r.Log.View(), storage.CorruptRange{From: 1, To: 2}), readersWait)
	}

	r := outOfSync()
	after(r, 240, true)
	after(r, 10, false) // it may never return

	r = outOfSync()
	for range 8 { // changes of the assignment do not prolong the wait
		r.repairer.assignment.PartitionEpoch++
		after(r, 30, true)
	}
	after(r, 10, false)

	r = outOfSync()
	after(r, 200, true)
	first, err := r.Log.View().Find(0, 1, 1)
	want(t, "find", err, nil)
	defer first.Done()
	want(t, "flip", r.FS.FlipBit(first.R.(vfs.File).Name(), first.Off+wire.HeaderSize+3, 1), nil)
	want(t, "check", wire.CodeOf(first.Check()), "CORRUPT")
	after(r, 200, true) // new damage restarts the wait
	after(r, 50, false)

	r = outOfSync()
	after(r, 5, true)
	r.peer = damaged(t)
	after(r, 10, false) // it has no intact copy either
}

func TestPauseBetweenPassesEndsEarlyOnlyAfterAChange(t *testing.T) {
	r := damaged(t)
	r.peer = damaged(t)
	r.run(150) // the pause has grown to minutes
	before := r.requests
	r.run(30)
	want(t, "requests during the pause", r.requests-before, 0)
	r.repairer.assignment.PartitionEpoch++
	r.run(3)
	want(t, "it asks after a change", r.requests > before, true)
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

func TestRepairerIsBusyUntilItsJobEnds(t *testing.T) {
	r := damaged(t)
	r.peer = newReplica(t)
	r.run(2)
	want(t, "trim the damage", r.Log.Trim(3), nil)
	want(t, "idle", r.repairer.Idle(), false)
	r.run(1)
	want(t, "idle after the job", r.repairer.Idle(), true)
}

func TestDonorStopsAtItsOwnDamage(t *testing.T) {
	r := damaged(t)
	f := func(from wire.Offset, epoch wire.Epoch, hasData bool, next wire.Offset) {
		t.Helper()
		resp, err := r.donor.read(&peer.ReplicaReadRequest{From: from, To: 3, Epoch: epoch})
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

func TestGarbledResponseIsNoLoss(t *testing.T) {
	r := damaged(t)
	r.peer, r.garbled = newReplica(t), true
	r.run(20)
	r.wantState(true, false)
}

func TestOneJobAtATime(t *testing.T) {
	r := damaged(t)
	r.peer = newReplica(t)
	r.run(2)
	r.repairer.Plan(false, r.Runtime.Now())
	r.Pass(0)
	want(t, "repaired, requests", []any{r.repaired, r.requests}, "[[1 2] 1]")
}

func TestRepairOutlastsAShortageAtEachStep(t *testing.T) {
	for _, kind := range []string{vfs.OpOpen, vfs.OpWrite} {
		for nth := 1; ; nth++ {
			r := damaged(t)
			r.peer = newReplica(t)
			r.FS.ResetCounts()
			r.FS.Fail(kind, nth, syscall.ENOSPC)
			for range 20 {
				r.run(1)
				_, lost := r.repairer.Lost(1)
				want(t, "lost", lost, false)
			}
			if r.Err() == nil && r.Disk.Err() == nil {
				want(t, fmt.Sprint("repaired after ", kind, " ", nth), r.repaired, "[1 2]")
			}
			if r.FS.Count(kind) < nth {
				break
			}
		}
	}
}

func TestFailedRollPostponesTheRepair(t *testing.T) {
	r := damaged(t)
	r.FS.Fail(vfs.OpOpen, 0, syscall.EMFILE)
	r.repairer.Plan(false, r.Pass(0))
	want(t, "next attempt", r.repairer.Deadline(), minPause)
}

func TestRepairWaitsForACorrectedEpoch(t *testing.T) {
	r := damaged(t)
	r.run(1)
	r.checkpointer.Round(r.Pass(time.Second))
	r.Log.CorrectEpoch(1, 2)
	r.repairer.Plan(false, r.Pass(0))
	want(t, "running before a checkpoint", r.repairer.running, false)
	r.checkpoints.MarkChanged()
	r.run(1)
	want(t, "running after it", r.repairer.running, true)
}

func TestOnlyTheCurrentLeaderCorrectsAnEpoch(t *testing.T) {
	for leaderEpoch, corrected := range []wire.Epoch{1, 0} {
		r := damaged(t)
		r.peer = newReplica(t)
		want(t, "truncate", r.peer.Log.Truncate(1), nil)
		r.peer.Append(1)
		r.run(2)
		r.repairer.assignment.LeaderEpoch = wire.Epoch(leaderEpoch)
		r.Pass(0)
		want(t, "epoch of the damaged batch", r.Log.View().EpochBefore(2), corrected)
	}
}

const replayMarker = "data/topics/t/partition-0000/replay-due"

// Without the marker, a start from a snapshot would take the state for complete, and accept duplicates.
func TestReplayMarkerIsWrittenAfterAShortage(t *testing.T) {
	r := damaged(t)
	r.repairer.Recovered()
	r.FS.Fail("open:"+replayMarker, 0, syscall.EMFILE)
	r.repairer.Plan(true, r.Pass(0))
	want(t, "inconclusive", r.repairer.Inconclusive(), true)
	r.FS.Heal()
	r.repairer.Plan(true, r.Pass(0))
	_, err := r.FS.Crash(vfs.CrashNone).Stat(replayMarker)
	want(t, "marker", err, nil)
}

func TestStateStaysIncompleteAfterAFailedInstall(t *testing.T) {
	r := newReplica(t)
	want(t, "mark", r.Log.MarkReplay(), nil)
	r.repairer.Recovered()
	r.run(1)
	r.Pass(0)
	r.Append(0)
	r.FS.Fail("", 0, syscall.EMFILE)
	r.repairer.Plan(false, r.Pass(0))
	want(t, "incomplete", r.repairer.Incomplete(), true)
	r.FS.Heal()
	r.run(5)
	want(t, "incomplete after another replay", r.repairer.Incomplete(), false)
}

func TestDonorRefusals(t *testing.T) {
	r := newReplica(t)
	r.Append(2)
	f := func(req peer.ReplicaReadRequest, result string) {
		t.Helper()
		req.To = 4
		resp, err := r.donor.read(&req)
		want(t, "next, error", []any{resp.Next, wire.CodeOf(err)}, result)
	}

	f(peer.ReplicaReadRequest{RewindEpoch: 2}, "[3 OK]") // it has followed that failback, and sends one epoch
	f(peer.ReplicaReadRequest{RewindEpoch: 3}, "[0 BUSY]")
	f(peer.ReplicaReadRequest{Cleaned: 2}, "[0 BUSY]")
}

// An empty response would say that the donor lacks the records.
func TestFailedReadIsNoAbsence(t *testing.T) {
	r := newReplica(t)
	for range 600 { // so that finding an early batch takes a read
		r.Append(0)
	}
	r.FS.Fail(vfs.OpRead, 0, syscall.EMFILE)
	for _, to := range []wire.Offset{1, 3, 603} {
		_, _, err := ReadVerified(r.Log.View(), 1, to)
		want(t, "error", wire.CodeOf(err), "STORAGE_ERROR")
	}
}
