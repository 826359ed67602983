package integration

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// auditedInStore gives a cluster a trail, the shared tier, and ids of its own.
func auditedInStore(seed byte) testcluster.Option {
	var ids atomic.Int32
	return func(c *broker.Config, env *broker.Env) {
		c.Audit, c.TierURL = true, "file:///tier"
		env.NewID = func() wire.UUID { n := ids.Add(1); return wire.UUID{seed, byte(n), byte(n >> 8)} }
	}
}

// verifiedTrail returns the trail, which must contain each of at least one stored head.
func (r *backupRig) verifiedTrail() (text string) {
	r.t.Helper()
	time.Sleep(62 * time.Second)
	heads := must(r.c.Operator().AuditHeads(r.ctx))
	stored := len(heads)
	var chain wire.AuditChain
	r.ok(r.c.ReadAudit(r.ctx, time.Time{}, func(line []byte) error {
		err := chain.Next(line)
		heads = slices.DeleteFunc(heads, func(h wire.AuditChain) bool { return h == chain })
		text += string(line) + "\n"
		return err
	}))
	if stored == 0 || len(heads) > 0 {
		r.t.Fatalf("of %d stored heads, the trail lacks %v", stored, heads)
	}
	return text
}

func TestTieredTrailIsRestoredBesideANewChain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		old := newBackupRig(t, 1, store, auditedInStore(1))
		old.topic("t")
		time.Sleep(time.Second)
		tiered := []wire.Setting{{Key: "tier", Value: "on"}, {Key: "segment.age", Value: "1s"}, {Key: "local.retention.bytes", Value: "1"}}
		old.ok(old.c.AlterTopic(old.ctx, "@audit", client.TopicChange{Set: tiered}))
		before := old.verifiedTrail()
		backup := old.backUp()
		if trail := old.verifiedTrail(); !strings.Contains(trail, `"outcome":"ok","detail":"create `+backup.ID) {
			t.Errorf("the end of the backup is missing from\n%s", trail)
		}

		restored := newBackupRig(t, 1, store, auditedInStore(2))
		restored.wait(restored.restoreAll(backup.ID))
		restored.verifiedTrail()
		_, lines, err := restored.read("_audit." + backup.ID)
		if got := strings.Join(lines, "\n"); err != nil || !strings.HasPrefix(got, before) {
			t.Errorf("got the restored trail\n%s\nand %v, want it to begin with\n%s", got, err, before)
		}
	})
}
