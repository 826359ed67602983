package integration

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/disksearch"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// eraseValue starts to erase the records of orders that have a text.
func (s *site) eraseValue(text string) (id string) { return s.eraseIn(text, "orders") }

func (s *site) eraseIn(text string, topics ...string) (id string) {
	s.t.Helper()
	match := func(r *client.FoundRecord) (bool, error) { return bytes.Contains(r.Value, []byte(text)), nil }
	plan := value(s.Operator().PlanErasure(s.ctx, client.ErasureQuery{Topics: topics, Match: match}))(s)
	return value(plan.Erase(s.ctx, client.ErasureOptions{Reference: "ticket 7", Urgent: true}))(s)
}

// wantReceipt waits for an erasure's state, and for a statement that contains some texts.
func (s *site) wantReceipt(id string, state wire.ErasureState, texts ...string) {
	s.t.Helper()
	var e wire.Erasure
	var err error
	for range 180 { // a chain of three clusters takes a minute
		e, err = s.Operator().DescribeErasure(s.ctx, id)
		for _, statement := range e.Statements {
			found := e.State == state
			for _, text := range texts {
				found = found && strings.Contains(fmt.Sprint(statement), text)
			}
			if found {
				return
			}
		}
		time.Sleep(500 * time.Millisecond)
	}
	s.t.Fatalf("the receipt is %+v (%v), want %v with %q", e, err, state, texts)
}

// confirms waits as `erasure create --wait` does.
func (s *site) confirms(id string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	if e, err := s.Operator().AwaitErasure(ctx, id, nil); err != nil || e.State != wire.ErasureConfirmed {
		s.t.Fatalf("the receipt is %+v (%v)", e, err)
	}
}

func (s *site) wantOnDisk(text string, want bool) {
	s.t.Helper()
	var files []string
	for n := range s.addrs {
		files = append(files, disksearch.Holders(s.Disk(n+1), text)...)
	}
	if len(files) > 0 != want {
		s.t.Fatalf("the files with %q are %q, want some: %t", text, files, want)
	}
}

// A restore or a promotion can leave an erasure's offset anywhere among other batches.
func TestErasureCompactsToAnyOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", 1)
		for to := range wire.Offset(4) {
			name := fmt.Sprint("states-", to)
			s.create(name, 1, wire.Setting{Key: "cleanup.policy", Value: "compact"})
			batch := slices.Repeat([]client.Record{{Topic: name, Key: []byte("k"), Value: []byte("v")}}, 3)
			value(sendEvents(s.ctx, s.Client, wire.None, batch))(s)
			image := s.Broker(1).Image()
			h := erased.Header{ID: fmt.Sprint("20000101-000000-00000", to), Topics: []string{name}, Urgent: true, Phase: erased.Submitted}
			part := erased.Part{Erasure: h.ID, Partition: wire.PartitionID{Topic: image.Topic(name).ID}, Topic: name, CompactTo: to + 1}
			s.must(s.submit(coord.Put{Ops: append(erased.AddOps(image, []erased.Part{part}), h.Op())}))
			s.confirms(h.ID)
		}
	})
}

// A replica outside the ISR cannot tell that the log ends before the erasure's offset.
func TestErasureWaitsForAReplicaJustShortOfItsCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, nil))
		s := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", 3, func(_ *broker.Config, env *broker.Env) { env.Log = logger })
		id := wire.PartitionID{Topic: s.create("orders", 1, compactPolicy)}
		s.must(s.write("orders", "one"))
		s.must(s.TransferLeader(s.ctx, id, 1))
		s.Kill(3)
		time.Sleep(5 * time.Second)
		h := erased.Header{ID: "20000101-000000-000000", Topics: []string{"orders"}, Urgent: true, Phase: erased.Submitted}
		part := erased.Part{Erasure: h.ID, Partition: id, Topic: "orders", CompactTo: 2}
		s.must(s.submit(coord.Put{Ops: append(erased.AddOps(s.Broker(1).Image(), []erased.Part{part}), h.Op())}))
		s.Net.SetDelay(100 * time.Millisecond)
		s.Restart()
		time.Sleep(5 * time.Second)
		s.Net.SetDelay(0)
		s.confirms(h.ID)
		for node := range 3 {
			s.Stop(node + 1)
		}
		s.want("a panic in the log", strings.Contains(log.String(), "panic"), false)
	})
}

