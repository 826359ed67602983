package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A site is one cluster and a client of it.
type site struct {
	*testcluster.Cluster
	*client.Client
	t     *testing.T
	ctx   context.Context
	addrs []string
	codec wire.Codec // of its producers
}

// twoSites runs f with two clusters on one network. The first has the topic "orders".
func twoSites(t *testing.T, brokers int, f func(a, b *site), source ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", brokers, source...)
		a.create("orders", 2)
		f(a, newSite(t, network, store, "b", brokers))
	})
}

func newSite(t *testing.T, network *rpc.MemNet, store vfs.FS, name string, brokers int, options ...testcluster.Option) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	t.Cleanup(cancel)
	s := &site{t: t, ctx: ctx, codec: wire.Snappy}
	var credentials *wire.Credentials
	s.Cluster = testcluster.New(t, brokers, func(c *broker.Config, env *broker.Env) {
		c.Listen, c.PeerListen, c.Peers = name+c.Listen, name+c.PeerListen, slices.Clone(c.Peers)
		for i := range c.Peers {
			c.Peers[i].Addr = name + c.Peers[i].Addr
		}
		c.TierURL, env.TierFS = "file:///tier", store
		for _, option := range options {
			option(c, env)
		}
		if c.Auth == "scram" {
			credentials = &wire.Credentials{User: "admin", Password: "secret"}
		}
		newID := env.NewID
		env.NewID = func() wire.UUID { id := newID(); id[1], id[15] = name[0], name[0]; return id }
	})
	s.Net = network
	s.Restart()
	for _, addr := range s.Addrs() {
		s.addrs = append(s.addrs, name+addr)
	}
	s.Client = value(client.New(client.Options{Servers: s.addrs, Dialer: network, Credentials: credentials}))(s)
	t.Cleanup(func() { s.Close() })
	return s
}

func value[T any](v T, err error) func(*site) T {
	return func(s *site) T {
		s.t.Helper()
		s.must(err)
		return v
	}
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) fails(err error, want string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		s.t.Fatalf("got %v, want an error with %q", err, want)
	}
}

