package kafkaclients

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const movedPartitions = 3

var movedTopics = []string{"plain", "stamped", "compacted", "txn"}

// A move takes topics and groups from Kafka to Teralog, as docs/kafka/from-kafka.md describes.
type move struct {
	*cluster
	source *kafka
	rounds int
}

func TestMoveFromKafka(t *testing.T) {
	require(t, "java", "mvn")
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("nodes=", nodes), func(t *testing.T) {
			m := &move{source: startKafka(t, nodes)}
			m.fill()
			m.cluster = startCluster(t, nodes)
			m.ctx = m.source.ctx // it allows more time
			m.create()
			groups := []*liveGroup{joinGroup(m.source.cluster, "billing", "plain"), joinGroup(m.source.cluster, "ledger", "txn")}
			m.write(m.source.cluster)
			if nodes > 1 {
				m.must(m.source.nodes[0].Process.Kill())
				m.write(m.source.cluster)
				m.must(syscall.Kill(m.brokers[0].PID, syscall.SIGKILL))
			}
			m.write(m.source.cluster)
			m.teralog("", "mirror verify move")
			m.cutOver(groups)
			if nodes > 1 {
				m.goBack()
			}
			m.plantDifferences()
		})
	}
}

// write adds a round of records in each codec, with a committed and an aborted transaction.
// Each partition ends with a record whose value is m.mark().
func (m *move) write(c *cluster) {
	m.rounds++
	send := func(client *kgo.Client, n int, value string, topics ...string) {
		var records []*kgo.Record
		for _, topic := range topics {
			for i := range n * movedPartitions {
				r := &kgo.Record{Topic: topic, Partition: int32(i % movedPartitions), Key: fmt.Append(nil, i), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte{byte(i)}}}}
				if i%4 == 3 { // it outlives compaction, in the middle of its batch
					r.Key = fmt.Append(r.Key, value)
				} else if i%10 == 9 {
					r.Value = nil
				}
				records = append(records, r)
			}
		}
		c.must(client.ProduceSync(c.ctx, records...).FirstErr())
	}
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		options := []kgo.Opt{kgo.ProducerBatchCompression(codec), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100 * time.Millisecond), kgo.UnknownTopicRetries(-1)}
		plain, txn, value := c.franz(options...), c.franz(append(options, kgo.TransactionalID(codecs[i]))...), strings.Repeat(fmt.Sprint(codecs[i], m.rounds), 10)
		send(plain, 20, value, "plain", "stamped", "compacted")
		for _, outcome := range []string{"aborted", value} {
			c.must(txn.BeginTransaction())
			send(txn, 20, outcome, "txn", "compacted")
			c.must(txn.EndTransaction(c.ctx, outcome == value))
		}
		if i == len(codecs)-1 {
			send(plain, 1, m.mark(), movedTopics...)
		}
		plain.Close()
		txn.Close()
	}
}

func (m *move) mark() string { return fmt.Sprint("end of round ", m.rounds) }

// readTo returns what a client reads up to the mark in each partition, in the order of the logs.
func (c *cluster) readTo(client *kgo.Client, mark string) (all []*kgo.Record) {
	for left := movedPartitions; left > 0; {
		fetches := client.PollFetches(c.ctx)
		c.must(fetches.Err())
		for r := range fetches.RecordsAll() {
			if all = append(all, r); string(r.Value) == mark {
				left--
			}
		}
	}
	slices.SortStableFunc(all, func(a, b *kgo.Record) int { return int(a.Partition - b.Partition) })
	return all
}

func (m *move) read(c *cluster, topic string, level kgo.IsolationLevel) []*kgo.Record {
	client := c.franz(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(200*time.Millisecond))
	defer client.Close()
	return c.readTo(client, m.mark())
}

func content(r *kgo.Record) string {
	return fmt.Sprintf("%d %d %q %q %v %v", r.Partition, r.Timestamp.UnixMilli(), r.Key, r.Value, r.Value == nil, r.Headers)
}

func placed(r *kgo.Record) string { return fmt.Sprint(r.Offset, " ", content(r)) }

func stored(r *kgo.Record) string {
	return fmt.Sprint(r.Attrs.CompressionType(), r.Attrs.TimestampType(), " ", placed(r))
}

func show(records []*kgo.Record, form func(*kgo.Record) string) (all []string) {
	for _, r := range records {
		all = append(all, form(r))
	}
	return all
}

