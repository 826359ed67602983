package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A kafkaLink connects a target to the source's Kafka listener, and edits the responses.
type kafkaLink struct {
	wire.Dialer
	versions map[protocol.Key]int16 // the newest that the source admits to
}

// kafka11 has neither topic ids nor leader epochs.
var kafka11 = map[protocol.Key]int16{protocol.Fetch: 7, protocol.ListOffsets: 2, protocol.Metadata: 5, protocol.OffsetFetch: 3, protocol.ListGroups: 1,
	protocol.DescribeConfigs: 1, protocol.OffsetForLeaderEpoch: 0, protocol.SASLAuthenticate: 0, protocol.DescribeLogDirs: 0, protocol.DescribeACLs: 0}

func (l kafkaLink) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := l.Dialer.DialContext(ctx, network, addr)
	if err == nil && strings.HasSuffix(addr, ":9092") {
		conn = &editedConn{Conn: conn, versions: l.versions}
	}
	return conn, err
}

// An editedConn gives a record with the value "ancient" message format 1, and makes a
// response with "enormous" too large. A batch that begins with "garbled" gets a malformed first record.
// The group "stray~" appears with a newline in place of the tilde.
type editedConn struct {
	net.Conn
	versions map[protocol.Key]int16
	unread   bytes.Buffer
	padding  int // bytes of any content that follow unread
}

func (c *editedConn) Write(p []byte) (int, error) {
	return c.Conn.Write(bytes.ReplaceAll(p, []byte("stray\n"), []byte("stray~")))
}

func (c *editedConn) Read(p []byte) (int, error) {
	if c.unread.Len() > 0 {
		return c.unread.Read(p)
	}
	if n := min(len(p), c.padding); n > 0 {
		c.padding -= n
		return n, nil
	}
	var size uint32
	err := binary.Read(c.Conn, binary.BigEndian, &size)
	frame := make([]byte, size)
	if _, short := io.ReadFull(c.Conn, frame); err != nil || short != nil {
		return 0, cmp.Or(err, short)
	}
	for at := 10; binary.BigEndian.Uint32(frame) == 0 && at < len(frame); at += 6 { // ApiVersions
		if v, ok := c.versions[protocol.Key(frame[at+1])]; ok {
			frame[at+5] = byte(v)
		}
	}
	if at := bytes.Index(frame, []byte("ancient")); at >= 0 {
		frame[at-len(key)-8-wire.KafkaHeaderSize+16] = 1
	} else if bytes.Contains(frame, []byte("enormous")) {
		c.padding = 128 << 20
	}
	if at := bytes.Index(frame, []byte("garbled")); at >= 0 {
		garble(frame[at-len(key)-8-wire.KafkaHeaderSize:])
	}
	frame = bytes.ReplaceAll(frame, []byte("stray~"), []byte("stray\n"))
	binary.Write(&c.unread, binary.BigEndian, uint32(len(frame)+c.padding))
	c.unread.Write(frame)
	return c.unread.Read(p)
}

// fromKafka is twoSites with a source that is read through its Kafka listener.
func fromKafka(t *testing.T, brokers int, versions map[protocol.Key]int16, f func(a, b *site), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a := newSite(t, network, store, "a", brokers, append(options, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = fmt.Sprintf("anode%d:9092", c.Node) })...)
		a.addrs = []string{"kafka://anode1:9092", "anode2:9092"}[:min(brokers, 2)]
		a.create("orders", 2)
		f(a, newSite(t, network, store, "b", brokers, append(options, func(_ *broker.Config, env *broker.Env) { env.Dial = kafkaLink{env.Dial, versions} })...))
	})
}

// differences returns those that verification finds in the mirror "dr".
func (s *site) differences() (all []string) {
	s.t.Helper()
	for _, r := range value(s.Operator().Mirrors().Verify(s.ctx, "dr", nil, nil))(s) {
		if r.Difference != "" {
			all = append(all, fmt.Sprintf("%s/%d: %s", r.Topic, r.Partition, r.Difference))
		}
	}
	return all
}

func (s *site) findings() error { return fmt.Errorf("%v", value(s.Health(s.ctx))(s).Findings) }

func (s *site) set(topic, key, value string) {
	s.must(s.AlterTopic(s.ctx, topic, client.TopicChange{Set: []wire.Setting{{Key: key, Value: value}}}))
}