// Each new leader waits for its predecessor's uploads, but only for those that can have the records.
func TestErasureInTheStoreEndsThroughChangesOfTheLeader(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", 3)
		id := wire.PartitionID{Topic: s.create("orders", 1)}
		s.tier()
		s.must(s.write("orders", "Mallory"+strings.Repeat(" other", 10)))
		s.awaitUpload(1)
		transfer := func() {
			s.must(s.TransferLeader(s.ctx, id, s.Broker(1).Image().Partition(id).Leader%3+1))
		}
		transfer()
		erasure := s.eraseValue("Mallory")
		s.wantReceipt(erasure, wire.ErasureUnconfirmed, "the object store")
		for range 4 {
			time.Sleep(20 * time.Second)
			transfer()
		}
		s.want("the receipt", value(s.Operator().DescribeErasure(s.ctx, erasure))(s).State, wire.ErasureConfirmed)
	})
}

// A failback tells the old source's erasures again, and one of a topic that is no longer mirrored by the names of its copies.
func TestErasureSearchesTheLettersThatItAlsoNames(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", 1)
		s.create("orders", 1)
		s.must(s.write("orders", "bad-Mallory"))
		s.handle("pay", "orders", client.RetryOrdered, 20*time.Second, true)
		_, times := s.read("orders")
		h := erased.Header{ID: "20000101-000000-000000", Topics: []string{wire.DeadLetterTopic("pay"), "orders"}, Urgent: true, Phase: erased.Submitted}
		part := erased.Part{Erasure: h.ID, Partition: wire.PartitionID{Topic: s.Broker(1).Image().Topic("orders").ID}, Topic: "orders"}
		parts := erased.NewParts(part, wire.ErasedRecords{{AppendTime: wire.NotStored, Time: times[0]}})
		s.must(s.submit(coord.Put{Ops: append(erased.AddOps(s.Broker(1).Image(), parts), h.Op())}))
		s.wantReceipt(h.ID, wire.ErasureConfirmed, "1 dead letters discarded")
	})
}

// mirroredPerson gives b a mirror of three records, of which the second is to be erased.
func mirroredPerson(a, b *site) {
	a.must(a.write("orders", "one Mallory two"))
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	b.settle("dr")
	b.wantOnDisk("Mallory", true)
}

func TestMirrorErasesAndConfirms(t *testing.T) {
	twoSites(t, 3, func(a, b *site) {
		mirroredPerson(a, b)
		b.Kill(3)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@", "node 3")
		b.Restart()
		a.confirms(id)
		b.wantOnDisk("Mallory", false)
		b.holds("orders", "0:one 2:two")
		a.wantReceipt(id, wire.ErasureConfirmed, "mirror dr@", "1 records", "only the mirror still has")
		e := value(b.Operator().ListErasures(b.ctx))(b)[0]
		b.want("the standby's erasure", []any{e.ID == id, e.Reference, e.Records, e.State}, "[true ticket 7 1 confirmed]")

		time.Sleep(10 * time.Second)
		before := []int64{a.Broker(1).Image().TableVersion("erasure-notes"), b.Broker(1).Image().TableVersion("erasures")}
		b.must(b.PauseMirror(b.ctx, "dr"))
		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(time.Minute)
		a.want("a finished erasure's versions", []int64{a.Broker(1).Image().TableVersion("erasure-notes"), b.Broker(1).Image().TableVersion("erasures")}, before)
	})
}

// A standby that has found nothing more does not wait for its queues' caches a second time.
func TestMirrorConfirmsSoonAfterItsSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		b.must(b.PauseMirror(b.ctx, "dr"))
		id := a.eraseValue("Mallory")
		b.wantReceipt(id, wire.ErasureUnconfirmed, "a last search has found no more")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		var searching time.Duration
		for range 60 {
			time.Sleep(time.Second)
			if h, _ := erased.Find(b.Broker(1).Image(), id); h.Phase < erased.Purging {
				searching += time.Second
			}
		}
		b.want("it has waited for the caches", searching >= queue.MaxCacheAge, false)
		a.confirms(id)
	})
}

func TestMirrorErasesAfterAnAbsence(t *testing.T) {
	testenv.Medium(t)
	for _, paused := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			mirroredPerson(a, b)
			if paused {
				b.must(b.PauseMirror(b.ctx, "dr"))
			} else {
				b.Kill(1)
			}
			a.must(a.write("orders", "three Mallory"))
			first, last := a.eraseValue("Mallory"), a.eraseValue("two") // the copy's last batch is emptied
			time.Sleep(time.Minute)
			a.wantReceipt(first, wire.ErasureUnconfirmed, "mirror dr@")
			if paused {
				b.wantOnDisk("Mallory", false)
				b.must(b.ResumeMirror(b.ctx, "dr"))
			}
			b.Restart()
			a.confirms(first)
			a.confirms(last)
			b.wantOnDisk("Mallory", false)
			b.settle("dr")
			b.holds("orders", "0:one 3:three")
		})
	}
}

