package backup

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A driverRig runs single steps of a driver, and answers its orders.
type driverRig struct {
	*nodetest.Host
	d       *driver
	refusal error // of each order; nil: an empty report
}

func newDriverRig(t *testing.T, p phase) *driverRig {
	r := &driverRig{Host: nodetest.New(t)}
	r.Attach(func(*coord.Image) {}, node.Handlers{wire.APIBackup: r.serve})
	r.d = newDriver(&Service{Config: Config{Node: r.Node, Work: r.Work, Log: r.Log, Locator: coordinators.Locator{Node: r.Node}}})
	store, err := objstore.Open(objstore.Config{URL: "file:///backups", FS: vfs.NewMemFS(1)})
	r.Must(err)
	r.d.repo, r.d.job.Phase = repo.Repo{Store: store, Context: t.Context()}, p
	r.Must(r.Wait(func(done func(error)) { r.d.s.save(&state{Job: r.d.job}, done) }))
	return r
}

func (r *driverRig) serve(c *rpc.Call) {
	if r.refusal != nil {
		c.ReplyError(r.refusal)
		return
	}
	c.Reply(&wire.BackupResponse{Body: encode(report{})})
}

func (r *driverRig) run(step func() error) error {
	return r.Wait(func(done func(error)) {
		r.d.turns.Go(func(co *task.Coro) error {
			r.d.co = co
			return step()
		}, done)
	})
}

func TestOnlyACancellationWaitsForADamagedDelayShard(t *testing.T) {
	r := newDriverRig(t, copying)
	r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.DelaysTopic, Partitions: 1}))
	apply := func(refusal error) error {
		r.refusal = refusal
		return r.run(func() error {
			_, err := r.d.askDelays(r.d.co, wire.PartitionID{}, []byte("part"))
			return err
		})
	}
	r.Must(apply(wire.CodeCorrupt))

	r.d.job.Activated = true // only cancellations follow
	r.Want(wire.CodeBusy, apply(wire.CodeCorrupt))
	r.Must(apply(nil))
	r.Must(apply(wire.CodeInvalidRequest)) // no repair would end this wait
}

func TestNewCutWaitsAgainForTheMirrorsCuts(t *testing.T) {
	f := func(name string, from, to phase, setBack func(*driverRig)) {
		t.Run(name, func(t *testing.T) {
			r := newDriverRig(t, from)
			r.Must(r.Submit(coord.CreateInternalTopic{ID: coord.MirrorsTopic, Partitions: 1}))
			link := coord.Op{Table: "test.links", Key: "orders"}
			r.Must(r.Submit(coord.MirrorTopic{Name: "orders", Partitions: 1, Link: link}))
			wantFullWait := func() {
				c := &cut{d: r.d, before: r.Node.Image(), unpaused: errBusy}
				for range 2 {
					r.Want(wire.CodeBusy, c.readMirrorCuts())
					r.Advance(mirrorCutsWait / 2)
				}
				r.Must(c.readMirrorCuts())
			}
			wantFullWait()
			setBack(r)
			r.Must(r.run(r.d.create))
			if r.d.job.Phase != to {
				t.Fatalf("the phase is %s, want %s", r.d.job.Phase, to)
			}
			wantFullWait()
		})
	}
	f("the audit topic is behind", cutting, unready, func(r *driverRig) {
		r.Must(r.Submit(coord.Put{Ops: []coord.Op{{Table: coord.AuditTable, Key: "record", Value: []byte("{}")}}}))
		r.d.firstVersion = int64(r.Node.Image().Version())
	})
	f("a topic is deleted before its upload", copying, cutting, func(r *driverRig) {
		deleted := &repo.Partition{Position: repo.Position{End: 1}, Topic: &repo.Topic{Name: "deleted"}}
		r.d.plan = &plan{partitions: []*repo.Partition{deleted}}
	})
}

// The sample is what released brokers store. Never change it.
func TestFrozenCancellation(t *testing.T) {
	var st state
	if st.noteOutcome(&job{Failure: "it was cancelled"}, 1); st.ManualFailure != "" {
		t.Fatalf("a cancelled backup counts as the failure %q", st.ManualFailure)
	}
}
