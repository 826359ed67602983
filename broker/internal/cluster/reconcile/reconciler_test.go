package reconcile_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func await(h *nodetest.Host, topic wire.TopicID) error {
	return h.Wait(func(done func(error)) { h.Reconciler.Await(h.Coord.Image().Version(), topic, done) })
}

func deleteTopic(h *nodetest.Host, p *repl.Partition) {
	h.Must(h.Submit(coord.DeleteTopic{ID: p.ID().Topic}))
	if h.Coord.Image().TopicByID(p.ID().Topic) != nil {
		h.Must(h.Submit(coord.PurgeTopic{Name: p.Topic()}))
	}
}

func TestAwaitReturnsOnceTheReplicaLeads(t *testing.T) {
	h := nodetest.New(t)
	h.Must(h.Wait(func(done func(error)) {
		h.Coord.Submit(coord.CreateTopic{Name: "t", Partitions: 1}, func(r coord.Result, _ error) {
			h.Reconciler.Await(r.Offset, r.Topic, func(err error) {
				_, notLeader := h.Set.Leader(wire.PartitionID{Topic: r.Topic})
				done(cmp.Or(err, notLeader))
			})
		})
	}))
}

func TestSubscriberSeesConsecutiveImages(t *testing.T) {
	h := nodetest.New(t)
	var last *coord.Image
	h.Reconciler.Subscribe(func(old, image *coord.Image) {
		if old != last || old == image {
			t.Error("a change was skipped or repeated")
		}
		last = image
	})
	if deleteTopic(h, h.Create("t")); last != h.Coord.Image() {
		t.Fatal("the last change was not announced")
	}
}

func TestDeletionIsConfirmedAfterTheFilesAreGone(t *testing.T) {
	h := nodetest.New(t)
	p := h.Create("t")
	h.Append(p, "k=payload")
	unblock := h.BlockRemovals()
	deleteTopic(h, p)
	if h.Advance(time.Minute); len(h.Coord.Image().DeletedTopics()) == 0 {
		t.Fatal("confirmed while the files remain")
	}
	unblock()
	for i := 0; len(h.Coord.Image().DeletedTopics()) > 0; i++ {
		if h.Advance(time.Second); i > 600 {
			t.Fatal("the deletion was never confirmed")
		}
	}
	if h.Stored("payload") || h.Set.Replica(p.ID()) != nil {
		t.Fatal("the replica still exists")
	}
}

func TestRestartLeadsInANewEpoch(t *testing.T) {
	h := nodetest.New(t)
	p, epoch := h.Create("t"), h.Reconciler.Epoch()
	h.Append(p, "k=v")
	h.Restart(h.FS.Crash(vfs.CrashNone))
	if v := h.Set.Replica(p.ID()).View(); v.End != 1 || !v.Leading || v.Epoch <= p.View().Epoch || h.Reconciler.Epoch() <= epoch {
		t.Fatalf("broker epoch %d after %d, view %+v", h.Reconciler.Epoch(), epoch, v)
	}
}

func TestMisplacedLogIsNeitherDeletedNorReplaced(t *testing.T) {
	h := nodetest.New(t)
	p := h.Create("t")
	h.Append(p, "k=payload")
	h.Advance(2 * time.Minute) // for a recovery point
	fs, topics := h.FS.Clone(), p.Dir().Path()+"/topics/"
	h.Must(fs.Rename(topics+"t", topics+"stray"))
	h.Restart(fs)
	h.Advance(time.Minute)
	if err := await(h, p.ID().Topic); !strings.Contains(fmt.Sprint(err), "the files of t/0 are missing") {
		t.Fatalf("error %v", err)
	}
	if name, _ := h.Find(p.Dir().Path(), "payload"); !strings.Contains(name, "orphan") {
		t.Fatalf("the records are in %q", name)
	}
}

func TestOnlyCurableFailuresAreRetried(t *testing.T) {
	for cause, want := range map[error]wire.Code{syscall.EMFILE: wire.CodeOK, syscall.EACCES: wire.CodeOK, syscall.EIO: wire.CodeOffline} {
		h := nodetest.New(t)
		h.Reconciler.MayOpen = func() error { return cause }
		h.Create("t")
		topic := h.Coord.Image().Topic("t").ID
		h.Want(wire.CodeOffline, await(h, topic))
		cause = nil
		h.Advance(15 * time.Second)
		h.Want(want, await(h, topic))
	}
}

