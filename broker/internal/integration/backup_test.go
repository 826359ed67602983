package integration

import (
	"bytes"
	"path"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestIncrementalBackupsOutliveEachOther(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		id := r.topic("t")
		r.fill(0, 30)
		first := r.backUp()
		r.fill(30, 32)
		must(r.c.Trim(r.ctx, "t", 0, 2))
		second := r.backUp()
		if third := r.backUp(); second.Bytes > first.Bytes/2 || third.Bytes != 0 {
			r.t.Fatalf("uploaded %d, %d and %d bytes", first.Bytes, second.Bytes, third.Bytes)
		}
		r.ok(r.c.DeleteTopic(r.ctx, id))
		r.wait(r.Delete(r.ctx, r.url, first.ID))
		r.wait(r.Verify(r.ctx, r.url, second.ID, 0))

		other := newBackupRig(r.t, 3, r.store)
		other.wait(other.restoreAll(""))
		other.want("t", 2, 32)
		other.says(other.outcome(other.restoreAll("")), "not empty")
		other.backUp()
		other.says(other.outcome(other.restoreAs("u")), "--id")
		for _, b := range must(other.List(r.ctx, r.url)) {
			other.wait(other.Delete(r.ctx, r.url, b.ID))
		}
		if left := files(r.store, "/"); left != nil {
			r.t.Fatal(left)
		}
	})
}

func TestRemovalDuringUpload(t *testing.T) {
	testenv.Long(t)
	f := func(name, setting string, from, to int, disturb func(*backupRig)) {
		t.Run(name, func(t *testing.T) {
			withBackupRig(t, 1, func(r *backupRig) {
				r.topic("t", strings.Fields(setting)...)
				r.fill(0, 80)
				job := r.startSlowly()
				disturb(r)
				r.wait(job, nil)
				r.wait(r.restoreAs("u"))
				r.want("u", from, to)
			}, tierAt("file:///tier"))
		})
	}
	f("retention waits", "retention.bytes=900kB", 0, 80, func(r *backupRig) { r.fill(80, 200) })
	f("tiered retention waits", "retention.bytes=900kB tier=on local.retention.bytes=1", 0, 80, func(r *backupRig) { r.fill(80, 200) })
	f("compaction waits", "cleanup.policy=compact compaction.max.lag=100ms", 0, 80, func(r *backupRig) { r.fill(40, 90) })
	f("a trim costs a new cut", "", 70, 85, func(r *backupRig) {
		r.fill(80, 85)
		must(r.c.Trim(r.ctx, "t", 0, 70))
	})
	f("so does a purge", "", 70, 80, func(r *backupRig) {
		must(r.c.Trim(r.ctx, "t", 0, 70))
		r.ok(r.Call(1, &wire.PurgeRequest{ID: wire.PartitionID{Topic: r.Broker(1).Image().Topic("t").ID}}, new(wire.PurgeResponse)))
	})
	f("so does a deletion", "", 5, 9, func(r *backupRig) {
		r.ok(r.c.DeleteTopic(r.ctx, r.Broker(1).Image().Topic("t").ID))
		r.connect(client.Options{})
		r.topic("t")
		r.fill(5, 9)
	})
	f("so does turning compaction on", "", 0, 85, func(r *backupRig) {
		r.fill(80, 85)
		r.ok(r.c.AlterTopic(r.ctx, "t", client.TopicChange{Set: []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}}))
	})
	f("the trim of a compacted topic waits", "cleanup.policy=compact", 0, 80, func(r *backupRig) { must(r.c.Trim(r.ctx, "t", 0, 70)) })
	f("a restart keeps the cut", "", 0, 80, func(r *backupRig) {
		r.fill(80, 85)
		r.Kill(1)
		r.Restart(1)
	})
}

func tierAt(url string) testcluster.Option {
	return func(c *broker.Config, _ *broker.Env) { c.TierURL = url }
}