// fill leaves logs that start inside a batch and inside an aborted transaction, and one that
// Kafka has compacted.
func (m *move) fill() {
	k := m.source
	k.create("plain", movedPartitions, "unclean.leader.election.enable=true")
	k.create("stamped", movedPartitions, "message.timestamp.type=LogAppendTime")
	k.create("compacted", movedPartitions, "cleanup.policy=compact", "segment.ms=100", "delete.retention.ms=1", "min.cleanable.dirty.ratio=0")
	k.create("txn", movedPartitions)
	m.write(k.cluster)
	k.eventually("compaction", func() bool {
		m.write(k.cluster)
		return m.read(k.cluster, "compacted", kgo.ReadCommitted())[0].Offset > 0
	})
	k.set("compacted", "delete.retention.ms", "86400000")
	k.trim("plain", 7)
	k.trim("txn", 7)
	k.allow("mirror", kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "*")
	k.allow("mirror", kmsg.ACLOperationDescribeConfigs, kmsg.ACLResourceTypeTopic, "*")
	k.allow("mirror", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeGroup, "*")
	k.allow("mirror", kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeCluster, "kafka-cluster")
	k.allow("app", kmsg.ACLOperationAlter, kmsg.ACLResourceTypeTopic, "plain")
}

func (m *move) fails(args, want string) {
	m.Helper()
	stdout, stderr, err := m.try("", binary, strings.Fields(args)...)
	m.equal("failure of "+args, err != nil, true)
	m.contains(stdout+stderr, want)
}

func (m *move) create() {
	k := m.source
	m.fails("mirror create move --topics * --source "+k.bootstrap, "kafka://"+k.bootstrap)
	create := "mirror create move --topics * --acls --source kafka://" + strings.Join(k.secured, ",")
	m.fails(create, "--source-tls")
	create += fmt.Sprintf(" --source-tls-ca %s --source-tls-cert %[1]s --source-tls-key %s", k.cert, k.key)
	m.fails(create, "--source-user")
	create += " --source-user mirror --source-password-file " + m.file(password)
	m.fails(create, "--source-mechanism")
	m.fails(create+" --source-mechanism scram-sha-512 --source-user other", "password is wrong")
	report := m.teralog("", create+" --source-mechanism plain --dry-run")
	m.contains(report, "unclean.leader.election.enable=true on plain: kept, but it has no effect")
	m.equal("unknown sizes or internal topics", strings.Contains(report, "unknown") || strings.Contains(report, "__"), false)
	m.teralog("", create+" --source-mechanism plain")
	m.fails("mirror alter move --source kafka://"+k.bootstrap, "give the credentials again")
	m.teralog("", strings.Replace(create, "create", "alter", 1)+" --source-mechanism scram-sha-512")
	m.eventually("the ACLs", func() bool { return strings.Contains(m.teralog("", "acl ls"), "alter-only") })
}

// A liveGroup has one member, which commits after each poll.
type liveGroup struct {
	name, topic string
	leave       func()
	polls       atomic.Int64
	seen        map[string]bool // valid after leave
}

func (g *liveGroup) member(c *cluster) *kgo.Client {
	return c.franz(kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit(), kgo.FetchMaxWait(200*time.Millisecond))
}

func joinGroup(c *cluster, name, topic string) *liveGroup {
	g := &liveGroup{name: name, topic: topic, seen: map[string]bool{}}
	ctx, cancel := context.WithCancel(c.ctx)
	client := g.member(c)
	var running sync.WaitGroup
	running.Go(func() {
		for ; ctx.Err() == nil; g.polls.Add(1) {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { g.seen[placed(r)] = true })
			client.CommitUncommittedOffsets(c.ctx) // the last commit is checked
		}
	})
	g.leave = func() {
		c.eventually("a commit", func() bool { return g.polls.Load() > 0 })
		cancel()
		running.Wait()
		c.must(client.CommitUncommittedOffsets(c.ctx))
		client.Close()
	}
	return g
}

func (m *move) cutOver(groups []*liveGroup) {
	k := m.source.cluster
	open := k.franz(kgo.TransactionalID("open"), kgo.TransactionTimeout(patience))
	m.must(open.BeginTransaction())
	m.must(open.ProduceSync(m.ctx, &kgo.Record{Topic: "txn", Value: []byte("aborted")}).FirstErr())
	m.fails("mirror promote move --yes", "has a transaction open")
	m.must(open.EndTransaction(m.ctx, kgo.TryAbort))
	for _, g := range groups {
		g.leave()
	}
	m.write(k) // the groups are behind
	m.compareWithClient()
	early := groups[0].member(m.cluster)
	m.readTo(early, m.mark())
	m.must(early.CommitUncommittedOffsets(m.ctx)) // the promotion must undo this
	m.fails("mirror promote move --yes", "has members in this cluster")
	early.Close()
	m.source.set("plain", "segment.ms", "7260000")
	m.teralog("", "mirror promote move --yes --topics plain")
	m.contains(m.teralog("", "topic describe plain"), "2h1m")
	m.contains(m.teralog("", "mirror ls"), "move running")
	m.teralog("", "mirror promote move --yes")
	m.teralog("", "mirror verify move")
	m.write(m.cluster)
	for _, g := range groups {
		rest := slices.DeleteFunc(show(m.read(m.cluster, g.topic, kgo.ReadCommitted()), placed), func(r string) bool { return g.seen[r] })
		m.equal("the rest for group "+g.name, show(m.readTo(g.member(m.cluster), m.mark()), placed), rest)
	}
}

