package integration

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// withOutbox runs f with a cluster whose topic "orders" has one partition, and dedup.header with a window of a minute.
func withOutbox(t *testing.T, brokers int, f func(*site), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, rpc.NewMemNet(), vfs.NewMemFS(1), "a", brokers, options...)
		s.create("orders", 1, outboxSettings...)
		f(s)
	})
}

var outboxSettings = []wire.Setting{{Key: "dedup.header", Value: "id"}, {Key: "dedup.window", Value: "1m"}}

// events returns a record for each word. The word is its value, and its first letter is its id unless that is -.
func events(topic, words string) (all []client.Record) {
	for word := range strings.FieldsSeq(words) {
		id := strings.TrimPrefix(word[:1], "-")
		all = append(all, client.Record{Topic: topic, Pinned: true, Value: []byte(word), Headers: []wire.Header{{Key: []byte("id"), Value: []byte(id)}}})
	}
	return all
}

// sendEvents sends them in one batch from a new producer, and returns those that were reported as repeats.
func sendEvents(ctx context.Context, c *client.Client, codec wire.Codec, records []client.Record) (string, error) {
	p, err := c.NewProducer(client.ProducerOptions{Codec: codec, Linger: time.Hour})
	if err != nil {
		return "", err
	}
	defer p.Close()
	var repeats []string
	var failure error
	_, err = p.ProduceAll(ctx, records, func(from, to int, ack client.Ack, err error) {
		for _, r := range records[from:to] {
			if failure = cmp.Or(failure, err); ack.Repeat {
				repeats = append(repeats, string(r.Value))
			}
		}
	})
	err = cmp.Or(err, p.Flush(ctx), p.Close())
	return strings.Join(repeats, " "), cmp.Or(err, failure)
}

func (s *site) relay(words, repeats string) {
	s.t.Helper()
	s.want("repeats among "+words, value(sendEvents(s.ctx, s.Client, s.codec, events("orders", words)))(s), repeats)
}

func TestRepeatsAreLeftOut(t *testing.T) {
	for _, codec := range []wire.Codec{wire.None, wire.Snappy, wire.Zstd} {
		withOutbox(t, 1, func(s *site) {
			if s.codec = codec; codec == wire.Snappy {
				s.set("orders", "time.type", "append")
				s.set("orders", "compression.type", "zstd")
			}
			s.relay("a b a - -", "a")
			s.relay("c b a2 a2 d a", "b a2 a")
			s.relay("a2 d", "a2 d") // the log ends in an empty batch
			s.holds("orders", "0:a 1:b 3:- 4:- 5:c 7:a2 9:d")
			s.Kill(1)
			s.Restart()
			s.relay("a a2 e", "a a2")
			s.holds("orders", "0:a 1:b 3:- 4:- 5:c 7:a2 9:d 15:e")
		})
	}
}

func TestRepeatNeedsTheKeyAndValue(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		var records []client.Record
		for _, key := range [][]byte{nil, {}, []byte("k")} {
			for _, v := range [][]byte{nil, {}, []byte("k")} {
				r := events("orders", "a")[0]
				r.Key, r.Value = key, v
				records = append(records, r)
			}
		}
		for _, part := range [][]client.Record{slices.Repeat(records[:4], 2), records[4:], records} {
			value(sendEvents(s.ctx, s.Client, wire.None, part))(s)
		}
		stored, _ := s.read("orders")
		s.want("stored records", len(stored), len(records))
	})
}

func TestWindowEndsByAppendTime(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		s.relay("a", "")
		time.Sleep(50 * time.Second)
		s.relay("a b", "a")
		time.Sleep(15 * time.Second) // a repeat does not renew its original
		s.relay("a b", "b")
		s.set("orders", "dedup.window", "1h")
		time.Sleep(2 * time.Minute)
		s.relay("b", "b")
		s.set("orders", "dedup.header", "none")
		s.relay("b", "")
	})
}