func TestRewrittenLogIsNotShared(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "cleanup.policy=compact", "tombstone.retention=0s")
		r.fill(0, 20)
		r.backUp()
		must(r.p.Produce(r.ctx, client.Record{Topic: "t", Key: []byte("0")}))
		must(r.c.CompactTopic(r.ctx, "t"))
		time.Sleep(5 * time.Second)
		r.want("t", 1, 20)
		r.backUp()
		r.wait(r.restoreAs("u"))
		r.want("u", 1, 20)
	})
}

func TestLostRecordsAreNotShared(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t", Settings: settingsFrom("flush=async", "flush.interval=1h")}))
		r.fill(100, 110)
		r.backUp()
		r.CutPower(1)
		r.Restart(1)
		r.connect(client.Options{})
		r.fill(0, 10)
		r.want("t", 0, 10)
		r.backUp()
		r.wait(r.restoreAs("u"))
		r.want("u", 0, 10)
	})
}

func TestUnreplicatedRecordsAreIncluded(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		id := wire.PartitionID{Topic: r.topic("t", "flush=sync")}
		r.fill(0, 1)
		follower := int(r.Broker(1).Image().Partition(id).Leader)%3 + 1
		r.Disk(follower).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.Contains(op.Name, "topics/t/") {
				time.Sleep(500 * time.Millisecond)
			}
			return nil
		})
		must(must(r.c.NewProducer(client.ProducerOptions{Acks: client.AcksLeader})).Produce(r.ctx, keyed("t", 1)))
		r.backUp()
		r.wait(r.restoreAs("u"))
		r.want("u", 0, 2)
	})
}

func TestTrimInsideBatch(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		must(r.p.ProduceAt(r.ctx, 0, keyed("t", 0), keyed("t", 1), keyed("t", 2)))
		first := r.backUp()
		must(r.c.Trim(r.ctx, "t", 0, 1))
		r.backUp()
		r.wait(r.Delete(r.ctx, r.url, first.ID))
		for _, name := range files(r.store, "/") {
			if bytes.Contains(readFile(r.store, name), []byte("value-0")) {
				r.t.Fatalf("%s holds the trimmed record", name)
			}
		}
		r.wait(r.restoreAs("u"))
		must(r.p.Produce(r.ctx, keyed("u", 3))) // by a producer that the old records name
		r.want("u", 1, 4)
	})
}

func TestTieredRecordsAreCopied(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t", "tier=on", "local.retention.bytes=1")
		r.fill(0, 20)
		time.Sleep(4 * time.Second)
		must(r.c.Trim(r.ctx, "t", 0, 4))
		r.backUp()
		r.ok(r.store.RemoveAll("/tier"))
		same := newBackupRig(r.t, 3, r.store, tierAt("file:///tier"))
		same.says(same.outcome(same.restoreAll("")), "new prefix")
		for _, url := range []string{"", "file:///new"} {
			other := newBackupRig(r.t, 1, r.store, tierAt(url))
			other.wait(other.restoreAll(""))
			time.Sleep(3 * time.Second)
			other.want("t", 4, 20)
		}
	}, tierAt("file:///tier"))
}

func TestDamageIsNamed(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 12)
		job := r.backUp()
		for _, name := range files(r.store, "/backups") {
			good := readFile(r.store, name)
			key, _, _ := strings.Cut(strings.TrimPrefix(name, "/backups/"), "manifest-")
			r.ok(r.store.Remove(name))
			r.says(r.outcome(r.Verify(r.ctx, r.url, job.ID, 0)), key)
			r.says(r.outcome(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{ID: job.ID, Topics: map[string]string{"t": "u"}})), key)
			r.ok(storage.ReplaceFile(r.store, name, good))
		}

		name := files(r.store, "/backups/records")[1]
		r.flip(name)
		r.says(r.outcome(r.Verify(r.ctx, r.url, "", 0)), path.Base(name))
		job = must(r.restoreAs("u"))
		r.says(r.outcome(job, nil), path.Base(name))
		if keys, _, err := r.read("u"); err == nil || keys != nil || !r.finds("restore_blocked") {
			r.t.Fatalf("read %v, %v from half a topic", keys, err)
		}
		r.says(r.c.AlterTopic(r.ctx, "u", client.TopicChange{Unset: []string{"mirror.role"}}), "backup restore")
		r.ok(r.Cancel(r.ctx, job))
		r.says(r.outcome(job, nil), "cancelled")

		job = must(r.restoreAs("u"))
		r.says(r.outcome(job, nil), "blocked")
		r.flip(name)
		time.Sleep(15 * time.Second)
		r.wait(job, nil)
		r.want("u", 0, 12)

		r.ok(r.store.Remove(files(r.store, "/backups/records/"+r.backUp().ID)[0]))
		r.wait(r.Verify(r.ctx, r.url, r.backUp().ID, 0))
	})
}

