package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/client"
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
