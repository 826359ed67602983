package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// These tests delete a source's topic while an erasure is on its way to a mirror.

var (
	noTrash       = wire.Setting{Key: "trash.period", Value: "none"}
	compactPolicy = wire.Setting{Key: "cleanup.policy", Value: "compact"}
)

// orphans returns the topics whose copies a standby's receipt names.
func (s *site) orphans(id string) (topics []string) {
	for _, statement := range value(s.Operator().DescribeErasure(s.ctx, id))(s).Statements {
		if topic, ok := strings.CutPrefix(statement.Subject, "copy of "); ok && statement.State == wire.ErasureRemains {
			topics = append(topics, topic)
		}
	}
	return topics
}

// eraseUnmirrored copies a topic to b, stops b, and finishes an erasure in a. It returns the mirror's name there.
func eraseUnmirrored(a, b *site, topic string, spec wire.MirrorSpec) (id, mirror string) {
	a.must(a.write(topic, "Mallory"))
	b.must(b.CreateMirror(b.ctx, spec))
	b.settle("dr")
	b.Kill(1)
	id = a.eraseIn("Mallory", topic)
	a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
	mirror = meta.ReadFollower(slices.Collect(a.Broker(1).Image().Items(meta.FollowersTable, ""))[0]).Mirror
	return id, mirror
}

func TestMirrorErasesItsCopiesOfDeletedTopics(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		topics := []string{"orders", "orders-compacted", "orders-grown", "orders-plain"}
		a.create("orders-compacted", 1, noTrash, compactPolicy)
		a.create("orders-grown", 1, noTrash)
		a.create("orders-plain", 1, noTrash)
		for _, topic := range topics {
			a.must(a.write(topic, "Mallory"))
		}
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Kill(1)
		a.must(a.AddPartitions(a.ctx, "orders-grown", 2, false))
		uncopied := record("orders-grown", "Mallory")
		uncopied.Partition = 1
		value(sendEvents(a.ctx, a.Client, wire.None, []client.Record{uncopied}))(a)
		id := a.eraseIn("Mallory", topics...)
		for _, topic := range topics[1:] {
			a.drop(topic)
		}
		time.Sleep(time.Minute)
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@")
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "copy of orders-")
		b.want("named copies", b.orphans(id), topics[1:])
		b.wantOnDisk("Mallory", false)
	})
}

func TestSourceRemembersAMirrorOfADeletedTopicAsLongAsItsCopy(t *testing.T) {
	testenv.Medium(t)
	for _, goneForGood := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			a.set("orders", noTrash.Key, noTrash.Value)
			id, mirror := eraseUnmirrored(a, b, "orders", a.spec("dr"))
			a.drop("orders")
			time.Sleep(time.Minute)
			a.wantReceipt(id, wire.ErasureUnconfirmed, "teralog mirror delete "+mirror)
			if goneForGood {
				a.must(a.DeleteMirror(a.ctx, mirror))
				b.Restart() // it has no registration left, and so cannot confirm
				time.Sleep(time.Minute)
				a.wantReceipt(id, wire.ErasureRemains, mirror, "deleted here")
			} else {
				b.Restart()
				a.wantReceipt(id, wire.ErasureRemains, mirror, "copy of orders")
				b.wantOnDisk("Mallory", false)
				b.drop("orders")
				time.Sleep(time.Minute)
			}
			a.want("registrations", a.Broker(1).Image().TableLen(meta.FollowersTable), 0)
			a.create("orders", 1)
			a.must(a.write("orders", "Oscar"))
			a.confirms(a.eraseValue("Oscar"))
		})
	}
}

func TestDeletionOfATopicLeavesAConfirmedReceiptAlone(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		id := a.eraseValue("Mallory")
		a.confirms(id)
		a.drop("orders")
		time.Sleep(time.Minute)
		a.confirms(id)
	})
}