func TestDeletionSparesAnotherClustersRunningBackup(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 20)
		parent, other := r.backUp(), newBackupRig(r.t, 1, r.store)
		r.fill(20, 60)
		job := r.startSlowly()
		r.says(r.outcome(r.Delete(r.ctx, r.url, parent.ID)), "one job at a time")
		r.says(other.outcome(other.Delete(r.ctx, r.url, parent.ID)), "may be running")
		r.wait(r.Verify(r.ctx, r.url, r.wait(job, nil).ID, 0))
	})
}

func TestCancelLeavesNothing(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 40)
		job := r.startSlowly()
		time.Sleep(time.Second)
		r.ok(r.Cancel(r.ctx, job))
		if r.says(r.outcome(job, nil), "cancelled"); files(r.store, "/") != nil {
			r.t.Fatal(files(r.store, "/"))
		}
	})
}

func TestSchedule(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		manual := r.backUp()
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 2}))
		time.Sleep(130 * time.Second)
		r.store.Fail(vfs.OpWrite, 0, syscall.EIO)
		time.Sleep(2 * time.Minute)
		all := must(r.List(r.ctx, r.url))
		if len(all) != 3 || all[0].ID != manual.ID || all[1].Time < manual.Started+60_000 || !r.finds("backup_failed") || !r.finds("backup_overdue") {
			r.t.Fatalf("%+v", all)
		}
		r.store.Heal()
		if time.Sleep(time.Minute); r.finds("backup_failed") || r.finds("backup_overdue") {
			r.t.Fatal("the findings stay")
		}
	})
}

func TestRefusals(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		for url, want := range map[string]string{"/backups": "s3://bucket", "file:///backups/../x": "backup-root", "file:///backups2": "backup-root", "file:///backups/%2e%2e/x": "backup-root"} {
			r.says(r.outcome(r.Create(r.ctx, url, client.BackupOptions{})), want)
		}
		r.says(r.outcome(r.Delete(r.ctx, r.url, "../x")), "not the id")
		r.says(r.outcome(r.restoreAll("")), "no backup")
		r.backUp()
		r.says(r.outcome(r.restoreAs("u")), "has no topic")
		r.topic("t")
		r.backUp()
		r.says(r.outcome(r.restoreAs("")), "exists")
		r.says(r.outcome(r.restoreAs("a/b")), "cannot name")
		_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "u", Settings: []wire.Setting{{Key: "mirror.role", Value: "restoring"}}})
		r.says(err, "backup restore")
	}, func(c *broker.Config, _ *broker.Env) { c.BackupRoot = location })
}

func TestRestoreKeepsGrowthsAndFencesProducers(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
		r.ok(r.c.Operator().AddPartitionsOn(r.ctx, "t", 2, nil, false))
		r.ok(tx.Begin())
		must(tx.Produce(r.ctx, keyed("t", 0)))
		r.backUp()
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(""))
		other.want("t", 0, 0)
		if a, b := r.Broker(1).Image().Topic("t"), other.Broker(1).Image().Topic("t"); a.Config != b.Config || !reflect.DeepEqual(a.Growths, b.Growths) {
			r.t.Fatalf("%+v is restored as %+v", a, b)
		}
		time.Sleep(time.Second)
		old := must(r.c.DescribeTxn(r.ctx, "tx")).Producer
		if err := other.Call(1, &wire.InitTxnRequest{Producer: old, TimeoutMillis: 1000}, new(wire.InitTxnResponse)); wire.CodeOf(err) != wire.CodeFencedProducer {
			r.t.Fatalf("the old producer got %v", err)
		}
	})
}
