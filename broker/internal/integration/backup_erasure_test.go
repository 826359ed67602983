package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// personalData is the value of the records that these tests erase.
const personalData = "the address of customer 1042"

func personalRecord(key string) client.Record {
	return client.Record{Topic: "t", Pinned: true, Key: []byte(key), Value: []byte(personalData)}
}

// writeAroundPerson writes the keys 0 and 1, with a record to erase between them in one compressed batch.
func (r *backupRig) writeAroundPerson() {
	p := must(r.c.NewProducer(client.ProducerOptions{Codec: wire.Zstd, Linger: time.Second}))
	defer p.Close()
	must(p.ProduceAll(r.ctx, []client.Record{keyed("t", 0), personalRecord("p"), keyed("t", 1)}, nil))
	r.ok(p.Flush(r.ctx))
}

func (r *backupRig) startErasingPerson(topic string) (id string) {
	r.t.Helper()
	match := func(f *client.FoundRecord) (bool, error) { return bytes.Contains(f.Value, []byte(personalData)), nil }
	plan := must(r.c.Operator().PlanErasure(r.ctx, client.ErasureQuery{Topics: []string{topic}, Match: match}))
	return must(plan.Erase(r.ctx, client.ErasureOptions{Urgent: true}))
}

func (r *backupRig) finalReceipt(id string) string {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Minute)
	defer cancel()
	e, err := r.c.Operator().AwaitErasure(ctx, id, nil)
	if err != nil {
		r.t.Fatalf("%v: %+v", err, e)
	}
	return fmt.Sprint(e.Statements)
}

func (r *backupRig) erasePerson() (id string) {
	r.t.Helper()
	id = r.startErasingPerson("t")
	r.finalReceipt(id)
	return id
}

func (r *backupRig) wantText(text, part string, want bool) {
	r.t.Helper()
	if strings.Contains(text, part) != want {
		r.t.Fatalf("want %q to be there: %v, in\n%s", part, want, text)
	}
}

// restoreElsewhere restores a backup into a new broker. The watch fails the test if that ever writes the person's data.
func (r *backupRig) restoreElsewhere(id string, watch bool, adapt ...testcluster.Option) *backupRig {
	other := newBackupRig(r.t, 1, r.store, adapt...)
	other.url = r.url
	job := must(other.restoreAll(id))
	for watch && other.jobs()[0].State == "running" {
		other.wantNoPersonOnDisk()
		time.Sleep(20 * time.Millisecond)
	}
	other.wait(job, nil)
	return other
}

func (r *backupRig) wantNoPersonOnDisk() {
	r.t.Helper()
	if names := disksearch.Holders(r.Disk(1), personalData); len(names) > 0 {
		r.t.Fatalf("%v have the erased record", names)
	}
}

func (r *backupRig) storedErasures() []string { return files(r.store, "/backups/erasures") }

func TestRestoreAppliesErasure(t *testing.T) {
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		backup := r.backUp()
		second := r.wait(r.Create(r.ctx, "file:///second", client.BackupOptions{}))
		id := r.erasePerson()
		for _, dir := range []string{"/backups/erasures", "/second/erasures"} {
			if names := files(r.store, dir); len(names) != 1 || bytes.Contains(readFile(r.store, names[0]), []byte("1042")) {
				r.t.Fatalf("%s has %v, want one object without content", dir, names)
			}
		}
		r.wait(r.Verify(r.ctx, r.url, backup.ID, 0))

		dry := r.wait(r.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{"t": "copy"}, DryRun: true}))
		r.wantText(dry.Warning, id, true)
		r.wait(r.restoreAs("copy"))
		r.want("copy", 0, 2)

		renamed := newBackupRig(r.t, 1, r.store)
		renamed.wait(renamed.restoreAs("u"))
		renamed.want("u", 0, 2)
		renamed.wantText(renamed.finalReceipt(id), "u/0 1 records; confirmed", true)

		r.url = "file:///second"
		other := r.restoreElsewhere(second.ID, true)
		other.want("t", 0, 2)
		other.wantText(other.finalReceipt(id), "came with backup "+second.ID, true)
		if names := append(r.storedErasures(), files(r.store, "/second/erasures")...); len(names) != 2 {
			r.t.Fatalf("the restores have stored the erasure again: %v", names)
		}
	})
}

