package backup_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestOldRecordsSurviveTheirRestore(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.topic("t", "retention.age=5s")
		r.fill(0, 10)
		r.backUp()
		time.Sleep(10 * time.Second)
		kept := r.wait(r.restoreAs("u"))
		chosen := r.wait(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": "v"}, Settings: []wire.Setting{{Key: "retention.ms", Value: "6000"}}}))
		time.Sleep(15 * time.Second)
		r.want("u", 0, 10)
		if r.count("v") == 10 || !strings.Contains(kept.Warning, "raised by 1h") || !strings.Contains(chosen.Warning, "expire at once") {
			r.t.Fatalf("%d records; %q; %q", r.count("v"), kept.Warning, chosen.Warning)
		}
	})
}

func TestSealedTopicStaysSealed(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.topic("t", "mirror.role=sealed")
		r.backUp()
		if r.wait(r.restoreAs("u")); r.Broker(1).Image().Topic("u").Config.Mirror != coord.MirrorSealed {
			r.t.Fatal("clients may write")
		}
	})
}

// cancelWholeRestore damages a new backup of r, and gives up its restore into other.
func (r *rig) cancelWholeRestore(other *rig) {
	chunks := files(r.store, fmt.Sprintf("/backups/records/%s/%d-0", r.backUp().ID, r.Broker(1).Image().Topic("t").ID))
	r.flip(chunks[len(chunks)-1])
	job := must(other.restoreAll(""))
	r.says(other.outcome(job, nil), "blocked")
	r.ok(other.Cancel(r.ctx, job))
	r.says(other.outcome(job, nil), "cancelled")
}

func TestCancelledRestoreMakesWayForAnother(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		withRig(t, 1, func(r *rig) {
			transact := func(r *rig, key int) {
				tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
				r.ok(tx.Transact(r.ctx, func() error { _, err := tx.Schedule(r.ctx, keyed("t", key), time.Now()); return err }))
				r.Await("the delivery", func() bool { return r.count("t") == key+1 })
			}
			r.topic("t")
			transact(r, 0)
			good, other := r.backUp(), newRig(r.t, nodes, r.store)
			r.fill(1, 20)
			r.ok(r.c.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTopic, Name: "t", Bytes: 1 << 20}))
			r.cancelWholeRestore(other)
			other.wait(other.restoreAll(good.ID))
			for n := range nodes {
				other.CutPower(n + 1)
			}
			other.Restart()
			transact(other, 1)
			other.want("t", 0, 2)
			for item := range other.Broker(1).Image().Items("quotas", "") {
				r.t.Errorf("the cancelled restore has left the quota %q", item.Key)
			}

			unused := newRig(r.t, nodes, r.store)
			r.fill(20, 21)
			r.cancelWholeRestore(unused)
			unused.topic("t")
			transact(unused, 0)
		})
	}
}

func TestIDsOfTieredTopicsAreNotUsedTwice(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		r.topic("t", "tier=on")
		r.fill(0, 10)
		other := newRig(r.t, 1, r.store, tierAt("file:///new"))
		r.cancelWholeRestore(other)
		r.says(other.outcome(other.restoreAll("")), "empty data directories")
	}, tierAt("file:///tier"))
}

// Until the deleted topic's objects are purged, the second one would continue from its pointers.
func TestIDsOfDeletedTieredTopicsAreNotUsedTwice(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		id := r.topic("t", "tier=on")
		r.fill(0, 20)
		r.backUp()
		other := newRig(r.t, 1, r.store, tierAt("file:///new"))
		other.wait(other.restoreAll(""))
		r.ok(other.c.DeleteTopic(r.ctx, id))
		r.says(other.outcome(other.restoreAll("")), "empty data directories")
	}, tierAt("file:///tier"))
}

// The lost brokers are still members, and get replicas of the restored topic.
func TestRestoreAfterARecovery(t *testing.T) {
	f := func(minISR string, wayOut func(*rig, client.BackupJob) client.BackupJob) {
		withRig(t, 3, func(r *rig) {
			if minISR != "" {
				r.ok(r.c.Operator().AlterTopicDefaults(r.ctx, client.TopicChange{Set: []wire.Setting{{Key: "min.insync.replicas", Value: minISR}}}))
			}
			r.topic("t")
			r.fill(0, 5)
			r.backUp()
			r.Kill(3)
			r.recoverOnLast()
			job := must(r.restoreAs("u"))
			if wayOut != nil {
				time.Sleep(10 * time.Second)
				var resp wire.HealthResponse
				r.ok(r.Call(3, &wire.HealthRequest{}, &resp))
				r.says(fmt.Errorf("%v", resp.Findings), "restore with -r 1")
				job = wayOut(r, job)
			}
			r.wait(job, nil)
			r.want("u", 0, 5)
		})
	}
	f("", nil)
	f("2", func(r *rig, job client.BackupJob) client.BackupJob {
		r.Wipe(1)
		r.says(r.TryRestart(1), "start this broker again")
		r.Restart(1)
		return job
	})
	f("2", func(r *rig, job client.BackupJob) client.BackupJob {
		r.ok(r.Cancel(r.ctx, job))
		r.says(r.outcome(job, nil), "cancelled")
		return must(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": "u"}, Replication: 1}))
	})
}