func TestFailedDirectoryIsReported(t *testing.T) {
	h := nodetest.New(t)
	h.Dirs[1].Fail(syscall.EIO)
	h.Advance(2 * time.Second)
	if dirs := h.Coord.Image().Broker(1).Dirs; dirs[0].Failed || !dirs[1].Failed || h.Reconciler.FailureUnreported(h.Dirs[1]) {
		t.Fatalf("directories %+v", dirs)
	}
}

func TestDirectoryMoveSurvivesEveryCrash(t *testing.T) {
	h := nodetest.New(t)
	p := h.Create("t")
	h.Append(p, "k=payload")
	target := h.Dirs[1-slices.Index(h.Dirs, p.Dir())]
	var crashes []*vfs.MemFS
	h.FS.AfterOp(func(op vfs.Op) {
		if strings.Contains(op.Kind, "sync") {
			crashes = append(crashes, h.FS.Crash(vfs.CrashNone))
		}
	})
	h.Must(h.Submit(coord.Reassign{Moves: []coord.Move{{ID: p.ID(), Dir: target.ID()}}}))
	if h.Advance(2 * time.Second); len(crashes) < 3 || h.Set.Replica(p.ID()).Dir() != target {
		t.Fatalf("not moved after %d syncs", len(crashes))
	}
	for i, fs := range crashes {
		h.Restart(fs)
		h.Advance(2 * time.Second)
		dir, _ := h.Coord.Image().Partition(p.ID()).Dir(1)
		if q := h.Set.Replica(p.ID()); q == nil || q.View().End != 1 || q.Dir().ID() != dir {
			t.Fatalf("crash %d lost the replica: %v", i, h.Reconciler.Failure(p.ID()))
		}
	}
}

func TestAnotherRegistrationEndsTheProcess(t *testing.T) {
	h := nodetest.New(t)
	other := h.Reconciler.Registration
	other.Incarnation = h.NewID()
	h.Must(h.Submit(coord.RegisterBroker{Registration: other, Previous: h.Reconciler.Epoch()}))
	if len(h.Node.Fatal()) == 0 {
		t.Fatal("two processes serve as node 1")
	}
}

func TestAdvertiseKeepsTheEpoch(t *testing.T) {
	h := nodetest.New(t)
	h.Reconciler.Advertise(coord.ListenerKafka, "node1:9092")
	h.Settle()
	if b := h.Coord.Image().Broker(1); b.Addr(coord.ListenerKafka) != "node1:9092" || b.Epoch != h.Reconciler.Epoch() {
		t.Fatalf("registration %+v", b)
	}
}

func TestHandOverWaitsForTheController(t *testing.T) {
	h, stopping := nodetest.New(t), false
	h.Reconciler.HandOver(func() { stopping = h.Coord.Image().Broker(1).Stopping })
	if h.Settle(); !stopping {
		t.Fatal("the controller did not know of the stop")
	}
}

func TestUnknownTopicIsFinalOnlyAfterABarrier(t *testing.T) {
	h := nodetest.New(t)
	b := reconcile.NewBarriers(h.Coord, h.Work.Wheel(), h.Now, true)
	for _, want := range []wire.Code{wire.CodeNotLeader, wire.CodeTopicRecreated} {
		_, err := b.Resolve(h.Coord.Image(), wire.PartitionID{Topic: 1 << 40})
		h.Want(want, err)
		h.Settle()
	}
}

func TestBarrierTimesOutOnce(t *testing.T) {
	h := nodetest.New(t)
	b := reconcile.NewBarriers(h.Coord, h.Work.Wheel(), h.Now, true)
	var got []wire.Code
	for range 2 {
		b.Wait(func(err error) { got = append(got, wire.CodeOf(err)) })
	}
	h.Work.Wheel().Advance(h.Now().Mono + time.Second) // while the controller does nothing
	if h.Settle(); len(got) != 2 || got[0] != wire.CodeTimeout {
		t.Fatalf("outcomes %v", got)
	}
}