func TestErasureReachesARestoredCopy(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.backUp()
		r.wait(r.restoreAs("copy"))
		r.wantText(r.finalReceipt(r.erasePerson()), "copy/0 1 records; confirmed", true)
		r.wantNoPersonOnDisk()
		r.want("copy", 0, 2)
	})
}

func TestRestoredClusterKeepsErasure(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		backup := r.backUp()
		id := r.erasePerson()
		other := r.restoreElsewhere(backup.ID, true)
		other.finalReceipt(id)

		r.ok(r.store.RemoveAll("/backups/erasures"))
		r.ok(r.store.Rename("/backups", "/old-copy"))
		other.url = "file:///old-copy"
		r.wantText(other.wait(other.restoreAs("copy")).Warning, id, true)
		other.want("copy", 0, 2)

		other.url = "file:///own"
		third := other.restoreElsewhere(other.backUp().ID, true)
		third.want("t", 0, 2)
		if all := must(third.c.Operator().ListErasures(r.ctx)); len(all) > 0 {
			r.t.Fatalf("a backup without the records has brought %v", all)
		}
	})
}

func TestReceiptNamesMissingBackups(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.backUp()
		r.ok(r.store.Rename("/backups", "/moved"))
		r.wantText(r.finalReceipt(r.startErasingPerson("t")), "remains backups at "+r.url+" none were found", true)
	})
}

func TestRestoreWithoutErasure(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.backUp()
		id := r.erasePerson()
		o := client.BackupRestoreOptions{Topics: map[string]string{"t": "copy"}, WithoutErasures: []string{"20000101-000000-aaaaaa"}}
		r.says(r.outcome(r.Restore(r.ctx, r.url, o)), "there is no erasure")

		r.flip(r.storedErasures()[0])
		r.says(r.outcome(r.Verify(r.ctx, r.url, "", 0)), id)
		r.says(r.outcome(r.restoreAs("copy")), "--without-erasure")
		o.WithoutErasures = []string{id}
		r.wait(r.Restore(r.ctx, r.url, o))
		if keys, _, err := r.read("copy"); err != nil || len(keys) != 3 {
			r.t.Fatalf("got %v, %v; want the erased record too", keys, err)
		}
		r.wantText(r.verifiedTrail(), `without_erasures\":[\"`+id, true)
	}, auditedInStore(1))
}

// The restored cluster's topic has another id, and its offsets are used again.
func TestErasureInRestoredTopicReachesItsBackup(t *testing.T) {
	testenv.Medium(t)
	for _, whole := range []bool{false, true} {
		withBackupRig(t, 1, func(r *backupRig) {
			r.topic("t")
			r.fill(0, 1)
			early := r.backUp()
			must(r.p.Produce(r.ctx, keyed("t", 1)))
			must(r.p.Produce(r.ctx, keyed("t", 2)))
			must(r.p.Produce(r.ctx, personalRecord("p")))
			late := r.backUp()

			restore := func(id string) *backupRig {
				other, o := newBackupRig(r.t, 1, r.store), client.BackupRestoreOptions{ID: id}
				if !whole {
					o.Topics = map[string]string{"t": ""}
				}
				other.wait(other.Restore(r.ctx, r.url, o))
				return other
			}
			forked := restore(early.ID)
			must(forked.p.Produce(r.ctx, personalRecord("q")))
			forked.erasePerson()
			other := restore(late.ID)
			if keys, _, err := other.read("t"); err != nil || len(keys) != 4 {
				r.t.Fatalf("got %v, %v; want all four, since the erased record was another", keys, err)
			}
			other.erasePerson()
			restore(late.ID).want("t", 0, 3)
		})
	}
}