func (s *site) want(what string, got, want any) {
	s.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func (s *site) create(topic string, partitions int32, settings ...wire.Setting) wire.TopicID {
	return value(s.CreateTopic(s.ctx, client.TopicSpec{Name: topic, Partitions: partitions, Settings: settings}))(s)
}

func (s *site) drop(topic string) {
	s.must(s.DeleteTopic(s.ctx, value(s.DescribeTopics(s.ctx, topic))(s)[0].ID))
}

// key makes every batch compressible.
var key = []byte(strings.Repeat("k", 1000))

func record(topic, text string) client.Record {
	return client.Record{Topic: topic, Pinned: true, Key: key, Value: []byte(text)}
}

// write sends one batch per word to partition 0, with a new producer.
func (s *site) write(topic, words string) error {
	p := value(s.NewProducer(client.ProducerOptions{Codec: s.codec}))(s)
	defer p.Close()
	for word := range strings.FieldsSeq(words) {
		if _, err := p.Produce(s.ctx, record(topic, word)); err != nil {
			return err
		}
	}
	return nil
}

// begin leaves a transaction with one record open.
func (s *site) begin(text string) *client.TxnProducer {
	p := value(s.NewTxnProducer(s.ctx, text, client.TxnOptions{}))(s)
	s.t.Cleanup(func() { p.Close() })
	s.must(p.Begin())
	value(p.Produce(s.ctx, record("orders", text)))(s)
	return p
}

// read returns the committed records of partition 0 as offset:value, and their times. It stops at an open transaction.
func (s *site) read(topic string) (records []string, times []int64) {
	s.t.Helper()
	c := value(s.NewConsumer(client.ConsumerOptions{ReadCommitted: true}))(s)
	defer c.Close()
	s.must(c.Assign(s.ctx, topic, 0, client.Range{From: client.Start(), To: client.End().Stable()}))
	for {
		ms, err := c.Poll(s.ctx)
		if err == client.ErrEnd {
			return records, times
		}
		s.must(err)
		for _, m := range ms {
			records, times = append(records, fmt.Sprintf("%d:%s", m.Offset, m.Value)), append(times, m.Time, m.AppendTime)
		}
	}
}

func (s *site) holds(topic, want string) {
	s.t.Helper()
	records, _ := s.read(topic)
	s.want("records of "+topic, strings.Join(records, " "), want)
}

func (s *site) spec(name string) wire.MirrorSpec {
	return wire.MirrorSpec{Name: name, Source: s.addrs, Topics: []string{"orders*"}, Groups: []string{"*"}, Codec: wire.Snappy}
}

func (s *site) status(name string) *wire.MirrorStatus { return value(s.DescribeMirror(s.ctx, name))(s) }

// settle lets the mirror work, and expects it to have caught up.
func (s *site) settle(name string) {
	s.t.Helper()
	time.Sleep(7 * time.Second)
	m := s.status(name)
	records, millis := m.Lag()
	s.want("state, lag and error", []any{m.State, records, millis, m.Problem()}, "[running 0 0 ]")
}

func (s *site) commit(offset wire.Offset) {
	s.must(s.SetGroupOffsets(s.ctx, "billing", client.GroupOffset{Topic: "orders", Offset: offset}))
}

func (s *site) committed() wire.Offset {
	return value(s.GroupOffsets(s.ctx, "billing", "orders"))(s)[0].Offset
}

func TestFollowsTheSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("other", 1)
		a.must(a.write("orders", "trimmed one"))
		value(a.Trim(a.ctx, "orders", 0, 1))(a)
		a.must(a.begin("aborted").Abort(a.ctx))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		open := a.begin("two")
		a.create("orders-eu", 1, wire.Setting{Key: "flush", Value: "sync"})
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "retention.age", Value: "30d"}}}))
		a.commit(1000)
		b.settle("dr")
		b.holds("orders", "1:one")
		b.want("group offset, capped", b.committed(), 5)
		b.want("partitions", len(b.status("dr").Partitions), 4)
		b.want("start", value(b.Offset(b.ctx, "orders", 0, client.Start()))(b).Offset, 1)
		b.fails(b.write("orders", "x"), "the topic is a mirror")
		b.fails(b.AddPartitions(b.ctx, "orders", 9, false), "is a mirror")
		b.fails(b.AlterTopic(b.ctx, "orders", client.TopicChange{Unset: []string{"mirror.role"}}), "mirror promote")

		b.must(b.PauseMirror(b.ctx, "dr"))
		a.must(open.Commit(a.ctx))
		time.Sleep(10 * time.Second)
		records, millis := b.status("dr").Lag()
		b.want("lag while paused", []any{records, millis >= 8000}, "[1 true]")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		b.holds("orders", "1:one 4:two")
		b.want("records and times", fmt.Sprint(b.read("orders")), fmt.Sprint(a.read("orders")))
		image := b.Broker(1).Image()
		b.want("settings", []any{image.Topic("orders").Config.RetentionAge, image.Topic("orders-eu").Config.Flush}, "[720h0m0s 2]")

		b.must(b.DeleteMirror(b.ctx, "dr"))
		b.must(b.write("orders", "own"))
		b.holds("orders", "1:one 4:two 7:own")
		b.want("mirrors", len(value(b.ListMirrors(b.ctx))(b)), 0)
	})
}

func TestPlannedSwitchAndBack(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		open := a.begin("one")
		waits := func() {
			ctx, cancel := context.WithTimeout(b.ctx, 4*time.Second)
			defer cancel()
			_, err := b.PromoteMirror(ctx, "dr", false)
			b.want("waits for the transaction", errors.Is(err, context.DeadlineExceeded), true)
			a.fails(a.write("orders", "late"), "sealed")
		}
		waits()
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		a.must(a.write("orders", "two"))
		waits()
		a.commit(2)
		a.must(open.Commit(a.ctx))
		b.want("end", value(b.PromoteMirror(b.ctx, "dr", false))(b).Partitions[0].End, 3)
		b.want("group offset", b.committed(), 2)
		b.Kill(1)
		b.Restart()
		for range 3 { // one of these has the id of the source's producer
			b.must(b.write("orders", "two"))
		}
		a.must(a.CreateMirror(a.ctx, b.spec("back")))
		value(a.PromoteMirror(a.ctx, "back", false))(a)
		a.must(a.write("orders", "home"))
		a.holds("orders", "0:one 1:two 4:two 5:two 6:two 8:home")
		b.fails(b.write("orders", "late"), "sealed")
	})
}

