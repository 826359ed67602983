package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestDelayTopicBetweenTargetsRepeatsNothing(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		send := func(r *backupRig, key int) {
			record := keyed("later", key)
			record.Headers = []wire.Header{{Key: []byte("delay"), Value: []byte("0")}}
			must(r.p.Produce(r.ctx, record))
		}
		first := r.topic("first")
		r.topic("second")
		r.topic("later", "delay.target=first")
		time.Sleep(2200 * time.Millisecond)
		send(r, 0)
		time.Sleep(50 * time.Millisecond) // it is taken, but not trimmed
		r.want("first", 0, 1)
		r.ok(r.Call(1, &wire.DeleteTopicRequest{ID: first}, new(wire.DeleteTopicResponse)))
		backup := r.backUp()

		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(backup.ID))
		change := client.TopicChange{Set: []wire.Setting{{Key: "delay.target", Value: "second"}}}
		other.ok(other.c.AlterTopic(r.ctx, "later", change))
		send(other, 1)
		time.Sleep(5 * time.Second)
		other.want("second", 1, 2)
	})
}

func TestBackupKeepsCancellations(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		var records []client.DelayedRecord
		for _, key := range []int{0, 9, 1} {
			records = append(records, client.DelayedRecord{Record: keyed("t", key), After: 30 * time.Second})
		}
		must(r.p.ScheduleAll(r.ctx, records))
		must(r.c.CancelDelaysByKey(r.ctx, "t", records[1].Key))
		open := must(r.c.NewTxnProducer(r.ctx, "open", client.TxnOptions{Timeout: 20 * time.Second}))
		defer open.Close()
		r.ok(open.Begin())
		must(open.CancelDelaysByKey(r.ctx, "t", records[0].Key))
		backup := r.backUp()

		old := newBackupRig(r.t, 1, r.store, func(_ *broker.Config, env *broker.Env) { env.Level = coord.Level4 })
		job, err := old.restoreAll(backup.ID)
		if err == nil {
			_, err = old.Wait(r.ctx, job, nil)
		}
		if err == nil || !strings.Contains(err.Error(), "level 5") {
			r.t.Errorf("a restore at level 4: got %v", err)
		}
		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(backup.ID))
		time.Sleep(time.Minute)
		other.want("t", 0, 2)
	})
}
