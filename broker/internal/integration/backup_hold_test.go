package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestRestoreBringsHoldsBack(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 30)
		must(r.c.Trim(r.ctx, "t", 0, 1))
		keys, _, err := r.read("t")
		r.ok(err)
		want := client.Hold{Open: true, Until: time.Now().Add(time.Hour).Truncate(time.Second).UTC()}
		r.ok(r.c.Operator().HoldTopic(r.ctx, "t", want.Until))
		r.ok(r.c.Operator().HoldTopic(r.ctx, "t", time.Time{}))
		r.backUp()

		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(""))
		restored := must(other.c.DescribeTopics(r.ctx, "t"))[0]
		if got := client.HoldOf(restored); got != want {
			r.t.Errorf("got the hold %+v, want %+v", got, want)
		}
		if got, _, err := other.read("t"); err != nil || len(got) != len(keys) || restored.Partitions[0].Start != 1 {
			r.t.Errorf("got %d records from offset %d and %v, want %d from 1", len(got), restored.Partitions[0].Start, err, len(keys))
		}
		other.says(other.c.DeleteTopic(r.ctx, restored.ID), "on hold")
	})
}

func TestScratchRestores(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "tier=on", "protected=true", "backlog.groups=payments", "backlog.bytes=1GiB", "hold=on")
		for _, name := range []string{"t", "@audit"} {
			time.Sleep(time.Second)
			r.ok(r.c.Operator().HoldTopic(r.ctx, name, time.Now().AddDate(7, 0, 0)))
		}
		r.upload(0, 12)
		r.backUp()
		o := client.BackupRestoreOptions{Topics: map[string]string{"t": "copy"}, DryRun: true}
		warning := r.wait(r.Restore(r.ctx, r.url, o)).Warning
		for _, want := range []string{"--scratch", "copy ", "backlog.groups payments", "hold is released", "by anyone before"} {
			if !strings.Contains(warning, want) {
				r.t.Errorf("the warning %q lacks %q", warning, want)
			}
		}
		discard := func(in *backupRig, name string, job client.BackupJob) {
			topic := in.Broker(1).Image().Topic(name)
			if text := fmt.Sprint(topic.Settings); strings.Contains(text, "payments") || job.Warning != "" {
				r.t.Errorf("%s has the settings %s and the warning %q", name, text, job.Warning)
			}
			in.ok(in.c.DeleteTopic(r.ctx, topic.ID))
		}
		o.DryRun, o.Scratch = false, true
		discard(r, "copy", r.wait(r.Restore(r.ctx, r.url, o)))
		if got := must(r.RestoreWarning(r.ctx, r.url, client.BackupRestoreOptions{Scratch: true})); got != "" {
			r.t.Errorf("a scratch copy of the cluster has the warning %q", got)
		}

		other := newBackupRig(r.t, 1, r.store, tiering)
		_, _, err := other.c.RestoreTopic(r.ctx, "t", client.RestoreOptions{Scratch: true})
		other.ok(err)
		discard(other, "t", client.BackupJob{})

		// The stored settings still have the hold, so it was Scratch that left it out.
		time.Sleep(time.Minute) // for the purge of the copy
		id, _, err := other.c.RestoreTopic(r.ctx, "t", client.RestoreOptions{Settings: []wire.Setting{{Key: "protected", Value: "false"}}})
		other.ok(err)
		other.says(other.c.DeleteTopic(r.ctx, id), "on hold")
	}, auditedInStore(1))
}
