package kafkaclients

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// franzUnconnected begins its first transaction before it has met a broker, and so in transaction version 1.
	franzUnconnected = "franz-go-unconnected"
	franzRenamed     = "franz-go-renamed"
	saramaClient     = "sarama"
)

func withEachClient(t *testing.T, f func(t *testing.T, client string)) {
	require(t)
	for _, client := range []string{franzGo, franzUnconnected, franzRenamed, saramaClient} {
		t.Run(client, func(t *testing.T) { f(t, client) })
	}
	withOtherLanguages(t, f)
}

// A doomedTxn is a transaction that the cluster will abort. Its id is the name of its topic.
type doomedTxn struct {
	*application
	client, topic string
	writesOn      bool // between the mishap and the commit
}

// newDoomed creates a topic with two partitions, and its producer.
func (c *cluster) newDoomed(client, topic string, timeout time.Duration, writesOn bool) *doomedTxn {
	c.teralog("", "topic create -p 2 "+topic)
	d := &doomedTxn{client: client, topic: topic, writesOn: writesOn}
	options := []kgo.Opt{kgo.TransactionalID(topic), kgo.TransactionTimeout(timeout)}
	switch client {
	case franzGo, franzUnconnected:
		d.application = c.franzApplication(topic, options...)
	case franzRenamed:
		d.application = c.franzApplication(topic, append(options, kgo.SoftwareNameAndVersion("billing", "1.0"))...)
	case saramaClient:
		d.application = c.saramaApplication(topic, timeout)
	default:
		d.application = c.startApplication(client, topic, "transactional.id="+topic, fmt.Sprint("transaction.timeout.ms=", timeout.Milliseconds()))
	}
	d.do("new")
	if client != franzUnconnected {
		d.do("init")
	}
	return d
}

// beginAll leaves a record in partition 1 of each topic, and none in partition 0.
func beginAll(all []*doomedTxn) {
	for _, d := range all {
		d.do("begin", "send 1 doomed")
	}
}

// failAndRepeat requires that the commit fails, and that only the next transaction becomes visible.
func (d *doomedTxn) failAndRepeat() {
	if d.writesOn {
		d.Logf("%s: send: %s", d.topic, d.step("send 0 late"))
	}
	result := d.step("commit")
	d.Logf("%s: commit: %s", d.topic, result)
	switch {
	case d.client == javaClient && !d.writesOn: // Streams and Flink recover from this exception
		d.contains(result, "fatal org.apache.kafka.common.errors.ProducerFencedException")
		d.do("new", "init")
	case strings.HasPrefix(result, "abortable"):
		d.do("abort")
	case strings.HasPrefix(result, "fatal") && (d.client == librdkafka || d.client == saramaClient): // they have only transaction version 1
		d.do("new", "init")
	case d.writesOn && strings.HasPrefix(result, "fatal org.apache.kafka.common.errors.OutOfOrderSequenceException"):
		d.do("new", "init") // Java's commit may throw the write's error itself, or wrap it
	default:
		d.Fatal("want a commit that asks for an abort")
	}
	d.do("begin", "send 0 again", "send 1 again", "commit")
	reader := d.franz(kgo.ConsumeTopics(d.topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	d.equal("committed records", d.poll(reader, 2), "again\nagain\n")
}

func TestAbortAfterTimeout(t *testing.T) {
	withEachClient(t, func(t *testing.T, client string) {
		const timeout = 10 * time.Second
		c := startCluster(t, 3)
		all := []*doomedTxn{c.newDoomed(client, "commits", timeout, false), c.newDoomed(client, "joins", timeout, true), c.newDoomed(client, "writes", timeout, true)}
		beginAll(all)
		all[2].do("send 0 doomed")
		c.eventually("the time-outs", func() bool { return strings.Count(c.teralog("", "txn ls"), "aborted") == len(all) })
		for _, d := range all {
			d.failAndRepeat()
		}
	})
}

func TestAbortAfterLostBatch(t *testing.T) {
	withEachClient(t, func(t *testing.T, client string) {
		dir := t.TempDir()
		c := startDev(t, "--nodes", "3", "--data-dir", dir, "--restart-after", "100ms", "--", "--journal", "0")
		onAllBrokers := func(name string) []string {
			var files []string
			c.eventually(name, func() bool {
				files, _ = filepath.Glob(filepath.Join(dir, "*", "data", name))
				return len(files) == len(c.brokers)
			})
			return files
		}
		const timeout = 59 * time.Second // from a minute on, each write is flushed
		all := []*doomedTxn{c.newDoomed(client, "commits", timeout, false), c.newDoomed(client, "gap", timeout, true), c.newDoomed(client, "forgotten", timeout, true)}
		for _, d := range all {
			c.teralog("", "topic alter "+d.topic+" -c flush=async") // else no acknowledged batch can be lost
		}
		beginAll(all)
		all[0].do("send 0 doomed")
		all[1].do("send 0 doomed")

		// These files return to their present state, as if nothing more had reached the disks.
		names := onAllBrokers("recovery-points")
		for _, d := range all {
			names = append(names, onAllBrokers("topics/"+d.topic+"/partition-0000/*.log")...)
		}
		afterCut := map[string][]byte{}
		for _, name := range names {
			afterCut[name] = c.readFile(name)
		}
		for _, name := range onAllBrokers("running") {
			afterCut[name] = fromAnotherBoot(c.readFile(name))
		}
		for _, d := range all {
			d.do("send 0 lost")
		}
		for _, b := range c.brokers {
			c.must(syscall.Kill(b.PID, syscall.SIGSTOP))
		}
		for name, content := range afterCut {
			c.must(os.WriteFile(name, content, 0o600))
		}
		for _, b := range c.brokers {
			c.must(syscall.Kill(b.PID, syscall.SIGKILL))
		}
		for _, d := range all {
			d.failAndRepeat()
		}
	})
}

// fromAnotherBoot changes the boot id that ends a broker's file "running", so that a kill counts as a power cut.
func fromAnotherBoot(file []byte) []byte {
	head, body := file[:12:12], file[16:]
	body[len(body)-1]++
	sum := crc32.Checksum(slices.Concat(head, body), crc32.MakeTable(crc32.Castagnoli))
	return append(wire.Append32(head, sum), body...)
}