func TestMirrorOfAMirrorErases(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		c := newSite(a.t, a.Net, vfs.NewMemFS(1), "c", 1)
		mirroredPerson(a, b)
		c.must(c.CreateMirror(c.ctx, b.spec("next")))
		c.settle("next")
		c.Kill(1)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureUnconfirmed, "mirror dr@", "mirror next@")
		c.Restart()
		a.confirms(id)
		c.wantOnDisk("Mallory", false)
	})
}

func TestMirrorErasesCopies(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "bad-Mallory bad-other Mallory other"))
		a.handle("pay", "orders", client.RetryOrdered, 20*time.Second, true)
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		value(p.ScheduleAll(a.ctx, []client.DelayedRecord{
			{Record: record("orders", "Mallory-later"), After: time.Hour}, {Record: record("orders", "kept"), After: time.Hour}}))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.wantOnDisk("Mallory-later", true)
		b.want("a mirrored retry", strings.Contains(b.values(wire.RetryTopic("pay", "orders")), "Mallory"), true)
		b.want("a mirrored letter", strings.Contains(b.values(wire.DeadLetterTopic("pay")), "Mallory"), true)
		a.confirms(a.eraseValue("Mallory"))
		b.wantOnDisk("Mallory", false)
		b.want("another letter", strings.Contains(b.values(wire.DeadLetterTopic("pay")), "bad-other"), true)
		b.want("differences", b.differences(), "[]")
		b.force("dr")
		b.want("the other delayed record", value(b.ListDelays(b.ctx, "orders", 100))(b).Records != nil, true)
	})
}

func TestHoldsWinOverMirroredErasures(t *testing.T) {
	testenv.Medium(t)
	for _, onSource := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			mirroredPerson(a, b)
			holder := map[bool]*site{true: a, false: b}[onSource]
			holder.set("orders", "hold", "on")
			id := a.eraseValue("Mallory")
			time.Sleep(time.Minute)
			a.wantReceipt(id, wire.ErasureHeld, "mirror dr@", "hold")
			b.holds("orders", "0:one 1:Mallory 2:two")
			b.want("differences", b.differences(), "[]")
			holder.set("orders", "hold", "off")
			if onSource {
				b.set("orders", "hold", "off")
			}
			a.wantReceipt(id, wire.ErasureConfirmed)
			b.wantOnDisk("Mallory", false)
		})
	}
}

func TestReceiptNamesMirrorsThatWillNotConfirm(t *testing.T) {
	testenv.Medium(t)
	f := func(want string, end func(a, b *site)) {
		twoSites(t, 1, func(a, b *site) {
			mirroredPerson(a, b)
			b.set("orders", "hold", "on")
			id := a.eraseValue("Mallory")
			a.wantReceipt(id, wire.ErasureHeld, "mirror dr@")
			end(a, b)
			a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", want)
		})
	}
	f("has been promoted", func(_, b *site) { b.force("dr") })
	f("has been deleted", func(_, b *site) { b.must(b.DeleteMirror(b.ctx, "dr")) })
	f("deleted here", func(a, b *site) {
		b.Kill(1)
		time.Sleep(time.Second) // a request that is under way would register the mirror again
		for item := range a.Broker(1).Image().Items("mirror.followers", "") {
			_, name, _ := strings.Cut(item.Key, "/")
			a.must(a.DeleteMirror(a.ctx, name))
		}
	})
}

func TestErasureWithAnOldPeer(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b, c := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1, atLevel6), newSite(t, network, store, "c", 1)
		a.create("orders", 1)
		mirroredPerson(a, b)
		c.must(c.CreateMirror(c.ctx, b.spec("next")))
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureRemains, "mirror dr@", "feature level 7")
		b.want("differences", b.differences(), "[]")
		c.settle("next")

		b.must(b.submit(coord.RaiseLevel{Level: 7}))
		a.wantReceipt(id, wire.ErasureConfirmed)
		c.wantOnDisk("Mallory", false)
	})
}