func TestWrongClockDoesNotShortenTheWindow(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		for _, everywhere := range []bool{false, true} {
			var clock wrongClock
			option := clock.option
			if everywhere {
				option = clock.everywhere
			}
			withOutbox(t, brokers, func(s *site) {
				s.set("orders", "dedup.window", "1h")
				s.set("orders", "time.type", "append")
				s.relay("a", "")
				sent := "a"
				for i, skew := range []time.Duration{eightDays, -eightDays, 0} {
					clock.set(skew)
					time.Sleep(12 * time.Second)
					word := "bcd"[i : i+1]
					s.relay(sent+" "+word, sent)
					sent += " " + word
					s.Kill(1)
					s.Restart()
					s.relay(sent, sent)
				}
			}, option)
		}
	}
}

func TestOriginalsInTransactions(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		begin := func(name, words, repeats string) *client.TxnProducer {
			p := value(s.NewTxnProducer(s.ctx, name, client.TxnOptions{}))(s)
			s.t.Cleanup(func() { p.Close() })
			s.must(p.Begin())
			var got []string
			for _, r := range events("orders", words) {
				if value(p.Produce(s.ctx, r))(s).Repeat {
					got = append(got, string(r.Value))
				}
			}
			s.want("repeats in "+name, strings.Join(got, " "), repeats)
			return p
		}
		s.must(begin("aborted", "a a", "a").Abort(s.ctx))
		s.must(begin("committed", "a b a", "a").Commit(s.ctx))
		s.must(begin("only repeats", "b a", "b a").Commit(s.ctx))

		for word, commit := range map[string]bool{"c": true, "d": false} {
			open, result := begin("open "+word, word, ""), make(chan string)
			go func() { result <- fmt.Sprint(sendEvents(s.ctx, s.Client, wire.None, events("orders", word))) }()
			time.Sleep(3 * time.Second)
			want := "<nil>"
			if commit {
				s.must(open.Commit(s.ctx))
				want = word + want
			} else {
				s.must(open.Abort(s.ctx))
			}
			s.want("outcome after the transaction", <-result, want)
		}
		s.want("sorted values", slices.Sorted(strings.FieldsSeq(s.values("orders"))), "[a b c d]")
	})
}

func TestWindowSurvivesFailovers(t *testing.T) {
	withOutbox(t, 3, func(s *site) {
		sent := ""
		for _, word := range []string{"a", "b", "c"} {
			s.relay(sent+" "+word, sent)
			sent = strings.TrimSpace(sent + " " + word)
			leader := int(s.Broker(1).Image().Topic("orders").States[0].Leader)
			s.Kill(leader)
			s.relay(sent, sent)
			s.Wipe(leader) // it builds its index from a new copy
			s.Restart()
			time.Sleep(5 * time.Second)
		}
		s.want("values", s.values("orders"), "a b c")
	})
}

// A deposed leader has indexed a record that is then truncated, and another takes its offset.
func TestIndexFollowsATruncation(t *testing.T) {
	withOutbox(t, 3, func(s *site) {
		s.relay("a", "")
		leader := func(n int) int { return int(s.Broker(n).Image().Topic("orders").States[0].Leader) }
		old, id := leader(1), wire.PartitionID{Topic: s.Broker(1).Image().Topic("orders").ID}
		p := value(s.NewProducer(client.ProducerOptions{Acks: client.AcksLeader}))(s)
		defer p.Close()
		value(p.Produce(s.ctx, events("orders", "-")[0]))(s)
		time.Sleep(time.Second)
		addr := "a" + testcluster.PeerAddr(old)
		s.Net.Refuse(addr, true)
		s.Net.Cut(addr)
		value(p.Produce(s.ctx, events("orders", "x")[0]))(s)
		s.Await("another leader", func() bool { return leader(old%3+1) != old })
		s.relay("b", "")
		s.Net.Refuse(addr, false)
		time.Sleep(10 * time.Second)
		if leader(old) != old {
			s.must(s.TransferLeader(s.ctx, id, wire.NodeID(old)))
		}
		s.Await("the old leader", func() bool { return leader(old) == old })
		s.relay("b x", "b")
		s.want("values", s.values("orders"), "a - b x")
	})
}

