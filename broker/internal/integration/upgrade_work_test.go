package integration

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// An upgradeUser works through the node of a layout, with a new topic that has recordsPerTopic records.
type upgradeUser struct {
	*upgradeRig
	layout
	c        *client.Client
	producer *client.Producer
	name     string
	id       wire.TopicID
}

const recordsPerTopic = 10

// TestWorkHalfwayThroughAnUpgrade carries out the operations whose requests in operationCases
// are refused for lack of a member, a transaction, a backup or a mirror, and checks their effects.
func TestWorkHalfwayThroughAnUpgrade(t *testing.T) {
	r, other := startRelease(t, 3), startRelease(t, 1)
	other.restart(1, other.current)
	r.stopHalfway(func(stage string) {
		for _, l := range layouts[1:3] { // the node that gets the requests is not the leader
			for _, work := range []struct {
				name string
				run  func(upgradeUser)
			}{
				{"transactions", upgradeUser.transact},
				{"dead letters of a group", func(u upgradeUser) { u.redrive(false) }},
				{"dead letters of a queue", func(u upgradeUser) { u.redrive(true) }},
				{"delay topic", upgradeUser.deleteDelayTopic},
				{"compaction and purge", upgradeUser.compactAndPurge},
				{"cluster file", upgradeUser.applyFile},
				{"backup", upgradeUser.backUpAndRestore},
				{"mirror", func(u upgradeUser) { u.mirrorAndReturn(other) }},
				{"moves", upgradeUser.moveAndDrain},
			} {
				t.Run(fmt.Sprint(stage, "/via node ", l.via, "/", work.name), func(t *testing.T) {
					defer func(parent *testing.T) { r.t, other.t = parent, parent }(r.t)
					r.t, other.t = t, t
					work.run(r.newUser(l))
				})
			}
		}
		r.await("the cluster is healthy", func() error {
			health, err := r.admin.Health(r.ctx)
			if err == nil && slices.ContainsFunc(health.Findings, func(f wire.Finding) bool { return f.Kind != "configuration" }) {
				err = fmt.Errorf("%+v", health.Findings)
			}
			return err
		})
	})
}

func (r *upgradeRig) newUser(l layout) upgradeUser {
	u := upgradeUser{upgradeRig: r, layout: l, name: r.newName(l.coordinator)}
	u.id = r.createTarget(u.name, l.leader, l.coordinator)
	var err error
	u.c, err = client.New(client.Options{Servers: []string{r.node(l.via).listen}, Credentials: superuser})
	r.ok(err)
	r.t.Cleanup(func() { u.c.Close() })
	u.producer, err = u.c.NewProducer(client.ProducerOptions{})
	r.ok(err)
	for n := range recordsPerTopic {
		u.must(u.producer.Produce(r.ctx, client.Record{Topic: u.name, Key: []byte("k"), Value: fmt.Append(nil, n)}))
	}
	return u
}

func (r *upgradeRig) must(_ any, err error) {
	r.t.Helper()
	r.ok(err)
}

// awaitRecords waits until a topic has so many committed records.
func (r *upgradeRig) awaitRecords(topic string, want int) {
	r.t.Helper()
	count := func() (got int, err error) {
		x, err := r.admin.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
		r.ok(err)
		defer x.Close()
		for err = x.AssignTopic(r.ctx, topic, client.Range{To: client.End()}); err == nil; {
			var records []client.Message
			records, err = x.Poll(r.ctx)
			got += len(records)
		}
		return got, err
	}
	r.await(fmt.Sprint(topic, " has ", want, " records"), func() error {
		if got, err := count(); got != want || err != client.ErrEnd {
			return fmt.Errorf("it has %d: %v", got, err)
		}
		return nil
	})
}

func (u upgradeUser) group() client.GroupOptions {
	return client.GroupOptions{Group: u.name, Topics: []string{u.name}, Range: client.Range{To: client.End()}}
}

