package integration

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestRemoteClientsNeedARootOrALogin(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{})), "backup-root")
		r.says(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Hour, Keep: 1}), "backup-root")
		_, err := r.List(r.ctx, r.url)
		r.says(err, "backup-root")
		r.jobs()
	}, func(c *broker.Config, _ *broker.Env) { c.BackupRoot = "" })
}

func TestRateAndProgress(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 64)
		began, job := time.Now(), r.startSlowly()
		time.Sleep(4 * time.Second)
		midway, end := r.jobs()[0], r.wait(job, nil)
		if took := time.Since(began); took < 8*time.Second || midway.Bytes == 0 || midway.Bytes >= end.Bytes {
			r.t.Fatalf("%d bytes took %v, and %d of them 4s", end.Bytes, took, midway.Bytes)
		}
	})
}

func TestAddedDataDirectory(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		id, b := wire.PartitionID{Topic: r.topic("t", "retention.bytes=900kB")}, r.Broker(1)
		r.fill(0, 80)
		job := r.startSlowly()
		r.ok(b.AddDataDirs(broker.Config{DataDirs: []string{"data", "/more"}}))
		r.Await("the controller knows it", func() bool { return len(b.Image().Broker(1).Dirs) == 2 })
		r.ok(r.c.MovePartitions(r.ctx, []wire.PartitionMove{{ID: id, Dir: b.Image().Broker(1).Dirs[1].ID}}, false))
		r.Await("the log is there", func() bool { p := b.Set().Replica(id); return p != nil && p.Dir().Path() == "/more" })
		r.fill(80, 200)
		r.wait(job, nil)
		r.wait(r.restoreAs("u"))
		r.want("u", 0, 80)
		r.says(r.outcome(r.Create(r.ctx, "file:///more/b", client.BackupOptions{})), "inside a data directory")
	})
}

func TestHarmlessTrimsDoNotWait(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "cleanup.policy=compact")
		r.topic("small", "cleanup.policy=compact")
		must(r.p.Produce(r.ctx, keyed("small", 0)))
		r.fill(0, 80)
		r.startSlowly()
		must(r.c.Trim(r.ctx, "t", 0, 0))
		must(r.c.Trim(r.ctx, "small", 0, 1))
		if j := r.jobs()[0]; j.Bytes > 400_000 {
			r.t.Fatalf("the trims waited for %+v", j)
		}
	})
}

func TestBackupThatCannotBeginHoldsNothing(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t", "cleanup.policy=compact")
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "single", Partitions: 3, Replication: 1}))
		r.fill(0, 2)
		r.Stop(3)
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{}))
		r.Await("it says why it waits", func() bool { return strings.Contains(r.jobs()[0].Error, "has no leader") })
		must(r.c.Trim(r.ctx, "t", 0, 1))
		r.Restart(3)
		r.wait(job, nil)
	})
}

func TestDamageIsNotShared(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 8)
		r.backUp()
		r.flip(files(r.store, "/backups/records")[0])
		job := r.backUp()
		r.wait(r.Verify(r.ctx, r.url, job.ID, 0))
		if got := files(r.store, "/backups/records/"+job.ID); len(got) != 1 {
			r.t.Errorf("uploaded %v, want only the damaged object again", got)
		}
	})
}

func TestFailedCleanUpIsReported(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		first := r.backUp()
		r.flip(files(r.store, "/backups/backups")[0])
		if r.backUp(); !r.finds("backup_cleanup_failed") {
			r.t.Fatal("no finding")
		}
		if r.wait(r.Delete(r.ctx, r.url, first.ID)); r.finds("backup_cleanup_failed") {
			r.t.Fatal("the finding stays")
		}
	})
}

func TestHangingStoreIsReported(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.store.BeforeOp(func(vfs.Op) error { <-r.ctx.Done(); return nil })
		must(r.Create(r.ctx, r.url, client.BackupOptions{}))
		if time.Sleep(130 * time.Second); !r.finds("backup_stalled") {
			r.t.Fatal("no finding")
		}
	})
}

func TestCancelledScheduledBackupStaysStopped(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 500)
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 1, Rate: 64 << 10}))
		time.Sleep(65 * time.Second)
		r.ok(r.Cancel(r.ctx, r.jobs()[0]))
		if time.Sleep(50 * time.Second); len(r.jobs()) != 1 {
			r.t.Fatalf("%+v", r.jobs())
		}
	})
}

func TestManualBackupHidesNoFailureOfTheSchedule(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.store.Fail(vfs.OpWrite, 0, syscall.EIO)
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: "file:///elsewhere", Every: time.Hour, Keep: 1}))
		r.Await("it fails", func() bool { return r.finds("backup_failed") })
		r.store.Heal()
		if r.backUp(); !r.finds("backup_failed") {
			r.t.Fatal("the finding is gone")
		}
		time.Sleep(time.Second)
		if events := string(readFile(r.Disk(1), "data/events.jsonl")); strings.Count(events, `"backup_failed"`) != 1 || strings.Count(events, `"backup_done"`) != 1 {
			r.t.Fatal(events)
		}
	})
}

// withoutJournal lets a test stall the fsyncs of a single topic.
func withoutJournal(c *broker.Config, _ *broker.Env) { c.Journal = 0 }

// commitSlowly starts a commit whose marker takes d to land.
func (r *backupRig) commitSlowly(d time.Duration) (lands time.Time) {
	r.topic("t", "flush=sync")
	tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
	r.ok(tx.Begin())
	must(tx.Produce(r.ctx, keyed("t", 0)))
	lands = time.Now().Add(d)
	r.Disk(1).BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSync && strings.Contains(op.Name, "topics/t/") {
			time.Sleep(time.Until(lands))
		}
		return nil
	})
	go tx.Commit(r.ctx)
	time.Sleep(100 * time.Millisecond)
	return lands
}

func TestPauseIsBounded(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.commitSlowly(9 * time.Second)
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{}))
		time.Sleep(7 * time.Second)
		if j := r.jobs()[0]; j.PauseMillis != 150 || !strings.Contains(j.Error, "--max-pause") {
			r.t.Fatalf("%+v", j)
		}
		r.ok(r.Cancel(r.ctx, job))
		r.says(r.outcome(job, nil), "cancelled")
		r.says(r.outcome(r.Create(r.ctx, r.url, client.BackupOptions{MaxPause: time.Minute})), "longest pause")
		if j := r.wait(r.Create(r.ctx, r.url, client.BackupOptions{MaxPause: 2500 * time.Millisecond})); j.PauseMillis <= 150 {
			r.t.Fatalf("%+v", j)
		}
	}, withoutJournal)
}

func TestPlainWritesDoNotPause(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("plain")
		lands := r.commitSlowly(2 * time.Second)
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{MaxPause: 2500 * time.Millisecond}))
		for ; time.Now().Before(lands); time.Sleep(50 * time.Millisecond) {
			began := time.Now()
			if must(r.p.Produce(r.ctx, keyed("plain", 0))); time.Since(began) > 50*time.Millisecond {
				r.t.Fatalf("a write took %v", time.Since(began))
			}
		}
		if j := r.wait(job, nil); j.PauseMillis < 1000 {
			r.t.Fatalf("commits were not held meanwhile: %+v", j)
		}
	}, withoutJournal)
}