func TestRestoreKeepsARecordOfTheSameOffsetAndTime(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.fill(0, 1)
		forked := r.restoreElsewhere(r.backUp().ID, false)
		at, person := time.Now().Add(time.Minute), make(chan client.Ack)
		write := func(r *backupRig, record client.Record) client.Ack {
			time.Sleep(time.Until(at))
			return must(r.p.Produce(r.ctx, record))
		}
		go func() { person <- write(forked, personalRecord("p")) }()
		if a, b := write(r, keyed("t", 1)), <-person; a.Offset != b.Offset || a.Time != b.Time {
			r.t.Fatalf("the positions %+v and %+v differ", a, b)
		}
		late := r.backUp()
		forked.erasePerson()
		forked.wantNoPersonOnDisk()
		r.restoreElsewhere(late.ID, false).want("t", 0, 2)
	})
}

func TestRestoreBringsNoOlderValueBack(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "cleanup.policy=compact")
		must(r.p.Produce(r.ctx, client.Record{Topic: "t", Key: []byte("p"), Value: []byte("an older address")}))
		must(r.p.Produce(r.ctx, client.Record{Topic: "t", Key: []byte("q"), Value: []byte("an older address")}))
		must(r.p.Produce(r.ctx, keyed("t", 0)))
		must(r.p.Produce(r.ctx, personalRecord("p")))
		txn := must(r.c.NewTxnProducer(r.ctx, "x", client.TxnOptions{}))
		defer txn.Close()
		r.ok(txn.Begin())
		must(txn.Produce(r.ctx, personalRecord("q")))
		r.ok(txn.Commit(r.ctx))
		r.ok(txn.Begin())
		must(txn.Produce(r.ctx, personalRecord("0"))) // it replaces nothing
		r.ok(txn.Abort(r.ctx))
		backup := r.backUp()
		r.wantText(r.finalReceipt(r.startErasingPerson("t")), "compacted, trimmed or still delayed, would return", true)

		r.wait(r.restoreAs("copy")) // which is only thinned
		r.want("copy", 0, 1)
		r.restoreElsewhere(backup.ID, true).want("t", 0, 1)
	})
}

func TestRestoreErasesCopies(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.ok(r.c.Operator().AlterGroup(r.ctx, "strict", client.GroupChange{Set: settings("share.order=strict")}))
		handle := func(r *backupRig, group string, retry client.RetryPolicy) (accepted []string) {
			ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
			defer cancel()
			o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: group, Topics: []string{"t"}}, Retry: retry}
			_ = r.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
				if string(d.Value) == personalData || group == "dead" && string(d.Key) == "1" {
					return client.Permanent(errors.New("declined"))
				}
				accepted = append(accepted, string(d.Value))
				return nil
			})
			return accepted
		}
		handle(r, "dead", client.RetryPolicy{})
		for group, mode := range map[string]client.RetryMode{"delayed": client.RetryDelayed, "ordered": client.RetryOrdered} {
			ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
			o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: group, Topics: []string{"t"}},
				Retry: client.RetryPolicy{Mode: mode, Delays: []time.Duration{time.Hour}}}
			_ = r.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
				if string(d.Value) == personalData {
					return errors.New("later")
				}
				return nil
			})
			cancel()
		}
		must(r.p.Produce(r.ctx, client.Record{Topic: "t", Key: []byte("p"), Value: []byte("blocked")}))
		r.wantText(fmt.Sprint(handle(r, "strict", client.RetryPolicy{})), "blocked", false)
		copies := func(r *backupRig) map[string]int64 {
			match := func(f *client.FoundRecord) (bool, error) { return string(f.Value) == personalData, nil }
			return must(r.c.Operator().PlanErasure(r.ctx, client.ErasureQuery{Topics: []string{"t"}, Match: match})).Found
		}
		if found := copies(r); len(found) != 5 {
			r.t.Fatalf("found %v, want the record and four copies", found)
		}
		backup := r.backUp()
		id := r.erasePerson()

		letters := newBackupRig(r.t, 1, r.store)
		letters.wait(letters.Restore(r.ctx, r.url, client.BackupRestoreOptions{Topics: map[string]string{wire.DeadLetterTopic("dead"): "letters"}}))
		letters.want("letters", 1, 2)
		letters.wantNoPersonOnDisk()

		other := r.restoreElsewhere(backup.ID, false)
		if found := copies(other); len(found) > 0 || other.jobs()[0].Warning != "the restore applies 1 of the erasures: "+id+"." {
			r.t.Fatalf("found %v after %+v", found, other.jobs()[0])
		}
		other.wantNoPersonOnDisk()
		other.wantText(fmt.Sprint(handle(other, "strict", client.RetryPolicy{})), "blocked", true)
	})
}