// transact copies each record twice, once with a delay, after an aborted attempt.
func (u upgradeUser) transact() {
	out := u.name + "-out"
	u.createTarget(out, u.leader, u.leader)
	copyAll := func(ctx context.Context, tx *client.TxnProducer, in []client.Message) (err error) {
		for range in {
			_, produced := tx.Produce(ctx, client.Record{Topic: out, Value: []byte("now")})
			_, scheduled := tx.Schedule(ctx, client.Record{Topic: out, Value: []byte("later")}, time.Now().Add(100*time.Millisecond))
			err = errors.Join(err, produced, scheduled)
		}
		return err
	}
	tx, err := u.c.NewTxnProducer(u.ctx, u.name, client.TxnOptions{})
	u.ok(err)
	u.ok(errors.Join(tx.Begin(), copyAll(u.ctx, tx, make([]client.Message, 1))))
	u.must(u.c.DescribeTxn(u.ctx, u.name))
	u.ok(errors.Join(tx.Abort(u.ctx), tx.Close()))
	for range 2 { // the second finds the offsets at the end
		u.ok(u.c.Process(u.ctx, client.ProcessOptions{TxnID: u.name, Group: u.group()}, copyAll))
	}
	u.awaitRecords(out, 2*recordsPerTopic)
}

// redrive makes a dead letter of one record, and has it handled again.
func (u upgradeUser) redrive(queue bool) {
	if queue {
		u.ok(u.c.Operator().AlterGroup(u.ctx, u.name, client.GroupChange{Set: []wire.Setting{{Key: "share.auto.offset.reset", Value: "earliest"}}}))
	}
	var accepted atomic.Int64
	handle := func(_ context.Context, d client.Delivery) error {
		if string(d.Value) == "5" && d.Redrives == 0 {
			return client.Permanent(errors.New("declined"))
		}
		accepted.Add(1)
		return nil
	}
	u.ok(u.c.Handle(u.ctx, client.HandlerOptions{GroupOptions: u.group()}, handle))
	u.awaitRecords(wire.DeadLetterTopic(u.name), 1)
	u.must(u.c.Redrive(u.ctx, u.name, client.RedriveOptions{}))
	u.ok(u.c.Handle(u.ctx, client.HandlerOptions{GroupOptions: u.group()}, handle))
	if got := accepted.Load(); got != recordsPerTopic {
		u.t.Errorf("the handler accepted %d records, want %d", got, recordsPerTopic)
	}
}

// deleteDelayTopic deletes a delay topic just after its last write. The leader of that topic is
// of another version than the broker that deletes it, and has had time to begin batches.
func (u upgradeUser) deleteDelayTopic() {
	target, later := u.name+"-target", u.name+"-later"
	u.createTarget(target, u.leader, u.leader)
	id := u.createTopic(later, u.leader, wire.Setting{Key: "delay.target", Value: target})
	written := 0
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); written++ {
		timeout := client.Record{Topic: later, Key: fmt.Append(nil, written), Value: []byte("v"), Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("30m")}}}
		u.must(u.producer.Produce(u.ctx, timeout))
		time.Sleep(20 * time.Millisecond)
	}
	u.ok(u.c.DeleteTopic(u.ctx, id))
	u.await(fmt.Sprint(written, " time-outs are pending"), func() error {
		list, err := u.c.ListDelays(u.ctx, target, 0)
		if err != nil || len(list.Targets) != 1 || list.Targets[0].Pending != int64(written) {
			return fmt.Errorf("got %+v: %v", list.Targets, err)
		}
		return nil
	})
}

func (u upgradeUser) compactAndPurge() {
	u.must(u.c.Trim(u.ctx, u.name, 0, 2))
	purge, err := client.StartPurge(u.ctx, u.c, u.name, 0)
	u.ok(err)
	u.ok(purge.Wait(u.ctx, nil))
	u.awaitRecords(u.name, recordsPerTopic-2)
	u.ok(u.c.AlterTopic(u.ctx, u.name, client.TopicChange{Set: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}}))
	u.must(u.c.CompactTopic(u.ctx, u.name))
	u.awaitRecords(u.name, 1)
}

