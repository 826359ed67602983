package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestBackupOfAStandbyEndsAtTheCut(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		const url = "file:///backups"
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = url }
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 3, root), newSite(t, network, store, "c", 3, root)
		a.create("orders", 2)
		loseAfterCut(a, b)
		time.Sleep(2 * time.Second)
		b.commit(0) // as if the cut's offset had not been copied yet
		for group, offset := range map[string]wire.Offset{"local-ahead": 6, "local-behind": 2} {
			b.must(b.SetGroupOffsets(b.ctx, group, client.GroupOffset{Topic: "orders", Offset: offset}))
		}

		backups := b.Operator().Backups()
		job := value(backups.Wait(b.ctx, value(backups.Create(b.ctx, url, client.BackupOptions{}))(b), nil))(b)
		b.want("the standby's offset", b.committed(), 0)
		backups = c.Operator().Backups()
		restore := value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, url, client.BackupRestoreOptions{}))(c), nil))(c)

		c.want("the restore's warning", restore.Warning, "")
		c.want("the offset of the source's group", c.committed(), 1)
		for group, want := range map[string]wire.Offset{"local-ahead": 3, "local-behind": 2} {
			c.want(group, value(c.GroupOffsets(c.ctx, group, "orders"))(c)[0].Offset, want)
		}
		c.must(c.write("orders", "new"))
		time.Sleep(20 * time.Second) // the source's delayed record is due
		c.want("records", c.values("orders"), "before new timeout")
		b.fails(errors.New(job.Warning), "after the mirror's cut are left out of these copies: orders.")
		b.want(job.Warning, strings.Contains(job.Warning, "delayed"), false)
	})
}

func TestBackupOfABusyStandbySplitsNoTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const url = "file:///backups"
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = url }
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1, root), newSite(t, network, store, "c", 1, root)
		a.create("orders", 1)
		a.create("payments", 1)
		spec := a.spec("dr")
		spec.Topics = []string{"orders", "payments"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		var job client.BackupJob
		backups := b.Operator().Backups()
		for n := range 20 {
			p := a.begin(fmt.Sprint(n))
			value(p.Produce(a.ctx, record("payments", fmt.Sprint(n))))(a)
			if n == 15 {
				job = value(backups.Create(b.ctx, url, client.BackupOptions{}))(b)
			}
			a.must(p.Commit(a.ctx))
			time.Sleep(150 * time.Millisecond)
		}
		job = value(backups.Wait(b.ctx, job, nil))(b)
		b.want(job.Warning, strings.Contains(job.Warning, "no cut"), false)
		backups = c.Operator().Backups()
		value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, url, client.BackupRestoreOptions{}))(c), nil))(c)
		c.want("payments", c.values("payments"), c.values("orders"))
		c.want("the first orders are restored", strings.HasPrefix(c.values("orders"), "0 1 2"), true)
	})
}

const standbyBackups = "file:///backups"

// threeSites runs f with a source that has "orders", its future standby, and an empty cluster.
func threeSites(t *testing.T, brokers int, f func(a, b, c *site)) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = standbyBackups }
		a := newSite(t, network, store, "a", 1)
		a.create("orders", 2)
		f(a, newSite(t, network, store, "b", brokers, root), newSite(t, network, store, "c", brokers, root))
	})
}

func TestBackupOfAStandbyKeepsCancellations(t *testing.T) {
	threeSites(t, 1, func(a, b, c *site) {
		timeout, tombstone := keyedTimeout, keyedTombstone
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.writeDelayed(delayed("kept", "20s"), timeout("1", "cancelled"), timeout("2", "taken"))
		time.Sleep(time.Second)
		a.writeDelayed(tombstone("1"))
		a.beginDelayed("blocks the rest", "0")
		a.writeDelayed(timeout("3", "untaken"), tombstone("2"), tombstone("3"), timeout("2", "again"))
		time.Sleep(5 * time.Second)
		a.Kill(1)
		backups := b.Operator().Backups()
		value(backups.Wait(b.ctx, value(backups.Create(b.ctx, standbyBackups, client.BackupOptions{}))(b), nil))(b)
		b.Kill(1)
		time.Sleep(30 * time.Second) // all are due during the restore
		backups = c.Operator().Backups()
		restore := value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, standbyBackups, client.BackupRestoreOptions{}))(c), nil))(c)
		time.Sleep(3 * time.Second)
		c.want("records", c.values("orders"), "kept again")
		c.want("the restore's warning", restore.Warning, "")
	})
}

