package kafkaclients

import (
	"context"
	"flag"
	"fmt"
	"iter"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/teralog/teralog/sim/kafkaclients/differential"
)

var (
	freshFor   = flag.Duration("fresh", 0, "have TestDifferential run fresh seeds for this long, after its fixed ones")
	onlySeed   = flag.Int64("seed", -1, "have TestDifferential run only this seed")
	onlyScript = flag.String("script", "", "have TestDifferential run only this script")
)

const (
	fixedSeeds        = 750
	parallelSequences = 16 // they mostly wait
	maxFailures       = 5
)

// comparedKafkaSettings give Kafka the defaults of Teralog, and shorten its background work.
const comparedKafkaSettings = `node.id=1
process.roles=broker,controller
controller.listener.names=CONTROLLER
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT
auto.create.topics.enable=false
controller.quorum.append.linger.ms=0
group.coordinator.append.linger.ms=0
group.initial.rebalance.delay.ms=0
group.consumer.assignment.interval.ms=0
group.consumer.assignor.offload.enable=false
group.share.assignment.interval.ms=0
group.share.assignor.offload.enable=false
offsets.topic.num.partitions=3
offsets.topic.replication.factor=1
share.coordinator.append.linger.ms=0
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=1
share.coordinator.state.topic.replication.factor=1
transaction.abort.timed.out.transaction.cleanup.interval.ms=100
transaction.remove.expired.transaction.cleanup.interval.ms=60000
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=3
transaction.state.log.replication.factor=1
transactional.id.expiration.ms=300000
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4000000
log.initial.task.delay.ms=1000`

// startComparedKafka starts one broker with Teralog's node id, and with a quorum that takes changes of voters.
func startComparedKafka(t *testing.T) differential.Listeners {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	c := &cluster{T: t, ctx: ctx}
	addrs := c.freeAddresses(3)
	c.seeds = addrs[:1]
	file := c.file(comparedKafkaSettings, "log.dirs="+t.TempDir(), "controller.quorum.bootstrap.servers="+addrs[1],
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s,SASL_PLAINTEXT://%s", addrs[0], addrs[1], addrs[2]))
	c.run("", "java", c.java("kafka.tools.StorageTool", "format", "--standalone", "-t", "dGVyYWxvZy1jb21wYXJlZA", "-c", file)...)
	node := exec.Command("java", append([]string{"-Xmx1g"}, c.java("kafka.Kafka", file)...)...)
	c.background(node)
	t.Cleanup(func() { node.Process.Kill() })
	client := c.franz()
	c.eventually("Kafka", func() bool {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
		return err == nil && len(m.Brokers) == 1
	})
	return differential.Listeners{Open: addrs[0], Superuser: differential.Endpoint{Addr: addrs[0]}, Users: addrs[2]}
}

// startComparedTeralog starts one broker without logins and one with them.
func startComparedTeralog(t *testing.T) (*cluster, differential.Listeners) {
	open := startCluster(t, 1)
	secured := startCluster(t, 1, "--auth", "scram", "--admin-password-file", open.file(password), "--allow-insecure-auth=true").seeds[0]
	return open, differential.Listeners{Open: open.seeds[0], Superuser: differential.Endpoint{Addr: secured, User: "admin", Password: password}, Users: secured}
}

// A differ reports the differences of sequences to a test.
type differ struct {
	*differential.Comparison
	t *testing.T

	mu       sync.Mutex
	failures int
}

func (d *differ) check(name string, q differential.Sequence) {
	if d.stopped() {
		return
	}
	found := d.Check(q)
	if found == nil {
		return
	}
	d.mu.Lock()
	d.failures++
	d.mu.Unlock()
	short, found := d.Shorten(q, found[0])
	var report strings.Builder
	for _, difference := range found {
		fmt.Fprintln(&report, difference)
	}
	d.t.Errorf("%s differs; repeat it with -script '%s'\n%s", name, short, &report)
}

func (d *differ) stopped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failures >= maxFailures
}

func (d *differ) checkSeed(seed int64) { d.check(fmt.Sprint("seed ", seed), d.Generate(uint64(seed))) }

func (d *differ) checkScript(script string) {
	if q, err := differential.Parse(script); err != nil {
		d.t.Error(err)
	} else {
		d.check("a script", q)
	}
}

// inParallel calls f for each of the values.
func inParallel[T any](values iter.Seq[T], f func(T)) {
	var running sync.WaitGroup
	slots := make(chan struct{}, parallelSequences)
	for v := range values {
		slots <- struct{}{}
		running.Go(func() {
			f(v)
			<-slots
		})
	}
	running.Wait()
}

// countFrom yields numbers for as long as they satisfy a condition.
func countFrom(first int64, while func(int64) bool) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for n := first; while(n) && yield(n); n++ {
		}
	}
}

// TestDifferential sends the same requests to Kafka and to Teralog; see package differential.
func TestDifferential(t *testing.T) {
	require(t, "java", "mvn")
	ours, listeners := startComparedTeralog(t)
	comparison, err := differential.New(startComparedKafka(t), listeners)
	ours.must(err)
	d := &differ{Comparison: comparison, t: t}
	switch {
	case *onlyScript != "":
		d.checkScript(*onlyScript)
		return
	case *onlySeed >= 0:
		d.checkSeed(*onlySeed)
		return
	}

	inParallel(countFrom(0, func(n int64) bool { return n < int64(differential.Allowances()) }), func(n int64) {
		if err := d.CheckAllowance(int(n)); err != nil {
			t.Error(err)
		}
	})
	mended := strings.Split(strings.TrimSpace(string(ours.readFile("differential/testdata/mended.txt"))), "\n")
	inParallel(slices.Values(mended[1:]), d.checkScript)
	inParallel(countFrom(0, func(seed int64) bool { return seed < fixedSeeds }), d.checkSeed)
	if missing := d.Uncovered(); len(missing) > 0 && !t.Failed() {
		t.Errorf("advertised, but never compared: %s", strings.Join(missing, ", "))
	}

	if *freshFor > 0 {
		first, end := time.Now().Unix()*1000, time.Now().Add(*freshFor)
		t.Logf("fresh seeds from %d", first)
		inParallel(countFrom(first, func(int64) bool { return time.Now().Before(end) && !d.stopped() }), d.checkSeed)
	}
	stats := d.Stats()
	t.Logf("%d sequences with %d steps; an allowed difference ended %d early; %d differences did not recur",
		stats.Sequences, stats.Steps, stats.CutShort, len(stats.Unrepeatable))
	for _, difference := range stats.Unrepeatable[:min(len(stats.Unrepeatable), 20)] {
		t.Log("did not recur: ", difference)
	}
}