func (u upgradeUser) applyFile() {
	text := fmt.Appendf(nil, "[topic %[1]s]\npartitions = 2\nretention.age = 30d\n[group %[1]s]\nshare.order = key\n[acl %[1]s]\nallow = read topic %[1]s\n", u.name)
	file := client.ClusterFile{Name: "file", Text: text}
	plan, err := u.c.Operator().Plan(u.ctx, file)
	u.ok(err)
	u.ok(u.c.Operator().Apply(u.ctx, plan, nil))
	rest, err := u.c.Operator().Plan(u.ctx, file)
	if u.ok(err); len(plan.Changes) == 0 || len(rest.Changes) > 0 {
		u.t.Errorf("of the changes %+v, %+v are left", plan.Changes, rest.Changes)
	}
}

func (u upgradeUser) backUpAndRestore() {
	backups, url := u.c.Operator().Backups(), "file://"+filepath.Join(u.dir, u.name)
	finish := func(job client.BackupJob, err error) client.BackupJob {
		u.t.Helper()
		u.ok(err)
		job, err = backups.Wait(u.ctx, job, nil)
		if err != nil || job.State != "done" {
			u.t.Fatalf("%+v: %v", job, err)
		}
		return job
	}
	id := finish(backups.Create(u.ctx, url, client.BackupOptions{})).ID
	finish(backups.Verify(u.ctx, url, id, 0))
	finish(backups.Restore(u.ctx, url, client.BackupRestoreOptions{Topics: map[string]string{u.name: u.name + "-restored"}}))
	u.awaitRecords(u.name+"-restored", recordsPerTopic)
	finish(backups.Delete(u.ctx, url, id))
	if left, err := backups.List(u.ctx, url); err != nil || len(left) > 0 {
		u.t.Errorf("after the deletion: %+v, %v", left, err)
	}
}

// mirrorAndReturn has another cluster take over the topic with a pending record, and then takes it back.
func (u upgradeUser) mirrorAndReturn(other *upgradeRig) {
	u.must(u.producer.Schedule(u.ctx, client.Record{Topic: u.name, Value: []byte("v")}, time.Now().Add(time.Hour)))
	move := func(from string, to *upgradeRig, c *client.Client) {
		access := wire.MirrorAccess{User: superuser.User, Password: superuser.Password}
		spec := wire.MirrorSpec{Name: u.name, Source: []string{from}, Topics: []string{u.name}, Access: access}
		u.must(c.Operator().Mirrors().Plan(u.ctx, spec))
		u.ok(c.CreateMirror(u.ctx, spec))
		to.awaitRecords(u.name, recordsPerTopic)
		spec.Rate = 1 << 30
		u.ok(errors.Join(c.PauseMirror(u.ctx, u.name), c.UpdateMirror(u.ctx, spec, false), c.ResumeMirror(u.ctx, u.name)))
		u.must(c.PromoteMirror(u.ctx, u.name, false))
		if list, err := c.ListDelays(u.ctx, u.name, 0); err != nil || len(list.Targets) != 1 || list.Targets[0].Pending != 1 {
			u.t.Errorf("after the promotion %+v are pending: %v", list.Targets, err)
		}
		u.ok(c.DeleteMirror(u.ctx, u.name))
	}
	move(u.node(u.via).listen, other, other.admin)
	u.ok(u.c.DeleteTopic(u.ctx, u.id))
	move(other.node(1).listen, u.upgradeRig, u.c)
}

