package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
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

		other := newBackupRig(r.t, 1, r.store)
		other.wait(other.restoreAll(backup.ID))
		time.Sleep(time.Minute)
		other.want("t", 0, 2)
	})
}

// setTimeouts writes 20 time-outs a second to the delay topic "later", and cancels the odd ones a second afterwards.
// It returns the keys that must be delivered to "t". Batching leaves the last writes in the delay topic.
func (r *backupRig) setTimeouts(delay string) (uncancelled []string) {
	r.topic("t")
	r.topic("later", "delay.target=t")
	const timeouts, lag = 80, 20
	for i := range timeouts + lag {
		if i < timeouts {
			record := keyed("later", i)
			record.Headers = []wire.Header{{Key: []byte("delay"), Value: []byte(delay)}}
			must(r.p.Produce(r.ctx, record))
		}
		if old := i - lag; old >= 0 && old%2 == 1 {
			must(r.p.Produce(r.ctx, client.Record{Topic: "later", Pinned: true, Key: fmt.Append(nil, old)}))
		} else if old >= 0 {
			uncancelled = append(uncancelled, fmt.Sprint(old))
		}
		time.Sleep(50 * time.Millisecond)
	}
	return uncancelled
}

func (r *backupRig) wantKeys(topic string, want []string) {
	r.t.Helper()
	if got, _, err := r.read(topic); err != nil || !slices.Equal(got, want) {
		r.t.Errorf("%s has %v, %v; want %v", topic, got, err, want)
	}
}

func (r *backupRig) stopAll() {
	r.c.Close()
	for n := range r.Addrs() {
		r.Kill(n + 1)
	}
}

func TestRestoreAfterTimeoutsAreDue(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		withBackupRig(t, 3, func(r *backupRig) {
			want := r.setTimeouts("1m")
			backup := r.backUp()
			r.stopAll()
			time.Sleep(90 * time.Second)

			other := newBackupRig(r.t, nodes, r.store)
			other.wait(other.restoreAll(backup.ID))
			time.Sleep(5 * time.Second)
			other.wantKeys("t", want)
		})
	}
}

// Disk snapshots that are put back look like such an outage.
func TestOutageCountsTowardsTimeouts(t *testing.T) {
	testenv.Medium(t)
	for _, outage := range []time.Duration{90 * time.Second, time.Hour} {
		withBackupRig(t, 3, func(r *backupRig) {
			want := r.setTimeouts("1m")
			r.stopAll()
			time.Sleep(outage)

			r.Restart(1, 2, 3)
			r.connect(client.Options{})
			time.Sleep(15 * time.Second)
			r.wantKeys("t", want)
		})
	}
}
