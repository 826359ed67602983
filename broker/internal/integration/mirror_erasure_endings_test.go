package integration

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// rejectMallory starts a worker of the strict queue "ship". stop returns the values that it has accepted.
func (s *site) rejectMallory() (stop func() []string) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var worker sync.WaitGroup
	var accepted []string
	worker.Go(func() {
		o := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "ship", Topics: []string{"orders"}}, Workers: 1}
		_ = s.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
			if string(d.Value) == "Mallory" {
				return client.Permanent(errors.New("declined"))
			}
			accepted = append(accepted, string(d.Value))
			return nil
		})
	})
	return func() []string {
		cancel()
		worker.Wait()
		return accepted
	}
}

// blockBehindMallory leaves a record of a strict queue waiting behind Mallory's dead letter, and mirrors both to b.
func blockBehindMallory(a, b *site) {
	a.must(a.Operator().AlterGroup(a.ctx, "ship", client.GroupChange{Set: settings("share.order=strict")}))
	a.must(a.write("orders", "Mallory next"))
	stop := a.rejectMallory()
	time.Sleep(10 * time.Second)
	a.want("accepted", stop(), "[]")
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	b.settle("dr")
}

func TestKeyGoesOnWhenAFailbackErasesItsLetter(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		blockBehindMallory(a, b)
		b.force("dr")
		stop := b.rejectMallory()
		defer stop()
		time.Sleep(10 * time.Second)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureRemains, "promoted")
		a.reverse(b, "*")
		time.Sleep(3 * time.Minute)
		b.wantOnDisk("Mallory", false)
		b.want("accepted", stop(), "[next]")
	})
}

func TestKeyGoesOnAfterThePromotionOfAMirrorThatHasErasedItsLetter(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		blockBehindMallory(a, b)
		b.must(b.PauseMirror(b.ctx, "dr"))
		a.eraseValue("Mallory")
		time.Sleep(time.Minute)
		a.Kill(1)
		b.force("dr")
		stop := b.rejectMallory()
		time.Sleep(2 * time.Minute)
		b.want("accepted", stop(), "[next]")
	})
}

func TestErasureEndsBesideACompactedTopicInTheTrash(t *testing.T) {
	testenv.Medium(t)
	for _, where := range []string{"source", "standby"} {
		t.Run(where, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.create("orders-state", 1, compactPolicy, wire.Setting{Key: "trash.period", Value: "3d"})
				a.must(a.write("orders-state", "Mallory"))
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				if where == "standby" {
					b.drop("orders-state")
					a.wantErasedOrNamed(a.eraseIn("Mallory", "orders-state"), b)
					return
				}
				b.Kill(1)
				a.must(a.write("orders-state", "Mallory-new"))
				id := a.eraseIn("Mallory", "orders-state")
				a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
				a.drop("orders-state")
				b.Restart()
				defer func() { a.t.Log("the mirror's problem:", b.status("dr").Problem()) }()
				a.wantErasedOrNamed(id, b)
			})
		})
	}
}

func (s *site) putOrder(key, text string) {
	record := client.Record{Topic: "orders", Pinned: true, Key: []byte(key), Value: []byte(text)}
	value(sendEvents(s.ctx, s.Client, wire.None, []client.Record{record}))(s)
}

// A standby compacts only what its source has had for a while, and that time stands still for such a copy.
// Yet the key's older value must not take the place of the erased one.
func TestErasureEndsInACompactedCopyThatStopsFollowing(t *testing.T) {
	testenv.Medium(t)
	for _, fate := range []string{"deleted", "trashed", "stopped", "deleted first", "trashed first"} {
		t.Run(fate, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.create("orders-other", 1) // so that the mirror goes on
				a.set("orders", "cleanup.policy", "compact,delete")
				if strings.HasPrefix(fate, "trashed") {
					a.set("orders", "trash.period", "3d")
				}
				a.putOrder("k", "older-value")
				a.putOrder("other", "value-of-the-cut")
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				a.putOrder("other", "latest-value")
				a.putOrder("k", "Mallory")
				if strings.HasSuffix(fate, "first") { // before the mirror learns of the erasure
					time.Sleep(time.Second)
					b.Kill(1)
				}
				id := a.eraseValue("Mallory")
				if strings.HasSuffix(fate, "first") {
					a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
				} else {
					b.wantReceipt(id, wire.ErasureUnconfirmed, "orders/0", "waits for node 1")
					b.Kill(1)
				}
				b.wantOnDisk("Mallory", true)
				if fate == "stopped" {
					a.trimUncopied()
				} else {
					a.drop("orders")
				}
				b.Restart()
				a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "copy of orders")
				b.wantOnDisk("Mallory", false)
				b.wantOnDisk("older-value", false)
				b.wantOnDisk("value-of-the-cut", true)
				b.wantOnDisk("latest-value", true)
				b.want("the records of the receipt", value(b.Operator().DescribeErasure(b.ctx, id))(b).Records, "1")
				b.wantReceipt(id, wire.ErasureRemains, "orders/0", "1 records")
			})
		})
	}
}