// The source delivers and schedules during the backup, and the restore is interrupted at one point after another.
func TestRestoredStandbyDeliversEachDelayedRecordOnce(t *testing.T) {
	testenv.Long(t)
	for attempt := range 12 {
		threeSites(t, 1, func(a, b, c *site) {
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			backups := b.Operator().Backups()
			var job client.BackupJob
			for n := range 100 {
				value(a.schedule(fmt.Sprint(n), 4*time.Second))(a)
				if n == 70+attempt {
					job = value(backups.Create(b.ctx, standbyBackups, client.BackupOptions{}))(b)
				}
				time.Sleep(100 * time.Millisecond)
			}
			value(backups.Wait(b.ctx, job, nil))(b)
			c.Disk(1).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync {
					time.Sleep(time.Millisecond)
				}
				return nil
			})
			backups = c.Operator().Backups()
			job = value(backups.Restore(c.ctx, standbyBackups, client.BackupRestoreOptions{}))(c)
			for open := false; !open && c.ctx.Err() == nil; time.Sleep(time.Millisecond) {
				delays := c.Broker(1).Image().TopicByID(coord.DelaysTopic)
				open = delays != nil && delays.Config.Mirror != coord.MirrorRestoring
			}
			time.Sleep(time.Millisecond << attempt / 2)
			c.Kill(1)
			c.Restart()
			c.want("the restore's warning", value(backups.Wait(c.ctx, job, nil))(c).Warning, "")
			time.Sleep(10 * time.Second)
			got := strings.Fields(c.values("orders"))
			c.want("the pending records are delivered", len(got) >= 55+attempt, true)
			for n, text := range got {
				c.want("record", text, fmt.Sprint(n))
			}
		})
	}
}

// The driver is held in the store, and the test gives its orders.
func TestBackupPausesTheMirrorsCut(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		root := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = standbyBackups }
		a, b := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1, root)
		a.create("orders", 1)
		value(a.schedule("first", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		var held atomic.Bool
		defer time.Sleep(time.Second) // for the call that is held
		defer store.BeforeOp(nil)
		defer held.Store(false)
		store.BeforeOp(func(op vfs.Op) error {
			for wait := strings.Contains(op.Name, "backups"); wait; wait = held.Load() {
				time.Sleep(20 * time.Millisecond)
			}
			return nil
		})
		job := value(b.Operator().Backups().Create(b.ctx, standbyBackups, client.BackupOptions{}))(b)
		order := func(round string) error {
			body := value(json.Marshal(map[string]any{"Round": round, "Job": job.Job, "Token": wire.UUID{1}}))(b)
			return b.callPeer(&wire.BackupRequest{Body: string(body)})
		}
		for order("survey") != nil { // until the job is cutting, which begins with a listing
			b.must(b.ctx.Err())
			time.Sleep(time.Millisecond)
		}
		held.Store(true)
		snapshotAfter := func(d time.Duration) error {
			b.must(order("pause-cuts"))
			value(a.schedule("more", time.Hour))(a)
			time.Sleep(d)
			return order("mirror-cuts")
		}
		b.must(snapshotAfter(3 * time.Second))
		b.fails(snapshotAfter(8*time.Second), `mirror "dr" has moved on`)
	})
}

func TestBackupWaitsUntilAPausedMirrorHasVoidedItsDelays(t *testing.T) {
	testenv.Medium(t)
	threeSites(t, 1, func(a, b, _ *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		link, _ := meta.LinkOf(b.Broker(1).Image(), "dr", "orders")
		link.VoidsDelays = delay.VoidAll
		giveTo := func(mirror string) {
			link.Mirror = mirror
			b.must(b.submit(coord.Put{Ops: []coord.Op{link.Op("orders")}}))
		}
		giveTo("nobody")
		backups, waited := b.Operator().Backups(), false
		job := value(backups.Create(b.ctx, standbyBackups, client.BackupOptions{}))(b)
		value(backups.Wait(b.ctx, job, func(j client.BackupJob) {
			if !waited && strings.Contains(j.Error, "of orders to quarantine") {
				waited = true
				giveTo("dr")
			}
		}))(b)
		b.want("the backup has waited", waited, true)
	})
}