// compareWithClient does not rely on the mirror's own reading of Kafka.
func (m *move) compareWithClient() {
	for _, topic := range []string{"plain", "stamped", "txn"} {
		for _, level := range []kgo.IsolationLevel{kgo.ReadCommitted(), kgo.ReadUncommitted()} {
			m.equal(topic, show(m.read(m.cluster, topic, level), stored), show(m.read(m.source.cluster, topic, level), stored))
		}
	}
	table := func(c *cluster) map[string]string {
		latest := map[string]string{}
		for _, r := range m.read(c, "compacted", kgo.ReadCommitted()) {
			latest[string(r.Key)] = placed(r)
		}
		return latest
	}
	m.equal("compacted", table(m.cluster), table(m.source.cluster))
}

// goBack has MirrorMaker append to Kafka what was written since the promotion.
func (m *move) goBack() {
	const converter = "org.apache.kafka.connect.storage.StringConverter" // the connector must override it
	k, worker := m.source, "http://"+m.freeAddresses(1)[0]
	jars := m.TempDir()
	m.run("", "mvn", "-B", "-q", "-f", "testdata/mirrormaker/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+jars)
	m.background(exec.Command("java", javaWith(jars+"/*", "org.apache.kafka.connect.cli.ConnectStandalone", m.file("bootstrap.servers="+k.bootstrap, "listeners="+worker,
		"plugin.discovery=service_load", "offset.storage.file.filename="+m.TempDir()+"/offsets", "key.converter="+converter, "value.converter="+converter))...))
	call := func(method, path, body string) {
		m.eventually(method+" "+path, func() bool {
			req, err := http.NewRequestWithContext(m.ctx, method, worker+path, strings.NewReader(body))
			m.must(err)
			req.Header.Set("Content-Type", "application/json")
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return false
			}
			defer resp.Body.Close()
			if text, _ := io.ReadAll(resp.Body); resp.StatusCode == http.StatusBadRequest {
				m.Fatalf("%s: %s", path, text)
			}
			return resp.StatusCode < 300
		})
	}
	manual, err := os.ReadFile("../../docs/kafka/from-kafka.md")
	m.must(err)
	connector := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(manual)[1]
	call("POST", "/connectors", strings.NewReplacer("t1:9092", m.bootstrap, "k1:9092", k.bootstrap, "orders.*", "plain|txn").Replace(string(connector)))
	var status struct {
		Partitions []struct {
			Topic          string
			Partition, End int64
		}
	}
	m.must(json.Unmarshal([]byte(m.teralog("", "mirror status move -o json")), &status))
	var offsets []string
	for _, p := range status.Partitions {
		offsets = append(offsets, fmt.Sprintf(`{"partition": {"cluster": "teralog", "topic": %q, "partition": %d}, "offset": {"offset": %d}}`, p.Topic, p.Partition, p.End))
	}
	call("PATCH", "/connectors/back/offsets", `{"offsets": [`+strings.Join(offsets, ",")+"]}")
	call("PUT", "/connectors/back/resume", "")
	for _, topic := range []string{"plain", "txn"} {
		m.equal(topic+" back in Kafka", show(m.read(k.cluster, topic, kgo.ReadCommitted()), content), show(m.read(m.cluster, topic, kgo.ReadCommitted()), content))
	}
	call("DELETE", "/connectors/back", "")
	k.tool("consumer.group.ConsumerGroupCommand", "--group billing --topic plain --reset-offsets --to-latest --execute")
	m.write(k.cluster)
	billing := &liveGroup{name: "billing", topic: "plain"}
	m.equal("records after the way back", len(k.readTo(billing.member(k.cluster), m.mark())), (20*len(codecs)+1)*movedPartitions)
}

func (m *move) plantDifferences() {
	m.must(m.source.admin.ProduceSync(m.ctx, &kgo.Record{Topic: "stamped", Value: []byte("left behind")}).FirstErr())
	m.fails("mirror verify move --topics stamped", "and the copy was promoted at")
	m.teralog("", "topic trim stamped --partition 1 --before 5 --yes")
	m.fails("mirror verify move", "the copy lacks the record at offset 0")
}
