package integration

import (
	"crypto/rand"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// These tests recover the quorum from metadata that shows a finished job as running.

// recoverOnLast gives up brokers 1 and 2, and continues with the stopped broker 3.
func (r *backupRig) recoverOnLast() {
	r.Kill(1)
	r.Kill(2)
	env := broker.Env{FS: r.Disk(3), Now: mem.NewClock().Now, NewID: func() (id wire.UUID) { rand.Read(id[:]); return id }}
	r.ok(broker.RecoverIn(r.ctx, []string{"--data-dir", "data", "--yes"}, env, io.Discard))
	r.Restart(3)
	r.connect(client.Options{})
}

// holdCleanUp makes the clean-up of a complete backup wait until open is closed.
func (r *backupRig) holdCleanUp() (open chan struct{}) {
	open = make(chan struct{})
	r.store.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, "plan-00000001") {
			select {
			case <-open:
			case <-r.ctx.Done():
			}
		}
		return nil
	})
	return open
}

func (r *backupRig) awaitManifest() {
	r.Await("a backup is complete", func() bool {
		return slices.ContainsFunc(files(r.store, "/backups/backups"), func(name string) bool { return strings.Contains(name, "/manifest-") })
	})
	time.Sleep(time.Second)
}

// The survivor's metadata ends while the backup is still starting.
func TestRecoveryDoesNotReplaceACompleteBackup(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 5)
		open := make(chan struct{})
		r.store.BeforeOp(func(vfs.Op) error { <-open; return nil })
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{}))
		time.Sleep(time.Second)
		r.Kill(3)
		r.fill(5, 10)
		close(open)
		r.wait(job, nil)
		r.recoverOnLast()
		r.wait(job, nil)
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAs("before"))
		other.want("before", 0, 10)

		r.fill(5, 7)
		r.backUp()
		r.wait(r.restoreAs("after"))
		r.want("after", 0, 7)
	})
}

// The revived job waits for a lost partition, and is in the way of that partition's restore.
func TestCancelAfterARecoverySparesACompleteBackup(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		id := wire.PartitionID{Topic: r.topic("t")}
		r.ok(r.c.MovePartitions(r.ctx, []wire.PartitionMove{{ID: id, Replicas: []wire.NodeID{1, 2}}}, false))
		r.Await("the move ends", func() bool { p := r.Broker(3).Image().Partition(id); return p != nil && !p.HasReplica(3) })
		r.fill(0, 20)
		r.holdCleanUp()
		job := r.startSlowly()
		time.Sleep(time.Second)
		r.Kill(3)
		r.awaitManifest()
		r.recoverOnLast()
		r.store.BeforeOp(nil)
		r.Await("it waits", func() bool { return strings.Contains(r.jobs()[0].Error, "has no leader") })
		r.ok(r.Cancel(r.ctx, job))
		r.says(r.outcome(job, nil), "cancelled")
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAs("u"))
		other.want("u", 0, 20)
	})
}

// The survivor's metadata ends during the clean-up of a backup that retention has deleted since.
func TestRevivedRetentionSparesLaterBackups(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t")
		open := r.holdCleanUp()
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 1}))
		r.awaitManifest()
		r.Kill(3)
		close(open)
		r.fill(0, 5)
		time.Sleep(70 * time.Second)
		r.recoverOnLast()
		r.wait(r.jobs()[0], nil)
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAs("u"))
		other.want("u", 0, 5)
	})
}

// Broker 3's metadata ends during the restore, and broker 4 has what was written afterwards.
func TestCancelOfARevivedRestoreKeepsLaterWrites(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.Join()
		id := r.topic("t")
		r.fill(0, 20)
		r.backUp()
		r.ok(r.c.DeleteTopic(r.ctx, id))
		options := client.BackupRestoreOptions{Topics: map[string]string{"t": "u"}, Replication: 4, Rate: 256 << 10}
		job := must(r.Restore(r.ctx, r.url, options))
		r.Await("the topic exists", func() bool { return r.Broker(3).Image().Topic("u") != nil })
		r.Kill(3)
		r.wait(job, nil)
		must(r.p.Produce(r.ctx, keyed("u", 20)))
		r.Kill(4)
		r.recoverOnLast()
		r.ok(r.Cancel(r.ctx, job))
		r.says(r.outcome(job, nil), "cancelled")
		r.says(r.TryRestart(4), "start this broker again")
		r.Restart(4)
		r.want("u", 0, 21)
		if got := r.jobs()[0].Warning; !strings.Contains(got, "sealed") {
			r.t.Errorf("got the warning %q, want one about the sealed topic", got)
		}
	})
}

func TestOldVotersLeaveBackupsAlone(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 1}))
		r.awaitManifest()
		r.Kill(3)
		r.recoverOnLast()
		time.Sleep(2 * time.Second)
		r.Kill(3)
		want := files(r.store, "/")
		time.Sleep(time.Minute)
		r.Restart(1, 2)
		r.connect(client.Options{})
		time.Sleep(3 * time.Second)
		r.says(r.outcome(r.Delete(r.ctx, r.url, must(r.List(r.ctx, r.url))[0].ID)), "taken over")
		if got := files(r.store, "/"); !slices.Equal(got, want) {
			r.t.Errorf("the store has %v, want %v", got, want)
		}
	})
}

func TestScheduleKeepsTheLastBackupBeforeALoss(t *testing.T) {
	for _, loss := range []string{"power cut", "directories put back"} {
		t.Run(loss, func(t *testing.T) {
			withBackupRig(t, 1, func(r *backupRig) {
				r.topic("t", "flush=async")
				r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 1}))
				r.awaitManifest()
				putBack := r.Backup()
				r.fill(0, 5)
				time.Sleep(65 * time.Second)
				good := r.jobs()[0].ID
				if loss == "power cut" {
					r.CutPower(1)
					r.Restart(1)
				} else {
					putBack()
				}
				time.Sleep(2 * time.Minute)
				if got := must(r.List(r.ctx, r.url)); len(got) != 2 || got[0].ID != good {
					r.t.Fatalf("got %+v, want %s and the newest", got, good)
				}
				r.wait(r.Verify(r.ctx, r.url, good, 0))
			})
		})
	}
}
