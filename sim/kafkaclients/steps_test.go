package kafkaclients

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// An application uses one topic through a client, one step at a time. A producer's steps are new,
// init, begin, send PARTITION VALUE, commit and abort. relay VALUE... sends records whose header id is their value,
// and set NAME VALUE changes a setting for the next producer. A consumer's are assign and read VALUE.
type application struct {
	*cluster
	// step returns "ok", or the client's error after the class that its documentation gives it: "abortable" or "fatal".
	step func(string) string
	log  string // the client's file
}

// do runs steps that must succeed.
func (a *application) do(steps ...string) {
	a.Helper()
	for _, step := range steps {
		a.equal(step, a.step(step), "ok")
	}
}

var installLibrdkafka = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("python3", "-m", "pip", "install", "-q", "--no-compile", "--target", filepath.Join(workDir, "python"), "confluent-kafka==2.16.2").CombinedOutput()
})

// pythonPath returns the variable with which Python finds librdkafka.
func (c *cluster) pythonPath() string {
	if out, err := installLibrdkafka(); err != nil {
		c.Fatalf("%v: %s", err, out)
	}
	return "PYTHONPATH=" + filepath.Join(workDir, "python")
}

// fetchLogger keeps the logger apart from Kafka's jars, so that the tools stay quiet.
var fetchLogger = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("mvn", "-B", "-q", "-f", "testdata/pom.xml", "dependency:copy", "-Dartifact=org.slf4j:slf4j-simple:1.7.36", "-DoutputDirectory="+workDir+"/logger").CombinedOutput()
})

func (c *cluster) loggerJars() string {
	if out, err := fetchLogger(); err != nil {
		c.Fatalf("%v: %s", err, out)
	}
	return workDir + "/logger/*"
}

// startApplication starts one with Java's client or librdkafka, which writes a debug log.
func (c *cluster) startApplication(client, topic string, settings ...string) *application {
	args := append([]string{topic, "bootstrap.servers=" + c.bootstrap}, settings...)
	var cmd *exec.Cmd
	if client == javaClient {
		args = append([]string{"-Dorg.slf4j.simpleLogger.defaultLogLevel=debug"}, c.java("testdata/Steps.java", args...)...)
		classPath := &args[slices.Index(args, "-cp")+1]
		*classPath = c.loggerJars() + ":" + *classPath
		cmd = exec.CommandContext(c.ctx, "java", args...)
	} else {
		args = append(args, "debug=topic,metadata,eos")
		cmd = exec.CommandContext(c.ctx, "python3", append([]string{"testdata/steps.py"}, args...)...)
		cmd.Env = append(os.Environ(), c.pythonPath())
	}
	return c.startSteps(cmd)
}

// startSteps starts a program that reads a step from each line of its input, and prints a line with its result.
func (c *cluster) startSteps(cmd *exec.Cmd) *application {
	out, err := cmd.StdoutPipe()
	c.must(err)
	a := &application{cluster: c, log: c.file()}
	p, err := launch.Start(a.log, cmd)
	c.must(err)
	c.Cleanup(func() { p.Kill() })
	results := bufio.NewScanner(out)
	a.step = func(step string) string {
		fmt.Fprintln(p.Stdin, step)
		if !results.Scan() {
			c.Fatalf("%s: no result: %s", step, tail(a.logged()))
		}
		return results.Text()
	}
	return a
}

func (a *application) logged() string { return string(a.readFile(a.log)) }

func (c *cluster) readFile(name string) []byte {
	content, err := os.ReadFile(name)
	c.must(err)
	return content
}

// franzApplication has only a producer's steps.
func (c *cluster) franzApplication(topic string, options ...kgo.Opt) *application {
	var client *kgo.Client
	return &application{cluster: c, step: func(step string) string {
		var err error
		switch words := strings.Fields(step); words[0] {
		case "new":
			client = c.franz(append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		case "init":
			_, _, err = client.ProducerID(c.ctx)
		case "begin":
			err = client.BeginTransaction()
		case "send":
			partition, _ := strconv.Atoi(words[1])
			err = client.ProduceSync(c.ctx, &kgo.Record{Topic: topic, Partition: int32(partition), Value: []byte(words[2])}).FirstErr()
		case "commit", "abort":
			err = client.EndTransaction(c.ctx, step == "commit")
		default:
			c.Fatalf("unknown step %q", step)
		}
		switch {
		case err == nil:
			return "ok"
		case errors.Is(err, kerr.TransactionAbortable), errors.Is(err, kerr.OperationNotAttempted):
			return "abortable " + err.Error()
		}
		return "fatal " + err.Error()
	}}
}

// saramaApplication has only a producer's steps, and is set to the newest version of Kafka.
func (c *cluster) saramaApplication(topic string, timeout time.Duration) *application {
	config := sarama.NewConfig()
	config.Version, config.Net.MaxOpenRequests = sarama.MaxVersion, 1
	config.Producer.Idempotent, config.Producer.RequiredAcks, config.Producer.Return.Successes = true, sarama.WaitForAll, true
	config.Producer.Transaction.ID, config.Producer.Transaction.Timeout = topic, timeout
	config.Producer.Partitioner = sarama.NewManualPartitioner
	var producer sarama.SyncProducer
	return &application{cluster: c, step: func(step string) string {
		var err error
		switch words := strings.Fields(step); words[0] {
		case "new":
			created, err := sarama.NewSyncProducer(c.seeds, config)
			c.must(err)
			c.Cleanup(func() { created.Close() })
			producer = created
		case "init": // part of new
		case "begin":
			err = producer.BeginTxn()
		case "send":
			partition, _ := strconv.Atoi(words[1])
			_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Partition: int32(partition), Value: sarama.StringEncoder(words[2])})
		case "commit":
			err = producer.CommitTxn()
		case "abort":
			err = producer.AbortTxn()
		default:
			c.Fatalf("unknown step %q", step)
		}
		switch {
		case err == nil:
			return "ok"
		case producer.TxnStatus()&sarama.ProducerTxnFlagAbortableError != 0:
			return "abortable " + err.Error()
		}
		return "fatal " + err.Error()
	}}
}

func withOtherLanguages(t *testing.T, f func(t *testing.T, client string)) {
	t.Run(javaClient, func(t *testing.T) {
		require(t, "java", "mvn")
		f(t, javaClient)
	})
	t.Run(librdkafka, func(t *testing.T) {
		require(t, "python3")
		f(t, librdkafka)
	})
}
