package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/objstore/s3test"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
)

var s3Servers = s3test.Servers{MinIO: testenv.MinIO, User: testenv.MinIOUser, Password: testenv.MinIOPassword}

// backedUpTo returns a cluster whose topic "t" is in one backup.
func backedUpTo(t *testing.T, b *s3test.Bucket, adapt ...testcluster.Option) (*backupRig, client.BackupJob) {
	r := newBackupRig(t, 1, nil, append(adapt, func(c *broker.Config, _ *broker.Env) { c.BackupEndpoint, c.BackupRoot = b.Endpoint, b.URL })...)
	r.url = b.URL
	r.topic("t")
	r.fill(0, 12)
	return r, r.backUp()
}

// wantBackup takes a backup, and checks it after the deletion of its parent.
func (r *backupRig) wantBackup(parent client.BackupJob, newBytes int64, warning string) client.BackupJob {
	r.t.Helper()
	job := r.backUp()
	if job.Bytes != newBytes || !strings.Contains(job.Warning, warning) || warning == "" && job.Warning != "" {
		r.t.Errorf("got %d new bytes and the warning %q, want %d and %q", job.Bytes, job.Warning, newBytes, warning)
	}
	r.wait(r.Delete(r.ctx, r.url, parent.ID))
	r.wait(r.Verify(r.ctx, r.url, job.ID, 0))
	return job
}

func TestBucketLocksAllOfANewBackup(t *testing.T) {
	s3Servers.Each(t, func(t *testing.T, b *s3test.Bucket) {
		r, job := backedUpTo(t, b)
		full, store := job.Bytes, must(objstore.Open(objstore.Config{URL: b.URL, Endpoint: b.Endpoint}))
		wantLocked := func(days int) {
			t.Helper()
			for o, err := range store.List(r.ctx, "") {
				r.ok(err)
				if lock := must(store.Lifetime(r.ctx, o.Key)).Lock; time.Until(lock.Until).Round(time.Hour) != time.Duration(days)*24*time.Hour {
					t.Errorf("%s has the lock %v, want %d days", o.Key, lock, days)
				}
			}
		}
		for _, days := range []int{1, 2} { // the shared objects have no lock, and then a shorter one
			b.LockFor(days)
			job = r.wantBackup(job, 0, "")
			wantLocked(days)
		}
		b.LockFor(3)
		r.wait(r.Create(r.ctx, r.url, client.BackupOptions{DryRun: true}))
		wantLocked(2)

		b.Refuse("PUT.*retention=", "AccessDenied")
		r.wantBackup(job, full, "s3:PutObjectRetention")
		wantLocked(3)
		r.wait(r.restoreAs("copy"))
		r.want("copy", 0, 12)
	})
}

func TestBucketRulesThatPreventSharing(t *testing.T) {
	testenv.Medium(t)
	s3Servers.Each(t, func(t *testing.T, b *s3test.Bucket) {
		r, job := backedUpTo(t, b)
		full := job.Bytes
		job = r.wantBackup(job, 0, "")

		b.Refuse("GET.*retention=", "AccessDenied")
		job = r.wantBackup(job, full, "s3:GetObjectRetention")

		b.Refuse("GET /locked/records/"+job.ID, "InvalidObjectState")
		skipping := client.BackupRestoreOptions{Topics: map[string]string{"t": "copy"}, SkipDamaged: true}
		r.says(r.outcome(r.Restore(r.ctx, r.url, skipping)), "has archived")
		job = r.wantBackup(job, full, "has archived")

		b.Refuse("GET /locked/backups/"+job.ID, "InvalidObjectState")
		job = r.wantBackup(job, full, "has archived")

		b.Expire("records/" + job.ID)
		job = r.wantBackup(job, full, "a lifecycle rule expires them")

		b.Expire("backups/")
		r.wantBackup(job, 0, "deletes this backup on 20")
	})
}

func TestBucketKeepsADeletedBackupsKeyInUse(t *testing.T) {
	s3Servers.Each(t, func(t *testing.T, b *s3test.Bucket) {
		b.LockFor(1)
		keys := keysOf("a")
		r, job := backedUpTo(t, b, keys.configure)
		r.wait(r.Delete(r.ctx, r.url, job.ID))
		all, _, err := r.c.Operator().StoreKeys(r.ctx, r.url)
		if err != nil || len(all) != 1 || all[0].HiddenUnknown || all[0].BackupObjects == 0 || all[0].HiddenObjects != all[0].BackupObjects {
			t.Fatalf("got %+v, %v; want a key with only hidden objects", all, err)
		}
		keys.set(r, "ba", 1)
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: time.Hour, Keep: 1}))
		keys.set(r, "b", 1)
		r.keyFinding("deleted objects that the bucket keeps")

		b.Refuse("versions=", "AccessDenied")
		all, _, err = r.c.Operator().StoreKeys(r.ctx, r.url)
		if err != nil || len(all) != 2 || !all[0].HiddenUnknown || !all[1].HiddenUnknown {
			t.Fatalf("got %+v, %v; want both keys, with unknown hidden objects", all, err)
		}
	})
}
