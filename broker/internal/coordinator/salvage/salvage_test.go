package salvage

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

type rig struct {
	*nodetest.Host
	s       *Salvager
	p       *repl.Partition
	skipped []storage.CorruptRange
}

var damage = []storage.CorruptRange{{From: 1, To: 2}}

// newRig damages the second of three batches in a coordinator's log.
func newRig(t *testing.T) *rig {
	r := &rig{Host: nodetest.New(t)}
	r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.GroupsTopic}))
	r.p = r.Set.Replica(wire.PartitionID{Topic: coord.GroupsTopic})
	r.Append(r.p, "a=first", "b=damaged", "c=third")
	name, position := r.Find(r.p.Dir().Path(), "damaged")
	r.Must(r.FS.FlipBit(name, position, 0))
	r.s = &Salvager{Queue: r.Work.NewQueue("test", 1, 1), Wheel: r.Work.Wheel(), Now: r.Now, Submit: r.Coord.Submit,
		Skipped: func(_ *repl.Partition, lost storage.CorruptRange) { r.skipped = append(r.skipped, lost) }}
	return r
}

func (r *rig) state() *coord.Partition { return r.Coord.Image().Partition(r.p.ID()) }

func (r *rig) run(dryRun bool) (lost []storage.CorruptRange, err error) {
	err = r.Wait(func(done func(error)) {
		r.s.Run(r.p, r.state(), dryRun, func(ranges []storage.CorruptRange, err error) {
			lost = ranges
			done(err)
		})
	})
	return lost, err
}

func TestOnlyTheDamagedBatchIsLost(t *testing.T) {
	r := newRig(t)
	f := func(dryRun bool, wantLost, wantSkipped []storage.CorruptRange) {
		t.Helper()
		lost, err := r.run(dryRun)
		if declared := r.state().LossOffset == 1; err != nil || !slices.Equal(lost, wantLost) || !slices.Equal(r.skipped, wantSkipped) || declared == dryRun {
			t.Fatalf("lost %v, skipped %v, declared %t: %v", lost, r.skipped, declared, err)
		}
	}

	f(true, damage, nil)
	f(false, damage, damage)
	f(false, nil, damage) // nothing is left to do
	if r.p.View().End != 3 || !r.Stored("first") || !r.Stored("third") {
		t.Fatal("intact batches are gone")
	}
}

func TestUndeclaredLossLeavesTheLogAlone(t *testing.T) {
	r := newRig(t)
	r.s.Submit = func(_ coord.Command, done func(coord.Result, error)) { done(coord.Result{}, wire.CodeNotLeader) }
	_, err := r.run(false)
	if r.Want(wire.CodeNotLeader, err); len(health.Damage(r.p.View())) == 0 {
		t.Fatal("the segment was replaced")
	}
}

func TestOneJobAtATime(t *testing.T) {
	r := newRig(t)
	r.s.Run(r.p, r.state(), true, func([]storage.CorruptRange, error) {})
	_, err := r.run(true)
	r.Want(wire.CodeBusy, err)
}
