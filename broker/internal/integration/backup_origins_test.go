package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestDenialCoversRestoredCopies(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		retries := wire.RetryTopic("g", "t")
		for _, name := range []string{"t", "other", "_dlq.g", retries} {
			r.topic(name)
		}
		r.topic("later", "delay.target=t")
		r.backUp()
		names := map[string]string{
			"t": "old", "_dlq.g": "letters", retries: "retries", "later": "waiting", "other": "open",
		}

		second := newBackupRig(r.t, 1, r.store)
		second.wait(second.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: names}))
		second.ok(second.c.CreateACLs(r.ctx,
			wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "*", Op: wire.OpRead},
			wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead, Deny: true}))
		third := newBackupRig(r.t, 1, r.store)
		second.url, third.url = r.url+"-second", r.url+"-second"
		second.backUp()
		third.wait(third.restoreAll(""))

		for cluster, r := range map[string]*backupRig{"restored topics": second, "their restored cluster": third} {
			for _, name := range names {
				req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: name, Op: wire.OpRead}
				if got, want := must(r.c.CheckACL(r.ctx, req)).Allowed, name == "open"; got != want {
					r.t.Errorf("%s: reading %s is allowed: got %t, want %t", cluster, name, got, want)
				}
			}
		}
	})
}

func TestBackupsKeepOriginsOfDeletedTopics(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		original := r.topic("t")
		time.Sleep(time.Second) // so that no other topic has its time of creation
		open := []string{"a", "b", "c", "d", "e", "f", "g", "h"}
		for _, name := range open {
			r.topic(name)
		}
		r.backUp()
		r.wait(r.restoreAs("old"))
		r.ok(r.c.DeleteTopic(r.ctx, original))
		r.backUp()
		for kind, names := range map[string]map[string]string{"whole": nil, "single": {"old": "", "a": ""}} {
			to := newBackupRig(r.t, 1, r.store)
			to.wait(to.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: names}))
			to.ok(to.c.CreateACLs(r.ctx,
				wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "*", Op: wire.OpRead},
				wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead, Deny: true}))
			for _, name := range append(open, "old") {
				req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: name, Op: wire.OpRead}
				if got, want := must(to.c.CheckACL(r.ctx, req)).Allowed, name != "old"; got != want {
					r.t.Errorf("%s restore: reading %s is allowed: got %t, want %t", kind, name, got, want)
				}
			}
		}
	})
}
