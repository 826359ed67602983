package coordinators

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

type rig struct {
	*nodetest.Host
	s *Set
	p *repl.Partition // of the topic "t"
}

func newRig(t *testing.T, settings ...string) rig {
	h := nodetest.New(t)
	s := New(Config{Node: h.Node, Data: h.NewPlane(admission.Config{}), Work: h.Work, Events: h.Events, Log: h.Log, NewID: h.NewID})
	h.Attach(func(*coord.Image) { s.Refresh() }, nil)
	return rig{h, s, h.Create("t", settings...)}
}

// use creates the internal topic of a kind, and lets its shards load.
func (r rig) use(kind wire.CoordinatorKind) {
	r.Must(r.Wait(func(done func(error)) {
		r.s.Locator.Find(kind, "key", func(_ wire.NodeID, _ int32, err error) { done(err) })
	}))
	r.Advance(time.Second)
}

func TestTopicIsCreatedOnFirstUse(t *testing.T) {
	r := newRig(t)
	for _, create := range []bool{false, true} {
		r.Must(r.Wait(func(done func(error)) {
			r.s.Locator.Topic(wire.GroupCoordinator, create, func(topic *coord.Topic, err error) {
				if (topic != nil) != create || create && r.s.Locator.Leader(topic, 0) != 1 {
					t.Errorf("create %t: topic %+v", create, topic)
				}
				done(err)
			})
		}))
	}
	if got := (groupCluster{r.Node}).TopicByID(coord.GroupsTopic); got.Partitions != 0 {
		t.Fatal("a group could subscribe to an internal topic")
	}
}

func TestScheduleAppliesTheTargetsRules(t *testing.T) {
	r := newRig(t, "quota.requests=1")
	r.use(wire.DelayCoordinator)
	schedule := func(id wire.PartitionID) error {
		req := &wire.ScheduleRequest{Times: make([]wire.DelayTime, 1), Batch: r.Batch(id, "k=v")}
		_, err := nodetest.Serve(r.Host, new(admission.Caller), r.s.Delays.Schedule, req)
		return err
	}
	r.Want(wire.CodeDenied, schedule(wire.PartitionID{Topic: coord.DelaysTopic}))
	r.Must(schedule(r.p.ID()))
	schedule(r.p.ID()) // on credit
	r.Want(wire.CodeQuota, schedule(r.p.ID()))
}

func TestRelease(t *testing.T) {
	r := newRig(t, "quota.requests=1")
	f := func(req peer.ReleaseRequest, want wire.Code, end wire.Offset) {
		t.Helper()
		req.Batch = r.Batch(r.p.ID(), "k=v")
		r.Want(want, r.Wait(func(done func(error)) { r.s.Delays.Release(&req, func(_ wire.Message, err error) { done(err) }) }))
		if got := r.p.View().End; got != end {
			t.Fatalf("the log ends at %d, want %d", got, end)
		}
	}

	f(peer.ReleaseRequest{MinEpoch: 9}, wire.CodeNotLeader, 0)
	f(peer.ReleaseRequest{Due: r.Now().Wall + 10}, wire.CodeBusy, 0)
	for end := range wire.Offset(4) { // the quota was charged when they were scheduled
		f(peer.ReleaseRequest{}, wire.CodeOK, end+1)
	}
	r.Must(r.Submit(coord.AlterTopic{ID: r.p.ID().Topic, Set: nodetest.Settings("mirror.role=sealed")}))
	f(peer.ReleaseRequest{}, wire.CodeReadOnly, 4)
}

func TestOffsetsAreNotStagedWithoutTheirCoordinator(t *testing.T) {
	r := newRig(t)
	r.use(wire.GroupCoordinator)
	p := txn.Native(wire.TxnProducer{TxnID: "x", ID: wire.FirstTxnProducer})
	commit := group.TxnCommit{Group: "g", Generation: -1, Offsets: []wire.GroupOffset{{ID: r.p.ID()}}}
	r.Want(wire.CodeConcurrentTxn, r.Wait(func(done func(error)) { r.s.Txns.StageOffsets(p, commit, done) }))
}

func TestReleaseIsNotEarlyIfTheClockIsSetBackBeforeItsAppend(t *testing.T) {
	for _, step := range []time.Duration{time.Millisecond, 300 * time.Millisecond, time.Hour} {
		r := newRig(t)
		req := &peer.ReleaseRequest{Due: r.Now().Wall, Batch: r.Batch(r.p.ID(), "k=v")}
		r.Must(r.Wait(func(done func(error)) {
			r.s.Delays.Release(req, func(_ wire.Message, err error) { done(err) })
			r.StepClock(-step)
		}))
		if early := req.Due - r.p.View().Log.LastAppendTime(); early != 0 {
			t.Errorf("after a step of %v the record is %d ms early", step, early)
		}
	}
}