func TestSiteLossAndFailback(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		for n := 1; n <= 3; n++ {
			a.Kill(n)
			b.Kill(n)
			a.must(a.write("orders", "x"))
			time.Sleep(2 * time.Second)
			a.Restart()
			b.Restart()
			time.Sleep(time.Second)
		}
		open := a.begin("open")
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		time.Sleep(time.Second)
		a.must(open.Commit(a.ctx))
		a.must(a.write("orders", "stranded stranded stranded stranded"))
		time.Sleep(3 * time.Second)
		for n := 1; n <= 3; n++ {
			a.Kill(n)
		}
		_, err := b.PromoteMirror(b.ctx, "dr", false)
		b.fails(err, "--force")
		b.want("end", value(b.PromoteMirror(b.ctx, "dr", true))(b).Partitions[0].End, 4)
		b.must(b.write("orders", "x"))
		const all = "0:x 1:x 2:x 6:x"
		b.holds("orders", all)

		a.Restart(1, 2)
		back := b.spec("back")
		a.fails(a.CreateMirror(a.ctx, back), "--failback")
		back.Failback = true
		a.must(a.CreateMirror(a.ctx, back))
		a.Await("the topic is taken over", func() bool { return len(a.status("back").Partitions) > 0 })
		a.settle("back")
		value(a.PromoteMirror(a.ctx, "back", false))(a)
		a.Restart() // it has missed the whole failback
		id := a.status("back").Partitions[0].ID
		a.Await("node 3 leads", func() bool { return a.TransferLeader(a.ctx, id, 3) == nil })
		a.holds("orders", all)
		saved := "data/quarantine/" + value(a.Disk(3).ReadDir("data/quarantine"))(a)[0].Name
		file, text := value(a.Disk(3).Open(saved+"/00000000000000000004.log", vfs.Read))(a), make([]byte, 4096)
		file.ReadAt(text, 0)
		a.want("records in quarantine", strings.Count(string(text), "stranded"), 4)
	})
}

func TestStopsAtDivergence(t *testing.T) {
	testenv.Medium(t)
	f := func(want string, pause bool, change func(a *site)) {
		twoSites(t, 1, func(a, b *site) {
			a.set("orders", "flush", "async") // or the journal would bring the record back
			a.must(a.write("orders", "one two"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			if pause {
				b.must(b.PauseMirror(b.ctx, "dr"))
			}
			change(a)
			b.must(b.ResumeMirror(b.ctx, "dr"))
			time.Sleep(6 * time.Second)
			m := b.status("dr")
			b.want("state", m.State, "failed")
			b.fails(errors.New(m.Error), want)
			b.holds("orders", "0:one 1:two")
			b.want("finding", value(b.Health(b.ctx))(b).Findings[0].Kind, "mirror_failed")
			b.drop("orders")
			b.must(b.ResumeMirror(b.ctx, "dr"))
			b.settle("dr")
			b.want("a fresh copy", fmt.Sprint(b.read("orders")), fmt.Sprint(a.read("orders")))
		})
	}
	lose := func(words string) func(*site) { // no power cut explains it
		return func(a *site) { a.set("orders", "flush", "sync"); a.loseLast(words) }
	}
	f("replaced or lost the records from offset 1", false, lose("2 3"))
	f("other records at offset 1", true, lose("2 3"))
	f("source ends at offset 1", true, lose(""))
	f("created again", false, func(a *site) { a.drop("orders"); a.create("orders", 2) })
	f("deleted offsets 2 to 3", true, func(a *site) { a.must(a.write("orders", "3 4")); value(a.Trim(a.ctx, "orders", 0, 4))(a) })
}

func TestRateLimitAndCompression(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.codec = wire.None
		a.must(a.write("orders", strings.Repeat(strings.Repeat("x", 9000)+" ", 200)))
		spec := a.spec("dr")
		spec.Codec, spec.Rate = wire.None, 50_000
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(10 * time.Second)
		if end := b.status("dr").Partitions[0].End; end < 42 || end > 56 {
			b.t.Fatalf("copied %d records of 10 kB in 10 s at 50 kB/s", end)
		}
		spec.Codec = wire.Zstd
		b.must(b.UpdateMirror(b.ctx, spec, false))
		b.settle("dr")
	})
}

