package backup_test

import (
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestDenialCoversRestoredCopies(t *testing.T) {
	withRig(t, 1, func(r *rig) {
		retries := wire.RetryTopic("g", "t")
		for _, name := range []string{"t", "other", "_dlq.g", retries} {
			r.topic(name)
		}
		r.topic("later", "delay.target=t")
		r.backUp()
		names := map[string]string{
			"t": "old", "_dlq.g": "letters", retries: "retries", "later": "waiting", "other": "open",
		}

		second := newRig(r.t, 1, r.store)
		second.wait(second.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: names}))
		second.ok(second.c.CreateACLs(r.ctx,
			wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "*", Op: wire.OpRead},
			wire.ACL{Principal: "ann", Type: wire.ResourceTopic, Name: "t", Op: wire.OpRead, Deny: true}))
		third := newRig(r.t, 1, r.store)
		second.url, third.url = r.url+"-second", r.url+"-second"
		second.backUp()
		third.wait(third.restoreAll(""))

		for cluster, r := range map[string]*rig{"restored topics": second, "their restored cluster": third} {
			for _, name := range names {
				req := wire.CheckACLRequest{Principal: "ann", Type: wire.ResourceTopic, Name: name, Op: wire.OpRead}
				if got, want := must(r.c.CheckACL(r.ctx, req)).Allowed, name == "open"; got != want {
					r.t.Errorf("%s: reading %s is allowed: got %t, want %t", cluster, name, got, want)
				}
			}
		}
	})
}