func TestOnlyItsOwnUserConfirmsTheCopyOfADeletedTopic(t *testing.T) {
	testenv.Medium(t)
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		topic := a.create("orders", 1, noTrash)
		for _, name := range []string{"dr", "reader"} {
			a.must(a.CreateUser(a.ctx, wire.User{Name: name}, "secret"))
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: name, Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}))
		}
		spec := a.spec("dr")
		spec.Groups, spec.Access = nil, wire.MirrorAccess{User: "dr", Password: "secret"}
		id, mirror := eraseUnmirrored(a, b, "orders", spec)
		a.drop("orders")
		time.Sleep(time.Minute)
		conn := value(rpc.Dial(a.ctx, network, a.addrs[0], rpc.DialOptions{Credentials: &wire.Credentials{User: "reader", Password: "secret"}}))(a)
		defer conn.Close()
		req := &wire.MirrorErasuresRequest{Action: wire.MirrorErasuresSync, Mirror: mirror, Topics: []wire.TopicID{topic}}
		a.fails(conn.Do(a.ctx, req, new(wire.MirrorErasuresResponse)), "another user has registered")
		a.must(a.DeleteACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead})) // as with the topic
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, mirror, "copy of orders")
		b.wantOnDisk("Mallory", false)
	})
}

func TestHeldCopyOfADeletedTopicCausesNoWrites(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-deleted", 1, noTrash)
		a.must(a.write("orders-deleted", "Mallory"))
		mirroredPerson(a, b)
		b.set("orders-deleted", "hold", "on")
		id := a.eraseIn("Mallory", "orders", "orders-deleted")
		a.wantReceipt(id, wire.ErasureHeld, "mirror dr@")
		a.drop("orders-deleted")
		time.Sleep(time.Minute)
		before := a.Broker(1).Image().TableVersion(erased.NotesTable)
		time.Sleep(time.Minute)
		a.want("the version of the notes", a.Broker(1).Image().TableVersion(erased.NotesTable), before)
		a.wantReceipt(id, wire.ErasureHeld, "mirror dr@")
		b.set("orders-deleted", "hold", "off")
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "copy of orders-deleted")
		b.wantOnDisk("Mallory", false)
	})
}

// The copy lags for ever, and after a restart does not know by how much.
func TestErasureEndsBesideTheCopyOfDeletedRetriesOrLetters(t *testing.T) {
	testenv.Medium(t)
	for _, topic := range []string{wire.DeadLetterTopic("pay"), wire.RetryTopic("pay", "orders")} {
		for _, trash := range []string{"none", "1h"} {
			t.Run(fmt.Sprint(topic, " ", trash), func(t *testing.T) {
				twoSites(t, 1, func(a, b *site) {
					a.must(a.write("orders", "bad-Mallory bad-other Mallory other"))
					a.handle("pay", "orders", client.RetryOrdered, 20*time.Second, true)
					b.must(b.CreateMirror(b.ctx, a.spec("dr")))
					b.settle("dr")
					b.want("a mirrored copy", strings.Contains(b.values(topic), "Mallory"), true)
					b.Kill(1)
					a.set(topic, "trash.period", trash)
					a.drop(topic)
					b.Restart()
					id := a.eraseValue("Mallory")
					switch {
					case wire.IsRetryTopic(topic): // its last cut may have pending retries
						a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "copy of "+topic)
					case trash == "none":
						a.confirms(id)
					default:
						a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "confirmed by all its replicas")
					}
					b.want("a mirrored copy", strings.Contains(b.values(topic), "Mallory"), false)
				})
			})
		}
	}
}

func TestDelayedRecordsGoWithTheCopyThatAReceiptNames(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		value(a.schedule("Mallory-later", 24*time.Hour))(a)
		id, _ := eraseUnmirrored(a, b, "orders", a.spec("dr"))
		a.drop("orders")
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, "copy of orders", "delayed records")
		b.wantOnDisk("Mallory", true)
		b.drop("orders")
		time.Sleep(10 * time.Minute) // the default of purge-within
		b.wantOnDisk("Mallory", false)
	})
}