// The source is upgraded first, so its standby cannot erase for a while.
func TestErasureHalfwayThroughAnUpgrade(t *testing.T) {
	source, standby := startRelease(t, 1), startRelease(t, 1)
	ctx := source.ctx
	source.must(source.admin.CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: 1}))
	p, err := source.admin.NewProducer(client.ProducerOptions{Linger: time.Minute})
	source.ok(err)
	defer p.Close()
	writeBatch := func(values ...string) {
		for _, v := range values {
			source.ok(p.ProduceAsync(ctx, client.Record{Topic: "t", Value: []byte(v)}, nil))
		}
		source.ok(p.Flush(ctx))
	}
	wantCopy := func(want string) {
		standby.await("the standby has "+want, func() error {
			x, err := standby.admin.NewConsumer(client.ConsumerOptions{})
			standby.ok(err)
			defer x.Close()
			var got []string
			for err = x.AssignTopic(ctx, "t", client.Range{From: client.Start(), To: client.End()}); err == nil; {
				var records []client.Message
				records, err = x.Poll(ctx)
				for _, m := range records {
					got = append(got, string(m.Value))
				}
			}
			if err != client.ErrEnd || fmt.Sprint(got) != want {
				return fmt.Errorf("it has %v: %w", got, err)
			}
			return nil
		})
	}
	erase := func(value string) string {
		match := func(r *client.FoundRecord) (bool, error) { return string(r.Value) == value, nil }
		plan, err := source.admin.Operator().PlanErasure(ctx, client.ErasureQuery{Topics: []string{"t"}, Match: match})
		source.ok(err)
		id, err := plan.Erase(ctx, client.ErasureOptions{Urgent: true})
		source.ok(err)
		return id
	}
	wantReceipt := func(id string, state wire.ErasureState, text string) {
		source.await("the receipt names "+text, func() error {
			e, err := source.admin.Operator().DescribeErasure(ctx, id)
			if err == nil && (e.State != state || !strings.Contains(fmt.Sprint(e), text)) {
				err = fmt.Errorf("it is %v", e)
			}
			return err
		})
	}
	upgrade := func(r *upgradeRig) {
		r.await("the level is raised", func() error { return r.admin.UpgradeCluster(ctx, false) })
	}
	writeBatch("a", "Mallory")
	access := wire.MirrorAccess{User: superuser.User, Password: superuser.Password}
	source.ok(standby.admin.CreateMirror(ctx, wire.MirrorSpec{Name: "dr", Source: []string{source.node(1).listen}, Topics: []string{"t"}, Access: access}))
	wantCopy("[a Mallory]")
	source.restart(1, source.current)
	upgrade(source)
	first := erase("Mallory") // the copy's last batch is thinned
	wantReceipt(first, wire.ErasureRemains, "remains mirror unnamed@0.7.0")

	source.ok(standby.admin.PauseMirror(ctx, "dr"))
	writeBatch("Oscar", "b")
	writeBatch("Oscar") // it gets a thinned batch and an empty one
	wantReceipt(erase("Oscar"), wire.ErasureRemains, "remains mirror unnamed@0.7.0")
	standby.restart(1, standby.release)
	source.ok(standby.admin.ResumeMirror(ctx, "dr"))
	writeBatch("c")
	wantCopy("[a Mallory b c]")

	standby.restart(1, standby.current)
	upgrade(standby)
	wantReceipt(first, wire.ErasureConfirmed, "confirmed mirror dr@")
	wantCopy("[a b c]")
}

func (u upgradeUser) moveAndDrain() {
	id := wire.PartitionID{Topic: u.id}
	expect := func(leader, follower wire.NodeID) {
		u.t.Helper()
		u.await(fmt.Sprint("node ", leader, " leads and node ", follower, " follows"), func() error {
			all, err := u.c.ListPartitions(u.ctx, u.name, wire.AnyPartition)
			if err != nil || all[0].Leader != leader || len(all[0].Replicas) != 2 || !slices.Contains(all[0].ISR, follower) {
				return fmt.Errorf("got %+v: %v", all, err)
			}
			return nil
		})
	}
	u.ok(u.c.MovePartitions(u.ctx, []wire.PartitionMove{{ID: id, Replicas: []wire.NodeID{u.leader, 2}}}, false))
	expect(u.leader, 2)
	u.ok(u.c.MovePartitions(u.ctx, []wire.PartitionMove{{ID: id, Replicas: []wire.NodeID{u.leader, u.via}}}, false))
	expect(u.leader, u.via)
	u.ok(u.c.DrainNode(u.ctx, u.leader))
	expect(u.via, u.leader)
	u.ok(u.c.UndrainNode(u.ctx, u.leader))
	u.settle()
	expect(u.leader, u.via)
	u.awaitRecords(u.name, recordsPerTopic)
}