// loseLast replaces the last batch of a single broker's orders/0.
func (s *site) loseLast(words string) {
	const log = "data/topics/orders/partition-0000/00000000000000000000.log"
	s.Kill(1)
	s.must(s.Disk(1).Remove("data/recovery-points"))
	s.must(s.Disk(1).FlipBit(log, value(s.Disk(1).Stat(log))(s).Size-1, 0))
	s.Restart()
	s.must(s.write("orders", words))
}

func TestKafkaSourceIsFollowed(t *testing.T) {
	for _, versions := range []map[protocol.Key]int16{nil, kafka11} {
		fromKafka(t, 1, versions, func(a, b *site) {
			a.must(a.write("orders", "trimmed one"))
			value(a.Trim(a.ctx, "orders", 0, 1))(a)
			a.must(a.begin("aborted").Abort(a.ctx))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			b.want("a finding", strings.Contains(b.findings().Error(), "mirror"), false)
			open := a.begin("two")
			a.create("orders-eu", 1, wire.Setting{Key: "segment.age", Value: "1h"})
			a.must(a.AddPartitions(a.ctx, "orders", 3, false))
			a.set("orders", "retention.age", "30d")
			a.commit(2)
			time.Sleep(30 * time.Second)
			b.holds("orders", "1:one")
			a.must(open.Commit(a.ctx))
			value(a.Trim(a.ctx, "orders", 0, 2))(a)
			b.settle("dr")
			b.holds("orders", "4:two")
			image := b.Broker(1).Image()
			b.want("settings", []any{image.Topic("orders").Config.RetentionAge, image.Topic("orders-eu").Config.SegmentAge}, "[720h0m0s 1h0m0s]")
			b.want("partitions, offset and differences", []any{len(b.status("dr").Partitions), b.committed(), b.differences()}, "[4 2 []]")
			value(b.PromoteMirror(b.ctx, "dr", false))(b)
			b.must(b.begin("own").Commit(b.ctx))
			time.Sleep(time.Second)
			b.holds("orders", "4:two 7:own")
		})
	}
}

func TestKafkaSettingsAreFollowed(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		a.set("orders", "time.max.ahead", "5h")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.set("orders", "compaction.max.lag", "3h")
		b.set("orders", "kafka.preallocate", "true")
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Unset: []string{"time.max.ahead"},
			Set: []wire.Setting{{Key: "segment.age", Value: "2h"}, {Key: "compaction.max.lag", Value: "1h"}, {Key: "tier", Value: "on"}}}))
		has := func(settings ...string) {
			topic := b.Broker(1).Image().Topic("orders")
			for _, want := range settings {
				b.fails(fmt.Errorf("%v %v", topic.Settings, topic.Config.Settings()), "{"+want+"}")
			}
		}
		time.Sleep(30 * time.Second)
		has("segment.age 2h", "tier on", "time.max.ahead 1h", "compaction.max.lag 3h", "kafka.preallocate true")
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Unset: []string{"compaction.max.lag"}}))
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		has("compaction.max.lag 1h")
	})
}

func TestKafkaHangingTransactionIsReported(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		p := value(a.NewTxnProducer(a.ctx, "slow", client.TxnOptions{Timeout: 5 * time.Minute}))(a)
		defer p.Close()
		a.must(p.Begin())
		value(p.Produce(a.ctx, record("orders", "one")))(a)
		time.Sleep(100 * time.Second)
		b.fails(b.findings(), "orders/0: a transaction in the source has been open at offset 0")
		a.must(p.Commit(a.ctx))
		b.settle("dr")
	})
}

func TestKafkaPromotionLeavesNoGroupAGap(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		a.must(a.write("orders", "one two three"))
		a.commit(1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		value(b.Trim(b.ctx, "orders", 0, 2))(b) // as its own retention may
		b.refusesPromotion(`group "billing" would miss offsets 1 to 1 of orders/0`)
		value(a.Trim(a.ctx, "orders", 0, 2))(a)
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
	})
}