func TestWindowReachesIntoTieredStorage(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		s.tier()
		s.relay("a b", "")
		s.relay(strings.Repeat("-"+strings.Repeat("x", 3000)+" ", 3), "") // it rolls the segment
		s.awaitUpload(2)
		id := wire.PartitionID{Topic: s.Broker(1).Image().Topic("orders").ID}
		s.Await("the originals leave the disk", func() bool { return s.Broker(1).Set().Replica(id).View().Start >= 2 })
		s.relay("a", "a")
		s.Stop(1)
		s.Restart()
		s.relay("b c", "b")
	})
}

func TestWindowSurvivesAPromotion(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: outboxSettings}))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.relay("a b a", "a")
		a.relay("b", "b")
		b.settle("dr")
		b.promote("dr")
		b.relay("a b c", "a b")
		b.want("values", b.values("orders"), "a b c")
	})
}

func TestWindowSurvivesARestore(t *testing.T) {
	withBackupRig(t, 1, func(r *backupRig) {
		r.topic("t", "dedup.header=id")
		must(sendEvents(r.ctx, r.c, wire.None, events("t", "a b")))
		must(sendEvents(r.ctx, r.c, wire.None, events("t", "a")))
		other := r.restoreElsewhere(r.backUp().ID, false)
		if repeats := must(sendEvents(r.ctx, other.c, wire.None, events("t", "c b a"))); repeats != "b a" {
			t.Fatalf("the repeats are %q", repeats)
		}
	})
}

func TestTrimmedAndErasedRecordsAreNoOriginals(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		s.relay("a b Mallory", "")
		value(s.Trim(s.ctx, "orders", 0, 1))(s)
		s.confirms(s.eraseValue("Mallory"))
		s.relay("a b Mallory", "b")
	})
}

func TestHTTPNamesRepeats(t *testing.T) {
	withLogins(t, 1, func(ctx context.Context, s *secured) {
		_, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "outbox", Partitions: 1, Settings: outboxSettings})
		s.want(nil, err)
		u := s.web(1, "admin")
		const paid, shipped = `{"value":"paid","headers":{"id":"1"}}`, `{"value":"shipped","headers":{"id":"1"}}`
		u.post("records?topic=outbox", paid, 200, `[{"partition":0,"offset":0}]`)
		u.post("records?topic=outbox", shipped+paid, 200, `[{"partition":0,"offset":1},{"partition":0,"offset":2,"repeat":true}]`)
	})
}

func TestDedupRefusals(t *testing.T) {
	withOutbox(t, 1, func(s *site) {
		s.create("target", 1)
		for setting, want := range map[wire.Setting]string{
			{Key: "cleanup.policy", Value: "compact"}: "cannot be compacted",
			{Key: "delay.target", Value: "target"}:    "delay.target",
			{Key: "retention.age", Value: "59s"}:      "beyond retention.age",
			{Key: "retention.bytes", Value: "1GiB"}:   "retention.bytes=none",
			{Key: "dedup.header", Value: "id,other"}:  "not a valid name",
			{Key: "dedup.window", Value: "8d"}:        "beyond retention.age",
		} {
			s.fails(s.AlterTopic(s.ctx, "orders", client.TopicChange{Set: []wire.Setting{setting}}), want)
		}
		local := []wire.Setting{{Key: "tier", Value: "on"}, {Key: "local.retention.age", Value: "10s"}}
		s.fails(s.AlterTopic(s.ctx, "orders", client.TopicChange{Set: local}), "beyond local.retention.age")
		for _, name := range []string{wire.DeadLetterTopic("g"), wire.RetryTopic("g", "orders")} {
			_, err := s.CreateTopic(s.ctx, client.TopicSpec{Name: name, Partitions: 1, Settings: outboxSettings})
			s.fails(err, "take no dedup.header")
		}
		s.fails(s.AddPartitions(s.ctx, "orders", 2, false), "unset it first")
	})
}
