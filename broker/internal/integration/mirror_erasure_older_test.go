package integration

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const tooManyOlder = "more older values than the erasure can list"

// fillErasureTables fills the metadata of erasures with notes of one, and returns what removes those again.
func (s *site) fillErasureTables(id string) (undo func()) {
	var deletions []coord.Op
	for i := 0; erased.Bytes(s.Broker(1).Image()) < erased.MaxBytes; i++ {
		op := coord.Op{Table: erased.NotesTable, Key: fmt.Sprint(id, "/", i), Value: make([]byte, coord.MaxValueBytes)}
		s.must(s.submit(coord.Put{Ops: []coord.Op{op}}))
		deletions = append(deletions, coord.Op{Table: op.Table, Key: op.Key, Delete: true})
	}
	return func() { s.must(s.submit(coord.Put{Ops: deletions})) }
}

func TestErasureWithTooManyOlderValuesWaitsAlone(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-other", 1) // so that the mirror goes on
		a.set("orders", "cleanup.policy", "compact,delete")
		a.putOrder("k", "older-value")
		a.putOrder("k", "Trent")
		older := slices.Repeat([]client.Record{{Topic: "orders", Pinned: true, Key: []byte("k"), Value: []byte("v")}}, wire.MaxErased-1)
		value(sendEvents(a.ctx, a.Client, wire.None, older))(a)
		a.putOrder("k", "Mallory")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Kill(1)
		small, large := a.eraseValue("Trent"), a.eraseValue("Mallory")
		a.wantReceipt(large, wire.ErasureUnconfirmed, "a last search has found no more")
		a.wantReceipt(small, wire.ErasureUnconfirmed, "a last search has found no more")
		a.drop("orders")
		b.Restart()
		b.wantReceipt(large, wire.ErasureUnconfirmed, "orders/0", tooManyOlder)
		a.wantReceipt(small, wire.ErasureRemains, "mirror dr@", "copy of orders")
		b.wantOnDisk("Trent", false)
		b.wantOnDisk("older-value", false)
		b.wantOnDisk("Mallory", true) // or else an older value would take its place

		b.Disk(1).ResetCounts()
		time.Sleep(time.Minute)
		if read := b.Disk(1).CountBytes(vfs.OpRead); read >= wire.MaxErased {
			t.Errorf("the standby has read %d bytes while it waited, which is another search", read)
		}
		a.ctx, b.ctx = a.t.Context(), b.t.Context() // without a deadline
		time.Sleep(30 * time.Minute)
		a.wantFinding("erasure_overdue", true)
		b.wantFinding("erasure_overdue", true)
		time.Sleep(30 * time.Minute) // the hourly search finds two values fewer, which fit
		a.wantReceipt(large, wire.ErasureRemains, "mirror dr@")
		b.wantFinding("erasure_overdue", false)
		b.wantOnDisk("Mallory", false)
	})
}

func TestOlderValuesWaitForSpaceInTheMetadata(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-other", 1)
		a.set("orders", "cleanup.policy", "compact,delete")
		a.putOrder("k", "older-value")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.putOrder("k", "Mallory")
		id := a.eraseValue("Mallory")
		b.wantReceipt(id, wire.ErasureUnconfirmed, "orders/0", "waits for node 1")
		undo := b.fillErasureTables("unfinished")
		b.Kill(1)
		a.drop("orders")
		b.Restart()
		b.wantReceipt(id, wire.ErasureUnconfirmed, "orders/0", tooManyOlder)
		undo()
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "copy of orders")
		b.wantOnDisk("Mallory", false)
		b.wantOnDisk("older-value", false)
	})
}

func TestRestoreKeepsTheLetterOfAnOlderValue(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		const url = "file:///backups"
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		withBackups := func(c *broker.Config, _ *broker.Env) { c.BackupRoot = "file:///" }
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1, withBackups), newSite(t, network, store, "c", 1, withBackups)
		a.create("orders", 1, wire.Setting{Key: "cleanup.policy", Value: "compact,delete"})
		a.putOrder("k", "Mallory")
		stop := a.rejectMallory()
		time.Sleep(10 * time.Second)
		stop()
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		backups := b.Operator().Backups()
		value(backups.Wait(b.ctx, value(backups.Create(b.ctx, url, client.BackupOptions{}))(b), nil))(b)
		b.Kill(1)
		a.putOrder("k", "Trent")
		id := a.eraseValue("Trent")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "backup")
		time.Sleep(time.Minute) // the location receives the erasure

		backups = c.Operator().Backups()
		value(backups.Wait(c.ctx, value(backups.Restore(c.ctx, url, client.BackupRestoreOptions{}))(c), nil))(c)
		time.Sleep(time.Minute) // for a search for copies
		c.holds("orders", "")
		c.holds(wire.DeadLetterTopic("ship"), "0:Mallory")
	})
}
