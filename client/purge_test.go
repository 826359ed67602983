package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const secret = "a secret to erase"

func purgeWithin(d time.Duration) func(*broker.Config, *broker.Env) {
	return func(c *broker.Config, _ *broker.Env) { c.PurgeWithin = d }
}

// holders returns the files that hold the secret, on the brokers' disks and on others.
func (r *logRig) holders(disks ...*vfs.MemFS) (names []string) {
	for n := range r.Addrs() {
		disks = append(disks, r.Disk(n+1))
	}
	for i, disk := range disks {
		for _, name := range disksearch.Holders(disk, secret) {
			names = append(names, fmt.Sprint(i, name))
		}
	}
	return names
}

func (r *logRig) wantHolders(n int, disks ...*vfs.MemFS) {
	r.t.Helper()
	names := r.holders(disks...)
	if n > 0 { // a journal may have a copy for as long as a segment does
		names = slices.DeleteFunc(names, func(name string) bool { return strings.Contains(name, "/journal-") })
	}
	if len(names) != n {
		r.t.Fatalf("the secret is in %q, want %d files", names, n)
	}
}

// putSecrets writes two secrets and then the record 0. The last two share a batch.
func (r *logRig) putSecrets(p interface {
	ProduceAll(context.Context, []client.Record, client.Outcome) (int, error)
	Flush(context.Context) error
}) {
	hidden := client.Record{Topic: "t", Key: []byte(secret), Value: []byte(secret)}
	for _, batch := range [][]client.Record{{hidden}, {hidden, numbered(0, 10)}} {
		_, err := p.ProduceAll(r.t.Context(), batch, nil)
		r.ok(errors.Join(err, p.Flush(r.t.Context())))
	}
}

func (r *logRig) trim(before wire.Offset) {
	r.t.Helper()
	_, err := r.c.Trim(r.t.Context(), "t", 0, before)
	r.ok(err)
}

func (r *logRig) purge(topic string) error {
	ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
	defer cancel()
	p, err := client.StartPurge(ctx, r.c, topic, 0)
	r.ok(err)
	return p.Wait(ctx, nil)
}

func TestTrimmedBytesLeaveEveryReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 3, purgeWithin(20*time.Second))
		r.ok(r.create())
		r.putSecrets(r.p)
		r.Stop(3)
		r.trim(2)
		r.wantHolders(3)
		time.Sleep(20 * time.Second)
		r.wantHolders(1)
		if err := r.purge("t"); err == nil || !strings.Contains(err.Error(), "node 3") {
			t.Fatalf("while a replica is down: %v", err)
		}
		r.Restart(3)
		time.Sleep(20 * time.Second)
		r.wantHolders(0)

		for n := 1; n <= 3; n++ {
			r.CutPower(n)
		}
		r.Restart()
		r.fill(1, 2) // the producer's sequence continues
		r.want(client.Start(), 0, 2)
	})
}

func TestPurgeOnRequest(t *testing.T) {
	testenv.Medium(t)
	f := func(sealed bool, before wire.Offset, settings ...string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			store := vfs.NewMemFS(1)
			r := newLogRig(t, 3, purgeWithin(0), tierOn(store))
			r.ok(r.create(settings...))
			r.putSecrets(r.p)
			end := 1
			if sealed {
				end = 10
				r.fill(1, end)
				time.Sleep(2 * time.Second)
			}
			r.trim(before)
			r.ok(r.purge("t"))
			r.wantHolders(0, store)
			time.Sleep(3 * time.Second) // no later upload brings it back
			r.wantHolders(0, store)
			r.want(client.Start(), int(before)-2, end)
		})
	}

	f(false, 2)
	f(false, 3) // everything
	f(true, 9)  // whole segments too
	f(true, 2, "cleanup.policy=compact")
	f(false, 2, "tier=on")
	f(true, 2, "tier=on")
	f(true, 2, "tier=on", "local.retention.bytes=1")
}