func TestKafkaAddedPartitionReachesGroups(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Partition: 2, Key: key}))(a)
		b.settle("dr")
		g := value(b.NewGroupConsumer(client.GroupOptions{Group: "trial", Topics: []string{"orders"}}))(b)
		defer g.Close()
		ctx, cancel := context.WithTimeout(b.ctx, 20*time.Second)
		defer cancel()
		b.want("records", len(value(g.Poll(ctx))(b)), 1)
	})
}

// The copy ends among aborted records, whose marker an open transaction holds back.
func TestKafkaCopyIsBackedUp(t *testing.T) {
	const url = "file:///backups"
	fromKafka(t, 1, nil, func(a, b *site) {
		aborted := a.begin("aborted")
		a.must(a.write("orders", "one"))
		a.begin("open")
		a.must(aborted.Abort(a.ctx))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(3 * time.Second)
		backups := b.Operator().Backups()
		value(backups.Wait(b.ctx, value(backups.Create(b.ctx, url, client.BackupOptions{}))(b), nil))(b)
		b.must(b.DeleteMirror(b.ctx, "dr"))
		b.holds("orders", "1:one")
		b.drop("orders")
		value(backups.Wait(b.ctx, value(backups.Restore(b.ctx, url, client.BackupRestoreOptions{Topics: map[string]string{"orders": "orders"}}))(b), nil))(b)
		b.must(b.write("orders", "own"))
		b.holds("orders", "1:one 4:own")
	}, func(c *broker.Config, _ *broker.Env) { c.BackupRoot = url })
}

func TestKafkaFailureStopsOnePartition(t *testing.T) {
	testenv.Medium(t)
	f := func(versions map[protocol.Key]int16, want string, change func(a *site)) {
		fromKafka(t, 1, versions, func(a, b *site) {
			a.codec = wire.None
			a.set("orders", "flush", "async")
			a.must(a.write("orders", "one two"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			change(a)
			time.Sleep(6 * time.Second)
			p := value(a.NewProducer(client.ProducerOptions{}))(a)
			defer p.Close()
			value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Partition: 1}))(a)
			time.Sleep(2 * time.Second)
			m := b.status("dr")
			b.fails(errors.New(m.Error), want)
			b.want("state, and the other partition", []any{m.State, m.Partitions[1].End, m.Partitions[1].Error}, "[running 1 ]")
			b.holds("orders", "0:one 1:two")
			_, err := b.PromoteMirror(b.ctx, "dr", false)
			if b.fails(err, "--force"); strings.Contains(want, "stored") {
				value(a.Trim(a.ctx, "orders", 0, 3))(a)
				b.must(b.ResumeMirror(b.ctx, "dr"))
				time.Sleep(3 * time.Second)
				b.fails(b.findings(), "within offsets 2 to 2")
				b.must(b.Operator().Mirrors().AcceptGaps(b.ctx, "dr", b.gapsNumber()))
				b.settle("dr")
			}
		})
	}
	f(nil, "orders/0: offset 2 cannot be stored: it has message format 1", func(a *site) { a.must(a.write("orders", "ancient more")) })
	f(nil, "orders/0: offset 2 cannot be stored: its batch has more than", func(a *site) { a.must(a.write("orders", "enormous")) })
	f(nil, "replaced or lost the records from offset 1", func(a *site) { a.loseLast("2 3") })
	f(kafka11, "other records at offset 1", func(a *site) { a.loseLast("2 3") })
	f(kafka11, "source ends at offset 1", func(a *site) { a.loseLast("") })
}

func TestKafkaRetentionOvertakesTheCopy(t *testing.T) {
	testenv.Medium(t)
	for retention, want := range map[string]string{"": "3:four", "30d": "0:one 3:four"} {
		fromKafka(t, 1, nil, func(a, b *site) {
			a.must(a.write("orders", "one"))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			if b.settle("dr"); retention != "" {
				b.set("orders", "retention.age", retention)
			}
			b.must(b.PauseMirror(b.ctx, "dr"))
			time.Sleep(time.Second)
			a.must(a.write("orders", "two three four"))
			value(a.Trim(a.ctx, "orders", 0, 3))(a)
			b.must(b.ResumeMirror(b.ctx, "dr"))
			time.Sleep(3 * time.Second)
			b.must(b.ResumeMirror(b.ctx, "dr")) // as after a lost response
			b.Kill(1)
			b.Restart()
			time.Sleep(time.Second)
			b.holds("orders", want)
			reports := []error{b.findings(), errors.New(b.status("dr").Problem()), fmt.Errorf("%v", b.differences())}
			b.refusesPromotion("within offsets 1 to 2")
			_, refusal := b.PromoteMirror(b.ctx, "dr", false)
			for _, report := range append(reports, refusal) {
				b.fails(report, "orders/0: the source deleted records within offsets 1 to 2 before they were copied")
			}
			b.must(b.Operator().Mirrors().AcceptGaps(b.ctx, "dr", b.gapsNumber()))
			b.settle("dr")
			b.want("reports of an accepted gap", []any{b.differences(), strings.Contains(b.findings().Error(), "mirror")}, "[[] false]")
			value(b.PromoteMirror(b.ctx, "dr", false))(b)
		})
	}
}

