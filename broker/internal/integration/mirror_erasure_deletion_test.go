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
	"github.com/teralog/teralog/coord"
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

// abandoned returns the subjects in a receipt that name a mirror's copy of a deleted topic, without the mirror's cluster.
func (s *site) abandoned(id string) (subjects []string) {
	for _, statement := range value(s.Operator().DescribeErasure(s.ctx, id))(s).Statements {
		if subject, _, _ := strings.Cut(statement.Subject, "@"); strings.Contains(subject, " in mirror ") && statement.State == wire.ErasureRemains {
			subjects = append(subjects, subject)
		}
	}
	return subjects
}

// eraseUnmirrored copies a topic to b, stops b, and finishes an erasure in a. It returns the mirror's name there.
func eraseUnmirrored(a, b *site, topic string, spec wire.MirrorSpec) (id, mirror string) {
	a.must(a.write(topic, "Mallory"))
	b.must(b.CreateMirror(b.ctx, spec))
	b.settle("dr")
	b.Kill(1)
	id = a.eraseIn("Mallory", topic)
	a.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
	_, mirror, _ = meta.ReadFollower(slices.Collect(a.Broker(1).Image().Items(meta.FollowersTable, ""))[0])
	return id, mirror
}

// claimErased does what a mirror does that has erased its copy of a topic, and reports whether the source has called that final.
func (s *site) claimErased(login *wire.Credentials, mirror string, topic wire.TopicID) (final bool) {
	s.t.Helper()
	conn := value(rpc.Dial(s.ctx, s.Net, s.addrs[0], rpc.DialOptions{Credentials: login}))(s)
	defer conn.Close()
	req, resp := &wire.MirrorErasuresRequest{Action: wire.MirrorErasuresSync, Mirror: mirror, Topics: []wire.TopicID{topic}}, new(wire.MirrorErasuresResponse)
	s.must(conn.Do(s.ctx, req, resp))
	if len(resp.Erasures) == 0 {
		return false
	}
	req.Reports = []wire.ErasureReport{{ID: resp.Erasures[0].ID, Digest: resp.Erasures[0].Digest, State: wire.ErasureConfirmed}}
	s.must(conn.Do(s.ctx, req, resp))
	return resp.Erasures[0].Final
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
		a.want("named copies", a.abandoned(id), "[orders-compacted in mirror dr orders-grown in mirror dr orders-plain in mirror dr]")
		b.Restart()
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "4 records")
		a.want("copies that may have older values", a.abandoned(id), "[orders-compacted in mirror dr]")
		b.wantOnDisk("Mallory", false)
	})
}

func TestReceiptIsConfirmedOnceTheCopyOfADeletedTopicIsErased(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", noTrash.Key, noTrash.Value)
		id, _ := eraseUnmirrored(a, b, "orders", a.spec("dr"))
		a.drop("orders")
		late := meta.AbandonedOps(a.Broker(1).Image())
		time.Sleep(time.Minute)
		a.wantReceipt(id, wire.ErasureRemains, "orders in mirror dr@")
		b.Restart()
		a.wantReceipt(id, wire.ErasureConfirmed, "mirror dr@")
		b.wantOnDisk("Mallory", false)
		a.want("a delayed statement", wire.CodeOf(a.submit(coord.Put{Ops: late})), wire.CodeConflict)
	})
}

// The source forgets a deleted topic's mirrors some seconds later. Nothing that happens meanwhile may lose their copies.
func TestReceiptNamesTheCopyOfATopicThatWasJustDeleted(t *testing.T) {
	testenv.Medium(t)
	for _, unregistered := range []bool{false, true} { // an older release leaves only a hold
		for _, deletesMirror := range []bool{false, true} {
			twoSites(t, 1, func(a, b *site) {
				topic := a.create("orders-compacted", 1, noTrash, compactPolicy)
				id, mirror := eraseUnmirrored(a, b, "orders-compacted", a.spec("dr"))
				a.want("holds", a.Broker(1).Image().TableLen(meta.HoldsTable), 1)
				for item := range a.Broker(1).Image().Items(meta.FollowersTable, "") {
					if unregistered || !strings.HasPrefix(item.Key, meta.TopicPrefix(topic)) {
						a.must(a.submit(coord.Put{Ops: []coord.Op{{Table: meta.FollowersTable, Key: item.Key, Delete: true}}}))
					}
				}
				a.drop("orders-compacted")
				if deletesMirror {
					a.must(a.DeleteMirror(a.ctx, mirror))
				} else {
					a.want("a confirmation is final", a.claimErased(nil, mirror, topic), false)
				}
				a.want("named at once", a.abandoned(id), "[orders-compacted in mirror dr]")
				time.Sleep(time.Minute)
				a.want("a confirmation is final", a.claimErased(nil, mirror, topic), true)
				a.want("named for good", a.abandoned(id), "[orders-compacted in mirror dr]")
				a.want("what is left of the mirror", a.Broker(1).Image().TableLen(meta.HoldsTable)+a.Broker(1).Image().TableLen(meta.FollowersTable), 0)
			})
		}
	}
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
		a.want("another user's confirmation is final", a.claimErased(&wire.Credentials{User: "reader", Password: "secret"}, mirror, topic), false)
		a.wantReceipt(id, wire.ErasureRemains, "orders in mirror dr@", `user "dr"`)
		b.Restart()
		a.wantReceipt(id, wire.ErasureConfirmed, "mirror dr@", "1 records")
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
		a.wantReceipt(id, wire.ErasureConfirmed, "mirror dr@")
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
					a.wantReceipt(id, map[string]wire.ErasureState{"none": wire.ErasureConfirmed, "1h": wire.ErasureRemains}[trash], "mirror dr@", "confirmed by all its replicas")
					b.want("a mirrored copy", strings.Contains(b.values(topic), "Mallory"), false)
				})
			})
		}
	}
}
