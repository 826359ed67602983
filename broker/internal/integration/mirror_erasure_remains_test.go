package integration

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// wantErasedOrNamed gives an erasure five minutes to end. It must not be confirmed while the holder's files have Mallory.
func (s *site) wantErasedOrNamed(id string, holder *site) {
	s.t.Helper()
	s.ctx = s.t.Context() // without its deadline
	var e wire.Erasure
	for range 30 {
		time.Sleep(10 * time.Second)
		if e = value(s.Operator().DescribeErasure(s.ctx, id))(s); e.State == wire.ErasureConfirmed {
			break
		}
	}
	var files []string
	for n := range holder.addrs {
		files = append(files, disksearch.Holders(holder.Disk(n+1), "Mallory")...)
	}
	switch {
	case e.State > wire.ErasureRemains:
		s.t.Fatalf("the erasure has not ended: %v; the files with the record are %q", e.Statements, files)
	case e.State == wire.ErasureConfirmed && len(files) > 0:
		s.t.Fatalf("the receipt is confirmed, but %q have the record: %v", files, e.Statements)
	}
}

func TestMirrorErasesOnceItMayReadAgain(t *testing.T) {
	testenv.Medium(t)
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		a.create("orders", 1)
		a.must(a.write("orders", "one Mallory"))
		read := wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}
		a.must(a.CreateUser(a.ctx, wire.User{Name: "dr"}, "secret"))
		a.must(a.CreateACLs(a.ctx, read))
		spec := a.spec("dr")
		spec.Groups, spec.Access = nil, wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")

		a.must(a.DeleteACLs(a.ctx, read))
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
		time.Sleep(10 * time.Second)
		a.must(a.CreateACLs(a.ctx, read))
		time.Sleep(30 * time.Second)
		b.settle("dr")
		a.wantErasedOrNamed(id, b)
	})
}

func TestErasureWaitsForTheCopyOfAnEarlierTopicOfTheSameName(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		a.drop("orders")
		time.Sleep(time.Minute)
		a.create("orders", 2)
		a.must(a.write("orders", "Mallory"))
		id := a.eraseValue("Mallory")
		time.Sleep(time.Minute)
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@")
		b.want("the mirror", b.status("dr").State, wire.MirrorFailed)
		b.wantReceipt(id, wire.ErasureUnconfirmed, "copy of orders")
		b.drop("orders")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		a.wantErasedOrNamed(id, b)
		b.wantOnDisk("Mallory", false)
	})
}

// The standby keeps the last cut of a topic that it no longer copies, with the delayed records that were pending then.
func TestPromotionDeliversNoErasedDelayOfAnOldCut(t *testing.T) {
	testenv.Medium(t)
	for _, fate := range []string{"kept", "deleted", "trashed", "stopped"} {
		t.Run(fate, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				if fate == "trashed" {
					a.set("orders", "trash.period", "3d")
				}
				if fate == "stopped" {
					a.create("orders-other", 1) // so that the mirror goes on
				}
				value(a.schedule("Mallory-later", 4*time.Minute))(a)
				value(a.schedule("kept", 4*time.Minute))(a)
				id, _ := eraseUnmirrored(a, b, "orders", a.spec("dr"))
				switch fate {
				case "deleted", "trashed":
					a.drop("orders")
				case "stopped":
					a.trimUncopied()
				}
				b.Restart()
				time.Sleep(2 * time.Minute)
				state, files := value(a.Operator().DescribeErasure(a.ctx, id))(a).State, disksearch.Holders(b.Disk(1), "Mallory")
				if state == wire.ErasureConfirmed && len(files) > 0 {
					a.t.Errorf("the receipt is confirmed, but %q have the record", files)
				}
				a.Kill(1)
				b.force("dr")
				time.Sleep(3 * time.Minute)
				b.want("the delivered records", b.values("orders"), "kept")
			})
		})
	}
}

// trimUncopied writes to orders and trims that, which stops the copy of a standby that is down.
func (s *site) trimUncopied() {
	s.t.Helper()
	p := value(s.NewProducer(client.ProducerOptions{}))(s)
	defer p.Close()
	written := value(p.Produce(s.ctx, client.Record{Topic: "orders", Pinned: true, Key: []byte("gone")}))(s)
	value(s.Trim(s.ctx, "orders", 0, written.Offset+1))(s)
}