// gapsNumber reads the command that the status of the mirror "dr" suggests.
func (s *site) gapsNumber() (number int64) {
	_, rest, _ := strings.Cut(s.status("dr").Partitions[0].Error, "`teralog mirror accept-gaps dr ")
	value(fmt.Sscanf(rest, "%d", &number))(s)
	return number
}

func TestKafkaGapsAreAcceptedOnlyAsSeen(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		overtake := func(before wire.Offset) int64 {
			b.must(b.PauseMirror(b.ctx, "dr"))
			time.Sleep(time.Second)
			a.must(a.write("orders", "lost kept"))
			value(a.Trim(a.ctx, "orders", 0, before))(a)
			b.must(b.ResumeMirror(b.ctx, "dr"))
			time.Sleep(3 * time.Second)
			return b.gapsNumber()
		}
		accept := func(number int64) error { return b.Operator().Mirrors().AcceptGaps(b.ctx, "dr", number) }
		seen, widened := overtake(1), overtake(3)
		b.fails(accept(seen), "arisen or widened")
		b.fails(b.findings(), "within offsets 0 to 2")
		b.must(accept(widened))
		b.must(accept(widened))
		b.want("problem", b.status("dr").Problem(), "")
		overtake(5)
		b.fails(accept(widened), "arisen or widened")
		b.fails(b.findings(), "within offsets 4 to 4")
	})
}

func TestKafkaPromotionNeedsAStandstill(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		a.create("orders-eu", 1)
		a.commit(0)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		promote := func(meanwhile func(), topics ...string) error {
			defer time.AfterFunc(4*time.Second, meanwhile).Stop()
			_, err := b.Operator().Mirrors().PromoteTopics(b.ctx, "dr", topics, false)
			return err
		}
		b.fails(promote(func() {}, "other"), "no topic of mirror dr matches")
		b.fails(promote(func() { a.write("orders", "one") }, "orders"), "orders/0 grew from offset 0 to 1")
		b.fails(promote(func() { a.commit(1) }, "orders"), `group "billing" moved from offset 0 to 1`)
		open := a.begin("open")
		b.fails(promote(func() {}, "orders"), "transaction open from offset 1")
		a.must(open.Abort(a.ctx))
		time.Sleep(time.Second)
		b.fails(b.write("orders", "early"), "is a mirror")
		b.must(promote(func() { a.write("orders-eu", "busy") }, "orders"))

		b.want("offset", b.committed(), 1)
		b.must(b.write("orders", "own"))
		b.commit(5)
		a.commit(2)
		a.must(a.write("orders", "stray"))
		a.must(a.write("orders-eu", "more"))
		b.settle("dr")
		b.holds("orders", "0:one 4:own")
		b.holds("orders-eu", "0:busy 1:more")
		b.fails(b.write("orders-eu", "early"), "is a mirror")
		b.want("differences", b.differences(), "[orders/0: the source has a record at offset 3, and the copy was promoted at 3]")
		a.Kill(1)
		b.want("state", value(b.Operator().Mirrors().PromoteTopics(b.ctx, "dr", []string{"*-eu"}, true))(b).State, "promoted")
		b.want("offset in the promoted topic", b.committed(), 5)
	})
}

func TestKafkaPartialPromotionKeepsNewTopics(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		time.AfterFunc(2*time.Second, func() { a.create("orders-eu", 1) })
		value(b.Operator().Mirrors().PromoteTopics(b.ctx, "dr", []string{"orders"}, false))(b)
		b.settle("dr")
		b.holds("orders-eu", "")
		b.want("state", value(b.Operator().Mirrors().PromoteTopics(b.ctx, "dr", []string{"orders-eu"}, false))(b).State, "promoted")
	})
}