func TestPurgeKeepsAbortedRecordsInvisible(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 3)
		r.ok(r.create())
		tx, err := r.c.NewTxnProducer(t.Context(), "tx", client.TxnOptions{})
		r.ok(errors.Join(err, tx.Begin()))
		r.putSecrets(tx)
		r.ok(tx.Abort(t.Context()))
		time.Sleep(time.Second)
		r.fill(1, 2)
		r.trim(2)
		r.ok(r.purge("t"))
		r.wantHolders(0)

		r.Kill(3)
		r.Wipe(3) // so that it knows the transaction only from the purged batches
		r.Restart(3)
		r.awaitISR(3)
		for node := range wire.NodeID(3) {
			r.ok(r.c.TransferLeader(t.Context(), r.id, node+1))
			r.want(client.Start(), 1, 2)
		}
	})
}

func TestPurgePassesTrimmedDamageAndReportsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1)
		r.ok(r.create("index.interval=1KiB")) // damage reaches to the next index entry
		r.putSecrets(r.p)
		r.fill(1, 6)
		r.trim(4)
		r.ok(r.Disk(1).FlipBit("data/topics/t/partition-0000/00000000000000000000.log", wire.HeaderSize+1, 0))
		r.Disk(1).Fail("open:rewrite-", 1, syscall.ENOSPC)
		if err := r.purge("t"); err == nil || !strings.Contains(err.Error(), "no space") {
			t.Fatalf("on a full disk: %v", err)
		}
		if h, err := r.c.Health(t.Context()); !strings.Contains(fmt.Sprint(h), "purge_overdue") {
			t.Fatalf("health: %+v, %v", h, err)
		}
		time.Sleep(20 * time.Second)
		r.wantHolders(0)
		r.want(client.Start(), 2, 6)
	})
}

func TestCancelledDelaysAndDiscardedLettersLeaveTheFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, ctx := newLogRig(t, 3, purgeWithin(20*time.Second)), t.Context()
		r.ok(r.create())
		ids, err := r.p.ScheduleAll(ctx, []client.DelayedRecord{
			{Record: client.Record{Topic: "t", Value: []byte(secret)}, After: time.Hour}, {Record: numbered(1, 10), After: 25 * time.Second}})
		r.ok(errors.Join(err, r.c.CancelDelay(ctx, ids[0])))
		r.fill(0, 1)
		r.ok(r.c.Handle(ctx, client.HandlerOptions{Group: "g", Topics: []string{"t"}, Range: client.Range{To: client.End()}},
			func(context.Context, client.Delivery) error { return errors.New(secret) }))
		r.wantHolders(6)
		_, err = r.c.Redrive(ctx, "g", client.RedriveOptions{Discard: true})
		r.ok(err)
		r.Stop(3) // it forgets how old its segments are
		r.Restart(3)
		time.Sleep(20 * time.Second)
		r.wantHolders(0)
		time.Sleep(6 * time.Second)
		r.want(client.Start(), 0, 2)
	})
}

func TestCancelledRecordLeavesItsDelayTopic(t *testing.T) {
	for _, c := range []struct{ unset, restart bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
		synctest.Test(t, func(t *testing.T) {
			r := newLogRig(t, 3, purgeWithin(2*time.Minute))
			r.ok(r.create())
			time.Sleep(15 * time.Second) // past the first round
			_, err := r.c.CreateTopic(t.Context(), client.TopicSpec{Name: "later", Partitions: 1, Settings: []wire.Setting{{Key: "delay.target", Value: "t"}}})
			r.ok(err)
			_, err = r.p.Produce(t.Context(), client.Record{Topic: "later", Key: []byte("k"), Value: []byte(secret), Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("3d")}}})
			r.ok(err)
			time.Sleep(15 * time.Second) // until the record is pending, and trimmed
			if n, err := r.c.CancelDelaysByKey(t.Context(), "t", []byte("k")); n != 1 || err != nil {
				t.Fatalf("cancelled %d: %v", n, err)
			}
			if c.unset {
				r.ok(r.c.AlterTopic(t.Context(), "later", client.TopicChange{Unset: []string{"delay.target"}}))
			}
			if len(r.holders()) == 0 {
				t.Fatal("the record was gone before the round")
			}
			for n := 1; n <= 3 && c.restart; n++ {
				r.Stop(n)
				r.Restart(n)
			}
			time.Sleep(2 * time.Minute)
			r.wantHolders(0)
		})
	}
}