func TestReceiptNamesACopyThatHasStopped(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-other", 1) // so that the mirror goes on
		value(a.schedule("Mallory-later", 24*time.Hour))(a)
		id, mirror := eraseUnmirrored(a, b, "orders", a.spec("dr"))
		a.trimUncopied()
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, mirror, "copy of orders", "has stopped")
		b.wantOnDisk("Mallory-later", true)
		b.drop("orders")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(10 * time.Minute) // the default of purge-within
		b.wantOnDisk("Mallory", false)
	})
}

func TestReceiptNamesAMirrorsCopyInTheTrash(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "trash.period", "3d")
		mirroredPerson(a, b)
		b.drop("orders")
		time.Sleep(time.Minute)
		a.wantErasedOrNamed(a.eraseValue("Mallory"), b)
	})
}

func TestReceiptNamesTheQuarantineOfAFormerReplica(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		a := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", 3)
		a.createOnTwoNodes("orders", 1)
		a.must(a.write("orders", "one Mallory"))
		id := wire.PartitionID{Topic: a.Broker(1).Image().Topic("orders").ID}
		replica := a.Broker(1).Set().Replica(id)
		a.must(replica.Dir().QuarantineTail(replica.View().Log, 0))
		a.must(a.MovePartitions(a.ctx, []wire.PartitionMove{{ID: id, Replicas: []wire.NodeID{2, 3}}}, false))
		time.Sleep(time.Minute)
		a.want("replicas", a.Broker(1).Image().Partition(id).Replicas, "[2 3]")
		a.wantErasedOrNamed(a.eraseValue("Mallory"), a)
	})
}

// A group's dead letters are mirrored together, also those of topics that the mirror does not copy.
func TestMirrorErasesTheLettersOfATopicThatItDoesNotCopy(t *testing.T) {
	testenv.Medium(t)
	for _, down := range []bool{false, true} {
		t.Run(fmt.Sprint("down ", down), func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.create("unmirrored", 1)
				a.must(a.write("unmirrored", "bad-Mallory"))
				a.must(a.write("orders", "bad-other"))
				a.handle("pay", "orders", client.RetryOrdered, 20*time.Second, true)
				a.handle("pay", "unmirrored", client.RetryOrdered, 20*time.Second, true)
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				b.wantOnDisk("Mallory", true)
				if !down {
					a.wantErasedOrNamed(a.eraseIn("Mallory", "unmirrored"), b)
					return
				}
				b.Kill(1)
				id := a.eraseIn("Mallory", "unmirrored")
				time.Sleep(time.Minute)
				if state := value(a.Operator().DescribeErasure(a.ctx, id))(a).State; state == wire.ErasureConfirmed {
					a.Kill(1)
					b.Restart()
					b.force("dr")
					b.want("the letters after a confirmed erasure", b.values(wire.DeadLetterTopic("pay")), "bad-other")
				}
			})
		})
	}
}

func TestReceiptKeepsNamingACompactedCopyAfterItsMirrorRegistersAgain(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-compacted", 1, noTrash, compactPolicy)
		a.must(a.write("orders-compacted", "Mallory-old"))
		a.must(a.write("orders-compacted", "Mallory-new"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Kill(1)
		id := a.eraseIn("Mallory-new", "orders", "orders-compacted")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
		mirror := meta.ReadFollower(slices.Collect(a.Broker(1).Image().Items(meta.FollowersTable, ""))[0]).Mirror
		a.must(a.DeleteMirror(a.ctx, mirror))
		a.drop("orders-compacted")
		b.Restart()
		a.wantErasedOrNamed(id, b)
	})
}

func TestReceiptKeepsNamingAMirrorWhenItsTopicIsDeleted(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		b.force("dr")
		value(a.Trim(a.ctx, "orders", 0, 2))(a)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "promoted")
		a.drop("orders")
		a.wantErasedOrNamed(id, b)
	})
}