func TestVerifyAndPlan(t *testing.T) {
	f := func(a, b *site) {
		a.set("orders", "flush", "async")
		a.must(a.begin("aborted").Abort(a.ctx))
		time.Sleep(time.Second)
		a.must(a.write("orders", "one two"))
		a.commit(1)
		b.create("orders", 1)
		plan := value(b.Operator().Mirrors().Plan(b.ctx, a.spec("dr")))(b)
		b.want("plan", []any{plan.Topics[0].Offsets, plan.Topics[0].Bytes > 0, plan.Groups, slices.ContainsFunc(plan.Notes, func(n mirrorcheck.Note) bool { return n.Blocks })}, "[4 true [billing] true]")
		b.drop("orders")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.want("differences of a new mirror", b.differences(), "[]")
		b.must(b.PauseMirror(b.ctx, "dr"))
		time.Sleep(time.Second)
		a.loseLast("2 three")
		b.want("other content", b.differences(), "[orders/0: the records at offset 3 differ]")
		value(b.Trim(b.ctx, "orders", 0, 3))(b)
		b.want("a trimmed copy", b.differences(), "[orders/0: the copy lacks the record at offset 2]")
		value(a.Trim(a.ctx, "orders", 0, 4))(a)
		a.create("orders-eu", 1)
		b.want("a stopped copy", b.differences(), "[orders/0: the copy ends at offset 4, the source at 5 orders-eu/0: the copy lacks this partition]")
	}
	twoSites(t, 1, f)
	fromKafka(t, 1, nil, f)
}

func TestKafkaLoginAndACLs(t *testing.T) {
	password := testca.Write(t, t.TempDir(), "password", []byte("secret"), 0o600)
	fromKafka(t, 1, nil, func(a, b *site) {
		rule := func(user string) wire.ACL {
			return wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: "orders", Op: wire.OpRead}
		}
		a.must(a.CreateACLs(a.ctx, rule("app"), rule("both")))
		b.must(b.CreateACLs(b.ctx, rule("both")))
		spec := a.spec("dr")
		spec.ACLs, spec.Access = true, wire.MirrorAccess{User: "admin", Password: "wrong", Mechanism: wire.SCRAMSHA512}
		b.fails(b.CreateMirror(b.ctx, spec), "password is wrong")
		spec.Access.Password = "secret"
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("rules", value(b.ListACLs(b.ctx))(b), value(a.ListACLs(a.ctx))(a))
		spec.Access.Password = ""
		b.want("spec", b.status("dr").Spec, spec)
		a.must(a.DeleteACLs(a.ctx, rule("app"), rule("both")))
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		b.want("the target's own rule", value(b.ListACLs(b.ctx))(b), []wire.ACL{rule("both")})
	}, func(c *broker.Config, _ *broker.Env) {
		c.Auth, c.AdminPasswordFile, c.AllowInsecureAuth = "scram", password, true
	})
}

func TestKafkaWildcardACLsSpareOwnTopics(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		allow := func(user string) {
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: user, Type: wire.ResourceTopic, Name: "*", Op: wire.OpRead}))
		}
		allow("early")
		spec := a.spec("dr")
		spec.ACLs = true
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.create("orders-own", 1)
		allow("late")
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		b.want("rules", value(b.ListACLs(b.ctx))(b), `[allow early read on topic prefix "orders" allow late read on topic "orders"]`)
	})
}

func TestKafkaSpecIsChecked(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		for source, want := range map[string]string{"PLAINTEXT://anode1:9092": "write kafka://", "kafka://anode1": "host:port",
			"kafka://u:p@anode1:9092": "takes no user or password"} {
			b.fails(b.CreateMirror(b.ctx, wire.MirrorSpec{Name: "dr", Source: []string{source}, Topics: []string{"*"}}), want)
		}
		b.fails(b.CreateMirror(b.ctx, wire.MirrorSpec{Name: "dr", Source: []string{"anode1:9092"}, Topics: []string{"*"}}), "kafka://anode1:9092")
	})
}