func TestMirroredErasuresNeedOnlyTheRightToRead(t *testing.T) {
	testenv.Medium(t)
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	logins := func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
		c.PurgeWithin = time.Minute // so that an erasure is overdue after ten minutes
	}
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, logins), newSite(t, network, store, "b", 1, logins)
		orders := a.create("orders", 1)
		a.must(a.write("orders", "one Mallory"))
		for _, name := range []string{"dr", "stranger"} {
			a.must(a.CreateUser(a.ctx, wire.User{Name: name}, "secret"))
		}
		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}))
		spec := a.spec("dr")
		spec.Groups, spec.Access = nil, wire.MirrorAccess{User: "dr", Password: "secret"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		a.confirms(a.eraseValue("Mallory"))
		b.wantOnDisk("Mallory", false)

		dial := func() *rpc.Conn {
			return value(rpc.Dial(a.ctx, network, a.addrs[0], rpc.DialOptions{Credentials: &wire.Credentials{User: "stranger", Password: "secret"}}))(a)
		}
		conn := dial()
		defer conn.Close()
		for _, action := range []uint8{wire.MirrorErasuresSync, wire.MirrorErasuresSync, wire.MirrorErasuresLookup} {
			var resp wire.MirrorErasuresResponse
			req := &wire.MirrorErasuresRequest{Action: action, Mirror: "x@y", Topics: []wire.TopicID{orders}, ID: wire.PartitionID{Topic: orders}, To: 9}
			a.must(conn.Do(a.ctx, req, &resp))
			a.want("what a user without rights learns", len(resp.Erasures)+len(resp.Records), 0)
		}

		a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "stranger", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}))
		registered := slices.Collect(a.Broker(1).Image().Items(meta.FollowersTable, ""))
		name := meta.ReadFollower(registered[0]).Mirror
		req := &wire.MirrorErasuresRequest{Action: wire.MirrorErasuresSync, Mirror: name, Topics: []wire.TopicID{orders}}
		a.fails(conn.Do(a.ctx, req, new(wire.MirrorErasuresResponse)), "another user has registered")
		a.want("registrations", a.Broker(1).Image().TableLen("mirror.followers"), 1)

		req.Mirror = "false@x"
		a.must(conn.Do(a.ctx, req, new(wire.MirrorErasuresResponse)))
		id := a.eraseValue("one")
		overdue := func() bool {
			return strings.Contains(fmt.Sprint(value(a.Health(a.ctx))(a)), "is not finished: mirror false@x")
		}
		a.ctx, b.ctx = t.Context(), t.Context() // without their deadlines
		time.Sleep(11 * time.Minute)
		a.wantReceipt(id, wire.ErasureUnconfirmed, "teralog mirror delete false@x", `user "stranger"`)
		a.want("health names it", overdue(), true)
		a.must(a.DeleteMirror(a.ctx, "false@x"))
		a.wantReceipt(id, wire.ErasureRemains, "false@x", "deleted here")
		a.want("health names it", overdue(), false)

		b.force("dr")
		a.wantReceipt(a.eraseValue("none"), wire.ErasureRemains, name, "promoted")
		req.Mirror = "heir" + name[strings.Index(name, "@"):] // only its own user may replace a promoted mirror
		conn = dial()                                         // the first was idle for too long
		defer conn.Close()
		a.must(conn.Do(a.ctx, req, new(wire.MirrorErasuresResponse)))
		a.want("registrations", a.Broker(1).Image().TableLen("mirror.followers"), 2)
	})
}

func TestPromotedStandbyFinishesAnErasure(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		b.set("orders", "hold", "on")
		id := a.eraseValue("Mallory")
		b.wantReceipt(id, wire.ErasureUnconfirmed, "1 records", "hold")
		a.Kill(1)
		b.force("dr")
		b.set("orders", "hold", "off")
		b.wantReceipt(id, wire.ErasureConfirmed)
		b.wantOnDisk("Mallory", false)
	})
}

func TestForcedPromotionDeliversNoErasedDelay(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "Mallory other"))
		failAllOnce(a.ctx, a.Client, "orders")
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		value(p.ScheduleAll(a.ctx, []client.DelayedRecord{
			{Record: record("orders", "Mallory-later"), After: 3 * time.Minute}, {Record: record("orders", "kept"), After: 3 * time.Minute}}))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr")) // so that its cut keeps the records
		id := a.eraseValue("Mallory")
		time.Sleep(time.Minute)
		a.Kill(1)
		time.Sleep(3 * time.Minute)

		b.force("dr")
		b.wantReceipt(id, wire.ErasureRemains, "delayed records", "create the erasure again")
		b.holds("orders", "1:other 3:kept")
		b.want("the retry topic's end: a fork and one retry", value(b.Offset(b.ctx, wire.RetryTopic("g", "orders"), 0, client.End()))(b).Offset, 2)
		b.wantOnDisk("Mallory", false)
	})
}