func TestSourceKeepsTombstones(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-state", 1, wire.Setting{Key: "cleanup.policy", Value: "compact"}, wire.Setting{Key: "tombstone.retention", Value: "1s"},
			wire.Setting{Key: "compaction.max.lag", Value: "1s"})
		a.must(a.write("orders-state", "old"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		value(p.Produce(a.ctx, client.Record{Topic: "orders-state", Key: key}))(a)
		time.Sleep(time.Minute)
		a.holds("orders-state", "1:")
		a.want("on the source", value(a.ListMirrors(a.ctx))(a)[0].State, "remote")
		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(90 * time.Second)
		a.holds("orders-state", "")
		b.holds("orders-state", "")
		b.must(b.DeleteMirror(b.ctx, "dr"))
		a.want("holds", len(value(a.ListMirrors(a.ctx))(a)), 0)
	})
}

func TestCreateRefuses(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		f := func(want string, change func(*wire.MirrorSpec)) {
			b.t.Helper()
			spec := a.spec("dr")
			change(&spec)
			b.fails(b.CreateMirror(b.ctx, spec), want)
			b.want("mirrors", len(value(b.ListMirrors(b.ctx))(b)), 0)
		}
		f("cannot name", func(s *wire.MirrorSpec) { s.Name = "a/b" })
		f("host:port", func(s *wire.MirrorSpec) { s.Source = []string{"anode1"} })
		f("source anode9", func(s *wire.MirrorSpec) { s.Source = []string{"anode9:7400"} })
		f("this cluster", func(s *wire.MirrorSpec) { s.Source = b.addrs })
		f("wildcards", func(s *wire.MirrorSpec) { s.Topics = []string{"^orders$"} })
		f("rate", func(s *wire.MirrorSpec) { s.Rate = -1 })
		f("PEM", func(s *wire.MirrorSpec) { s.Access = wire.MirrorAccess{TLS: true, CA: "x"} })
		f("topic orders", func(s *wire.MirrorSpec) { s.Replication = 2 })
		b.create("orders", 2)
		f("exists in this cluster", func(s *wire.MirrorSpec) { s.Failback = true })
		b.fails(b.PauseMirror(b.ctx, "dr"), "UNKNOWN_MIRROR")
	})
}

// The forced promotion aborts the transaction's record, or the failback removes it.
func TestTransactionCannotCommitAcrossFailback(t *testing.T) {
	testenv.Medium(t)
	for _, copied := range []bool{true, false} {
		twoSites(t, 1, func(a, b *site) {
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			p := value(a.NewTxnProducer(a.ctx, "x", client.TxnOptions{Timeout: 10 * time.Minute}))(a)
			defer p.Close()
			write := func() error {
				_, err := p.Produce(a.ctx, record("orders", "debit"))
				return err
			}
			if a.must(p.Begin()); copied {
				a.must(write())
			}
			b.settle("dr")
			if value(b.PromoteMirror(b.ctx, "dr", true))(b); !copied {
				a.must(write())
			}
			back := b.spec("back")
			back.Failback = true
			a.must(a.CreateMirror(a.ctx, back))
			a.settle("back")
			value(a.PromoteMirror(a.ctx, "back", false))(a)
			if err := p.Commit(a.ctx); !errors.Is(err, client.ErrTxnAbort) {
				t.Errorf("copied %v: the commit returned %v", copied, err)
			}
			a.must(p.Abort(a.ctx))
			a.must(p.Transact(a.ctx, write))
		})
	}
}

func TestHealthReportsLostSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.Kill(1)
		time.Sleep(40 * time.Second)
		b.want("finding", value(b.Health(b.ctx))(b).Findings[0].Kind, "mirror_stalled")
	})
}

func TestHealthWarnsBeforeTheMirrorLimit(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		for n := range 29 {
			spec := a.spec(fmt.Sprint("m", n))
			spec.Topics = []string{spec.Name}
			b.must(b.CreateMirror(b.ctx, spec))
		}
		b.fails(b.findings(), "29 of at most 32 mirrors")
	})
}
