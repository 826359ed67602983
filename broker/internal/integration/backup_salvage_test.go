package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/storage/vfs"
)

// A new cut reuses the holes of the first, whose index knew nothing of later aborts.
func TestHoleExposesNoTransactionAbortedBeforeANewCut(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		slow := r.topic("slow")
		for range 50 {
			must(r.p.Produce(r.ctx, client.Record{Topic: "slow", Value: make([]byte, 10_000)}))
		}
		tx := must(r.c.NewTxnProducer(r.ctx, "a", client.TxnOptions{}))
		r.ok(tx.Begin())
		must(tx.Produce(r.ctx, keyed("t", 0)))
		must(r.p.Produce(r.ctx, keyed("t", 1)))
		must(r.p.Produce(r.ctx, keyed("t", 2)))
		r.damage(r.Disk(1), ".", 1, false)
		job := must(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true, Rate: 64 << 10}))
		isHole := func(name string) bool { return strings.HasSuffix(name, "-lost") }
		r.Await("the hole is stored", func() bool { return slices.ContainsFunc(files(r.store, "/backups"), isHole) })
		r.ok(tx.Abort(r.ctx))
		r.ok(r.c.DeleteTopic(r.ctx, slow))
		r.wait(job, nil)
		r.salvage("1-1", "2")
	})
}

func TestSkipDamagedKeepsEveryIntactBatch(t *testing.T) {
	const evicted, alsoLocal = "local.retention.age=1s", "local.retention.age=1h"
	for _, c := range []struct {
		name, retention string
		damage          func(*backupRig)
		holes, want     string
	}{
		{"header in a tiered block", evicted, func(r *backupRig) { r.damage(r.store, "/tier", 1, true) },
			"1-1", "0 2 3 4 5 6"},
		{"local batch with a tiered copy", alsoLocal, func(r *backupRig) { r.damage(r.Disk(1), ".", 1, false) },
			"", "0 1 2 3 4 5 6"},
		{"batch damaged in both places", alsoLocal, func(r *backupRig) {
			r.damage(r.Disk(1), ".", 0, true)
			r.damage(r.Disk(1), ".", 1, true)
			r.damage(r.store, "/tier", 0, false)
		}, "0-0", "1 2 3 4 5 6"},
		{"tiered manifest over local records", "local.retention.bytes=32KiB", func(r *backupRig) {
			for _, name := range files(r.store, "/tier") {
				if strings.HasSuffix(name, ".manifest") {
					r.ok(r.store.Remove(name))
				}
			}
			r.Stop(1) // it has cached the manifest
			r.Restart(1)
		}, "0-2", "3 4 5 6"},
	} {
		t.Run(c.name, func(t *testing.T) {
			withBackupRig(t, 1, func(r *backupRig) {
				r.topic("t", "tier=on", c.retention)
				r.fill(0, 7)
				time.Sleep(time.Minute)
				c.damage(r)
				r.wait(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true}))
				r.salvage(c.holes, c.want)
			}, tierAt("file:///tier"))
		})
	}
}

func TestSkipDamagedReadsATruncatedObject(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.play(". . .")
		r.backUp()
		f := must(r.store.Open(files(r.store, "/backups/records")[0], vfs.ReadWrite))
		r.ok(f.Truncate(must(f.Size()) - 1))
		r.ok(f.Close())
		r.salvage("2-2", "0 1")
	})
}

func TestBackupWithHolesIsNotTheLastBeforeALoss(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "flush=async", "flush.interval=1h")
		r.play(". . .")
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Minute, Keep: 1}))
		time.Sleep(10 * time.Second)
		whole := r.jobs()[0].ID
		r.damage(r.Disk(1), ".", 1, false)
		r.wantHoles(r.wait(r.Create(r.ctx, r.url, client.BackupOptions{SkipDamaged: true, Full: true})), "1-1")
		r.CutPower(1)
		r.Restart(1)
		time.Sleep(time.Minute)
		if got := r.jobs()[0]; !strings.Contains(got.Warning, whole) {
			r.t.Errorf("got %+v, want a warning that %s stays", got, whole)
		}
		r.wait(r.Verify(r.ctx, r.url, whole, 0))
	})
}