// The source only compacts the older value away, so its dead letter stays there.
func TestStandbyKeepsTheLetterOfAnOlderValue(t *testing.T) {
	testenv.Medium(t)
	for _, fate := range []string{"the copy misses the record", "the source deletes the topic"} {
		t.Run(fate, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.set("orders", "cleanup.policy", "compact,delete")
				a.putOrder("k", "Mallory")
				stop := a.rejectMallory()
				time.Sleep(10 * time.Second)
				stop()
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				deletes := fate == "the source deletes the topic"
				if !deletes {
					b.Kill(1)
				}
				a.putOrder("k", "Trent")
				if deletes {
					time.Sleep(time.Second)
					b.Kill(1)
				}
				id := a.eraseValue("Trent")
				a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
				if deletes {
					a.drop("orders")
				}
				b.Restart()
				a.wantReceipt(id, map[bool]wire.ErasureState{false: wire.ErasureConfirmed, true: wire.ErasureRemains}[deletes], "mirror dr@")
				orders, _ := b.read("orders")
				b.want("the orders", orders, "[]")
				for _, s := range []*site{a, b} {
					letters, _ := s.read(wire.DeadLetterTopic("ship"))
					s.want("the letters", letters, "[0:Mallory]")
				}
			})
		})
	}
}

func TestErasureEndsInTheCopyOfARestoredTopicThatIsDeleted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "cleanup.policy", "compact,delete")
		a.putOrder("k", "older-value")
		a.putOrder("k", "Mallory")
		const url = "file:///backups"
		backups, renamed := a.Operator().Backups(), client.BackupRestoreOptions{Topics: map[string]string{"orders": "orders-restored"}}
		value(backups.Wait(a.ctx, value(backups.Create(a.ctx, url, client.BackupOptions{}))(a), nil))(a)
		value(backups.Wait(a.ctx, value(backups.Restore(a.ctx, url, renamed))(a), nil))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Kill(1)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
		a.drop("orders-restored")
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, "copy of orders-restored")
		b.wantOnDisk("Mallory", false)
		b.wantOnDisk("older-value", false)
	}, func(c *broker.Config, _ *broker.Env) { c.BackupRoot = "file:///" })
}

func TestReceiptNamesTheMirrorOfACopyThatIsDeleted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		c := newSite(a.t, a.Net, vfs.NewMemFS(1), "c", 1)
		mirroredPerson(a, b)
		c.must(c.CreateMirror(c.ctx, b.spec("next")))
		c.settle("next")
		c.Kill(1)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@", "mirror next@")
		a.drop("orders")
		time.Sleep(10 * time.Second)
		b.drop("orders")
		a.wantUnconfirmedWhileOnDisk(id, c)
	})
}

func TestReceiptWaitsForTheFilesOfACopyThatIsDeleted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, b *site) {
		mirroredPerson(a, b)
		b.Kill(3)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@", "node 3")
		a.drop("orders")
		time.Sleep(10 * time.Second)
		b.drop("orders")
		a.wantUnconfirmedWhileOnDisk(id, b)
	})
}

// wantUnconfirmedWhileOnDisk fails if a receipt is confirmed after two minutes, and the holder's files have Mallory.
func (s *site) wantUnconfirmedWhileOnDisk(id string, holder *site) {
	s.t.Helper()
	time.Sleep(2 * time.Minute)
	if e := value(s.Operator().DescribeErasure(s.ctx, id))(s); e.State == wire.ErasureConfirmed {
		s.t.Logf("the receipt is confirmed: %v", e.Statements)
		holder.wantOnDisk("Mallory", false)
	}
}

func TestReceiptNamesTheCopiesOfAMirrorWhoseNameIsUsedAgain(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("payments", 1)
		mirroredPerson(a, b)
		b.must(b.DeleteMirror(b.ctx, "dr"))
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "has been deleted")
		spec := a.spec("dr")
		spec.Topics = []string{"payments"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		a.wantErasedOrNamed(id, b)
	})
}

func TestErasureEndsAfterATopicItsCopyAndItsMirrorAreDeleted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		a.drop("orders")
		time.Sleep(time.Minute)
		b.drop("orders")
		b.must(b.DeleteMirror(b.ctx, "dr"))
		time.Sleep(time.Minute)
		a.create("orders", 1)
		a.must(a.write("orders", "Mallory"))
		a.wantErasedOrNamed(a.eraseValue("Mallory"), b)
	})
}

func TestErasureEndsBesideTrashedRetriesOrLettersWithLogins(t *testing.T) {
	testenv.Medium(t)
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	for _, topic := range []string{wire.DeadLetterTopic("pay"), wire.RetryTopic("pay", "orders")} {
		t.Run(topic, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
				a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
				a.create("orders", 1)
				a.must(a.write("orders", "bad-Mallory bad-other Mallory other"))
				a.handle("pay", "orders", client.RetryOrdered, 20*time.Second, true)
				a.must(a.CreateUser(a.ctx, wire.User{Name: "dr"}, "secret"))
				a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead},
					wire.ACL{Principal: "dr", Type: wire.ResourceGroup, Name: "pay", Op: wire.OpRead}))
				spec := a.spec("dr")
				spec.Access = wire.MirrorAccess{User: "dr", Password: "secret"}
				b.must(b.CreateMirror(b.ctx, spec))
				time.Sleep(20 * time.Second)
				b.want("the copy has records", b.values(topic) != "", true)
				a.set(topic, "trash.period", "3d")
				a.drop(topic)
				id := a.eraseValue("Mallory")
				if wire.IsDeadLetterTopic(topic) { // the right to read the retries has followed from that topic
					time.Sleep(time.Minute)
					a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@")
					b.want("the mirror's problem", strings.Contains(b.status("dr").Problem(), "DENIED"), true)
					a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: wire.RetryTopic("pay", "orders"), Op: wire.OpRead}))
				}
				a.wantErasedOrNamed(id, b)
			})
		})
	}
}

func TestErasureEndsWhenAPausedMirrorDeletesItsLastCopyAndResumes(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		b.must(b.PauseMirror(b.ctx, "dr"))
		id := a.eraseValue("Mallory")
		time.Sleep(time.Minute)
		a.drop("orders")
		time.Sleep(time.Minute)
		b.drop("orders")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		a.wantErasedOrNamed(id, b)
	})
}