func TestFailbackErasesOnBothSides(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "Oscar"))
		mirroredPerson(a, b)
		b.force("dr")
		a.must(a.write("orders", "void Mallory"))
		time.Sleep(time.Millisecond)
		b.must(b.write("orders", "own")) // at the offset of the last, with another append time
		first := a.eraseValue("Mallory")
		a.wantReceipt(first, wire.ErasureRemains, "promoted")
		second := b.eraseValue("Oscar")
		b.confirms(second)
		b.holds("orders", "1:one 2:Mallory 3:two 5:own")

		back := b.spec("back")
		back.Failback = true
		a.must(a.CreateMirror(a.ctx, back))
		a.wantReceipt(first, wire.ErasureConfirmed, "mirror dr@")
		a.want("records", value(a.Operator().DescribeErasure(a.ctx, first))(a).Records, 2)
		b.wantReceipt(second, wire.ErasureRemains, "mirror back@", "quarantine")
		for _, s := range []*site{a, b} {
			s.holds("orders", "1:one 3:two 5:own")
			s.wantOnDisk("Mallory", false)
			s.wantOnDisk("Oscar", false)
		}
	})
}

// writeAt writes to orders at a time, with a producer of its own.
func (s *site) writeAt(at time.Time, text string) wire.Entry {
	p := value(s.NewProducer(client.ProducerOptions{}))(s)
	defer p.Close()
	time.Sleep(time.Until(at))
	ack := value(p.Produce(s.ctx, record("orders", text)))(s)
	return wire.Entry{AppendTime: ack.Time, Record: wire.Record{Offset: ack.Offset}}
}

func TestFailbackKeepsARecordOfTheSameOffsetAndTime(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		a.must(a.write("orders", "void")) // where the standby has its fork
		at, own := time.Now().Add(time.Minute), make(chan wire.Entry)
		go func() { own <- b.writeAt(at, "own") }()
		a.want("the other site's position", a.writeAt(at, "Mallory"), <-own)
		id := a.eraseValue("Mallory")
		a.wantReceipt(id, wire.ErasureRemains, "promoted")
		a.holds("orders", "0:void")

		back := b.spec("back")
		back.Failback = true
		a.must(a.CreateMirror(a.ctx, back))
		a.settle("back")
		a.holds("orders", "1:own")
	})
}

// A batch that arrives after the standby has finished with its position must not bring the record.
func TestLaggingMirrorDropsErasedRecords(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		a.must(a.write("orders", "one Mallory two"))
		time.Sleep(time.Minute) // past the source's first round of purges
		match := func(r *client.FoundRecord) (bool, error) { return string(r.Value) == "Mallory", nil }
		plan := value(a.Operator().PlanErasure(a.ctx, client.ErasureQuery{Topics: []string{"orders"}, Match: match}))(a)
		id := value(plan.Erase(a.ctx, client.ErasureOptions{}))(a) // it waits for a round of purges
		b.wantReceipt(id, wire.ErasureUnconfirmed, "1 records")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		a.holds("orders", "0:one 1:Mallory 2:two")
		b.holds("orders", "0:one 2:two")
		b.wantOnDisk("Mallory", false)
		b.want("differences", b.differences(), "[]")
	}, func(c *broker.Config, _ *broker.Env) { c.PurgeWithin = 4 * time.Hour })
}

func TestCopyingAfreshBringsNothingBack(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		mirroredPerson(a, b)
		id := a.eraseValue("Mallory")
		a.confirms(id)
		b.drop("orders")
		b.settle("dr")
		a.confirms(id)
		b.holds("orders", "0:one 2:two")
	})
}

func TestLaggingMirrorErasesOlderValues(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "cleanup.policy", "compact")
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		put := func(key, text string) {
			value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Key: []byte(key), Value: []byte(text)}))(a)
		}
		put("k", "older-value")
		put("l", "other")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.Kill(1)
		put("k", "Mallory")
		id := a.eraseValue("Mallory")
		time.Sleep(time.Minute)
		b.Restart()
		a.confirms(id)
		b.holds("orders", "1:other")
		b.wantOnDisk("older-value", false)
		b.want("differences", b.differences(), "[]")
	})
}

func TestVerifyFindsDifferencesBesideErasures(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "flush", "async")
		mirroredPerson(a, b)
		a.confirms(a.eraseValue("Mallory"))
		b.want("differences", b.differences(), "[]")
		a.must(a.write("orders", "three"))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		value(b.Trim(b.ctx, "orders", 0, 1))(b)
		b.want("differences", b.differences(), "[orders/0: the copy lacks the record at offset 0]")
	})
}