// failAllOnce leaves a pending retry of each record of a topic, which is due in three minutes.
func failAllOnce(ctx context.Context, c *client.Client, topic string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	o := client.HandlerOptions{Group: "g", Topics: []string{topic}, Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{3 * time.Minute}}}
	_ = c.Handle(ctx, o, func(context.Context, client.Delivery) error { return errors.New("later") })
}

func TestRestoreDeliversNoRetryOfAnErasedRecord(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		failAllOnce(r.ctx, r.c, "t")
		backup := r.backUp()
		r.erasePerson()
		r.Stop(1)
		time.Sleep(5 * time.Minute) // the retries are due when their topic opens

		other, retries := r.restoreElsewhere(backup.ID, false), wire.RetryTopic("g", "t")
		if end := must(other.c.Offset(r.ctx, retries, 0, client.End())); end.Offset != 2 {
			r.t.Fatalf("%d retries were delivered, want those of the two other records", end.Offset)
		}
		other.wantNoPersonOnDisk()
	})
}

func TestLaterBackupSharesNoErasedRecord(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.fill(2, 20)
		first := r.backUp()
		id := r.erasePerson()
		second := r.backUp()
		if second.Bytes == 0 || second.Bytes > first.Bytes/2 {
			r.t.Fatalf("uploaded %d of %d bytes again, want only the chunk with the record", second.Bytes, first.Bytes)
		}
		time.Sleep(5 * time.Second)
		receipt := r.finalReceipt(id)
		r.wantText(receipt, "remains backup "+first.ID+" it may hold the records until you delete it", true)
		r.wantText(receipt, second.ID, false)
		if len(r.storedErasures()) != 1 {
			r.t.Fatalf("got %v, want the erasure beside the first backup", r.storedErasures())
		}

		r.wait(r.Delete(r.ctx, r.url, first.ID))
		time.Sleep(5 * time.Second)
		r.wantText(r.finalReceipt(id), "remains", false)
		if names := append(disksearch.Holders(r.store, personalData), r.storedErasures()...); len(names) > 0 {
			r.t.Fatalf("%v are left", names)
		}
		r.wait(r.Verify(r.ctx, r.url, second.ID, 0))
		r.restoreElsewhere(second.ID, true).want("t", 0, 20)

		var touched atomic.Int64
		r.store.BeforeOp(func(vfs.Op) error {
			touched.Add(1)
			return nil
		})
		r.topic("unrelated")
		time.Sleep(10 * time.Minute)
		if touched.Load() > 0 {
			r.t.Fatalf("a finished erasure costs %d operations in the store", touched.Load())
		}
	})
}

func TestErasureDuringBackup(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.fill(2, 200)
		job := r.startSlowly()
		receipt := r.finalReceipt(r.startErasingPerson("t"))
		if r.jobs()[0].State != "running" {
			r.t.Fatal("the backup has ended before the erasure")
		}
		r.wantText(receipt, "backup "+job.ID, true)
		r.wait(job, nil)
		r.restoreElsewhere(job.ID, true).want("t", 0, 200)
		r.backUp()
		r.wait(r.Delete(r.ctx, r.url, job.ID))
		if names := disksearch.Holders(r.store, personalData); len(names) > 0 {
			r.t.Fatalf("the next backup shares %v", names)
		}
	})
}

func TestErasureDuringRestore(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.fill(2, 200)
		r.backUp()
		other := newBackupRig(r.t, 1, r.store)
		job := must(other.Restore(r.ctx, r.url, client.BackupRestoreOptions{Rate: 64 << 10}))
		other.Await("the record is restored", func() bool { return len(disksearch.Holders(other.Disk(1), personalData)) > 0 })
		id := r.erasePerson()
		other.Disk(1).Fail("open:rewrite-", 1, syscall.ENOSPC) // which delays the rewrite
		for other.Broker(1).Image().Topic("t").Config.Mirror == coord.MirrorRestoring {
			time.Sleep(time.Millisecond)
		}
		other.want("t", 0, 200) // from the moment that it opens
		other.wait(job, nil)
		other.finalReceipt(id)
		other.wantNoPersonOnDisk()
	})
}

func TestReceiptWaitsForBackupStore(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 3, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.ok(r.SetSchedule(r.ctx, client.BackupSchedule{URL: r.url, Every: 24 * time.Hour, Keep: 7}))
		r.Await("a backup", func() bool { return len(r.jobs()) > 0 && r.jobs()[0].State == "done" })
		var broken atomic.Bool
		broken.Store(true)
		r.store.BeforeOp(func(vfs.Op) error {
			if broken.Load() {
				return errors.New("the store is down")
			}
			return nil
		})
		id := r.startErasingPerson("t")
		time.Sleep(time.Minute)
		e := must(r.c.Operator().DescribeErasure(r.ctx, id))
		r.wantText(fmt.Sprint(e.Statements[0]), "unconfirmed backups at "+r.url, true)
		r.wantText(e.Statements[0].Detail, "the store is down", true)
		if !r.finds("erasure_overdue") {
			r.t.Fatal("health is silent")
		}
		for n := 1; n <= 3; n++ {
			r.Stop(n)
		}
		r.Restart()
		broken.Store(false)
		r.wantText(r.finalReceipt(id), "until the schedule deletes it, at about 2000-01-08", true)
	})
}

func TestForgottenLocationIsNotAwaited(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		r.backUp()
		r.store.BeforeOp(func(vfs.Op) error { return errors.New("the store is gone") })
		id := r.startErasingPerson("t")
		time.Sleep(time.Minute)
		r.wantText(fmt.Sprint(must(r.c.Operator().DescribeErasure(r.ctx, id))), "teralog backup forget --from "+r.url, true)
		r.says(r.Forget(r.ctx, "file:///other"), "knows of no backups")
		for range 2 {
			r.ok(r.Forget(r.ctx, r.url))
		}
		r.wantText(r.finalReceipt(id), "remains backups at "+r.url+" the location was forgotten", true)
		r.wantText(r.finalReceipt(r.startErasingPerson("t")), "backup", false)
		if r.finds("erasure_overdue") {
			r.t.Fatal("health still reports the location")
		}

		r.store.BeforeOp(nil)
		r.backUp() // which makes it known again, with the erasures that it lacks
		time.Sleep(time.Minute)
		if len(r.storedErasures()) != 1 {
			r.t.Fatalf("got %v, want the erasure beside the first backup", r.storedErasures())
		}
	})
}

func TestStoredErasureIsEncrypted(t *testing.T) {
	testenv.Medium(t)
	keys := keysOf("a")
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t")
		r.writeAroundPerson()
		backup := r.backUp()
		r.erasePerson()
		name := r.storedErasures()[0]
		if !strings.HasSuffix(name, idOf("a").String()) || bytes.Contains(readFile(r.store, name), []byte("header")) {
			r.t.Fatalf("%s is not encrypted", name)
		}
		r.restoreElsewhere(backup.ID, true, keys.configure).want("t", 0, 2)
		plain, _, _ := strings.Cut(name, ".enc-")
		r.ok(r.store.Rename(name, plain))
		r.says(r.outcome(r.restoreAs("copy")), "may be forged")
	}, keys.configure)
}

func TestRestoredHoldDefersErasure(t *testing.T) {
	testenv.Medium(t)
	withBackupRig(t, 1, func(r *backupRig) {
		release := client.TopicChange{Set: settings("hold=off")}
		r.topic("t", "hold=on")
		r.writeAroundPerson()
		id := r.startErasingPerson("t")
		backup := r.backUp() // the first, so the erasure precedes its location
		time.Sleep(5 * time.Second)

		other := r.restoreElsewhere(backup.ID, false)
		if keys, _, _ := other.read("t"); !slices.Contains(keys, "p") {
			r.t.Fatalf("got %v, want the held record", keys)
		}
		other.ok(other.c.AlterTopic(r.ctx, "t", release))
		other.finalReceipt(id)
		other.want("t", 0, 2)

		r.ok(r.c.AlterTopic(r.ctx, "t", release))
		r.finalReceipt(id)
		r.restoreElsewhere(backup.ID, true).want("t", 0, 2) // the hold comes back, but the record is gone
	})
}
