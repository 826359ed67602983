package kafkaclients

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	roundRecords = 50 // the input that a job gets at a time
	roundKeys    = 10

	// pauseTime exceeds the brokers' failure time-out, and the 10 s of a transaction of Kafka Streams.
	pauseTime = 16 * time.Second
)

// A framework is a Java program that copies topic "in" to topic "out" exactly once. Its steps are:
//
//	checkpoint    Flink completes a checkpoint, after which it commits. Streams commits by itself.
//	hold commit   The next transaction will wait just before its commit.
//	hold offsets  Streams only: it will wait before it sends its offsets.
//	hold write    Streams only: it will wait after its first write.
//	await hold    Returns once the transaction waits. In Flink, its checkpoint is then complete.
//	release       The transaction goes on.
//	fail          Flink only: the waiting tasks fail, so that the job restarts from that checkpoint.
//
// The program exits if Streams shuts down, or if Flink's job keeps failing.
type framework struct {
	source     string
	holdPoints []string
	jars       func(*cluster) string

	compile sync.Once
	output  []byte // of the compiler
	err     error
}

var (
	flink   = &framework{source: "testdata/flink/FlinkCopy.java", holdPoints: []string{"commit"}, jars: (*cluster).flinkJars}
	streams = &framework{source: "testdata/StreamsCopy.java", holdPoints: []string{"write", "offsets", "commit"}, jars: (*cluster).streamsJars}
)

func (c *cluster) streamsJars() string { return c.loggerJars() + ":" + c.jars() }

var fetchFlink = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("mvn", "-B", "-q", "-f", "testdata/flink/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+workDir+"/flink").CombinedOutput()
})

func (c *cluster) flinkJars() string {
	if out, err := fetchFlink(); err != nil {
		c.Fatalf("%v: %s", err, out)
	}
	return workDir + "/flink/*"
}

// classPath compiles the program. Flink could not load the classes of one that Java runs from its source.
func (f *framework) classPath(t *testing.T) string {
	jars, classes := f.jars(&cluster{T: t}), filepath.Join(workDir, "classes")
	f.compile.Do(func() {
		f.output, f.err = exec.Command("javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", jars, "-d", classes, f.source).CombinedOutput()
	})
	if f.err != nil {
		t.Fatalf("%v: %s", f.err, f.output)
	}
	return classes + ":" + jars
}

// A copyJob is a running framework with three brokers of its own.
//
// Its input has the values "KEY N", where N counts the records of that key. So the
// first output that follows a lost or repeated record already has the wrong number.
type copyJob struct {
	*machineCluster
	app       *application
	framework *framework
	input     *kgo.Client
	rounds    int // written so far
	dropped   int // rounds at the start that must not be in the output
}

func startCopyJob(t *testing.T, f *framework, settings ...string) *copyJob {
	require(t, "java", "javac", "mvn")
	t.Parallel()
	classPath := f.classPath(t)
	c := startMachines(t, 3)
	c.teralog("", "topic create in -p 3 -r 3")
	c.teralog("", "topic create out -p 3 -r 3")
	args := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx600m", "-Djava.io.tmpdir=" + t.TempDir(), "-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-cp", classPath, strings.TrimSuffix(filepath.Base(f.source), ".java"), c.bootstrap}
	app := c.startSteps(exec.CommandContext(c.ctx, "java", append(args, settings...)...))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s: %s", f.source, tail(problems(app.logged())))
		}
	})
	return &copyJob{machineCluster: c, app: app, framework: f, input: c.franz(kgo.DefaultProduceTopic("in"))}
}

// problems returns the warnings, errors and causes in a Java log.
func problems(log string) string {
	var b strings.Builder
	for line := range strings.Lines(log) {
		if strings.Contains(line, "] WARN ") || strings.Contains(line, "] ERROR ") || strings.HasPrefix(line, "Caused by") {
			fmt.Fprintf(&b, "%.400s\n", strings.TrimSpace(line))
		}
	}
	return b.String()
}

// write adds a round to the input. It does not wait for the brokers, which may be away.
func (j *copyJob) write() {
	for i := range roundRecords {
		key, n := fmt.Sprint("k", i%roundKeys), (j.rounds*roundRecords+i)/roundKeys
		j.input.Produce(j.ctx, kgo.KeyStringRecord(key, fmt.Sprint(key, " ", n)), nil) // awaitCommitted would miss a failed one
	}
	j.rounds++
}

// read passes the output from its start to more, until that returns false for the last record of a poll.
// It calls idle whenever no record has come for a second.
func (j *copyJob) read(level kgo.IsolationLevel, idle func(), more func(*kgo.Record) bool) {
	j.Helper()
	reader := j.franz(kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(500*time.Millisecond))
	defer reader.Close()
	for {
		ctx, cancel := context.WithTimeout(j.ctx, time.Second)
		fetches := reader.PollFetches(ctx)
		cancel()
		if j.ctx.Err() != nil {
			j.Fatal("timed out waiting for the job's output")
		}
		if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			idle()
		} else {
			j.must(err)
		}
		wanted := true
		for r := range fetches.RecordsAll() {
			wanted = more(r)
		}
		if !wanted {
			return
		}
	}
}

// awaitWritten waits until the latest round is in the output, committed or not.
func (j *copyJob) awaitWritten() {
	j.Helper()
	last, complete := fmt.Sprint(j.rounds*roundRecords/roundKeys-1), map[string]bool{}
	j.read(kgo.ReadUncommitted(), func() {}, func(r *kgo.Record) bool {
		if strings.Fields(string(r.Value))[1] == last {
			complete[string(r.Key)] = true
		}
		return len(complete) < roundKeys
	})
}

// awaitCommitted takes checkpoints until a read_committed reader has got each record of the input once, and in order.
func (j *copyJob) awaitCommitted() {
	j.Helper()
	want, got, counts := (j.rounds-j.dropped)*roundRecords, 0, map[string]int{}
	defer func() {
		if j.Failed() {
			j.Logf("read %d of %d committed records", got, want)
		}
	}()
	j.read(kgo.ReadCommitted(), func() { j.app.do("checkpoint") }, func(r *kgo.Record) bool {
		key := string(r.Key)
		for _, n := range strings.Fields(string(r.Value))[1:] { // Streams appends the count in its state store
			j.equal(fmt.Sprintf("number in %q at offset %d of partition %d", r.Value, r.Offset, r.Partition), n, j.dropped*roundRecords/roundKeys+counts[key])
		}
		counts[key]++
		got++
		return got < want
	})
	j.equal("committed records", got, want)
}

// copyRound requires that the job works. A repeat of any earlier record would precede this round's output.
func (j *copyJob) copyRound() {
	j.Helper()
	j.write()
	j.awaitCommitted()
}

// holdRound writes a round, and returns when an open transaction with records of it waits at one of the framework's holdPoints.
func (j *copyJob) holdRound(point string) {
	j.Helper()
	j.app.do("hold " + point)
	j.write()
	if j.framework == flink {
		j.awaitWritten() // an earlier checkpoint would have nothing to commit
	}
	j.app.do("await hold")
}

// awaitTimeout waits until the coordinators have aborted the held transactions.
func (j *copyJob) awaitTimeout() {
	j.Helper()
	j.eventually("the time-out", func() bool {
		txns := j.teralog("", "txn ls")
		return strings.Contains(txns, "aborted") && !strings.Contains(txns, "open")
	})
}

// pause freezes brokers while the job commits its held transaction and gets more input.
func (j *copyJob) pause(machines ...*machine) {
	for _, m := range machines {
		j.must(m.Suspend())
	}
	j.app.do("release")
	j.write()
	time.Sleep(pauseTime)
	for _, m := range machines {
		j.must(m.Resume())
	}
}

// eachBroker has a fault hit one broker after another, and so leaders and coordinators alike. The fault must release the held transaction.
func (j *copyJob) eachBroker(fault func(*machine)) {
	for _, m := range j.machines {
		j.awaitInSync()
		j.holdRound("commit")
		fault(m)
		j.awaitCommitted()
	}
}

// eachHoldPoint has a fault hit a transaction at one point after another. The fault must release it.
func (j *copyJob) eachHoldPoint(fault func()) {
	for _, point := range j.framework.holdPoints {
		j.awaitInSync()
		j.holdRound(point)
		fault()
		j.awaitCommitted()
	}
}

// testFaults runs the cases that both frameworks must pass with their defaults.
func testFaults(t *testing.T, f *framework) {
	run := func(name string, fault func(*copyJob)) {
		t.Run(name, func(t *testing.T) {
			j := startCopyJob(t, f)
			j.copyRound()
			fault(j)
			j.copyRound()
		})
	}

	run("kill", func(j *copyJob) {
		j.eachBroker(func(m *machine) {
			j.must(m.Kill())
			j.app.do("release")
			j.copyRound()
			j.start(m)
		})
	})
	run("rolling restart", func(j *copyJob) {
		j.eachBroker(func(m *machine) {
			j.must(m.Stop())
			j.app.do("release")
			j.write()
			j.start(m)
		})
	})
	run("pause", func(j *copyJob) {
		j.eachBroker(func(m *machine) { j.pause(m) })
	})
	run("pause of all", func(j *copyJob) {
		j.eachHoldPoint(func() { j.pause(j.machines...) })
	})
	run("power cut", func(j *copyJob) {
		j.eachHoldPoint(func() {
			j.cutPower()
			j.app.do("release")
			j.start(j.machines...)
		})
	})
}

func TestFlinkUnderOutages(t *testing.T) { testFaults(t, flink) }

func TestStreamsUnderOutages(t *testing.T) { testFaults(t, streams) }

// Streams repeats the work of a transaction that has timed out, whichever request tells it so.
func TestStreamsAfterTimeout(t *testing.T) {
	j := startCopyJob(t, streams)
	j.copyRound()
	j.eachHoldPoint(func() {
		j.awaitTimeout()
		j.app.do("release")
	})
	j.copyRound()
}

// Flink cannot repeat a transaction that times out after its checkpoint. It must give that one up and go on.
func TestFlinkAfterTimeout(t *testing.T) {
	j := startCopyJob(t, flink, "transaction.timeout.ms=60000")
	j.holdRound("commit")
	j.awaitTimeout()
	j.dropped = 1
	j.app.do("release")
	j.copyRound()
	j.copyRound()
}

// The sink writes 50 records before a power cut and 50 after it, in one transaction for each task. All 100 must commit.
func TestFlinkWritesThroughPowerCut(t *testing.T) {
	j := startCopyJob(t, flink)
	j.write()
	j.awaitWritten()
	j.cutPower()
	j.start(j.machines...)
	j.write()
	j.awaitWritten()
	j.awaitCommitted()
	j.copyRound()
}

// The restarted job commits the transactions of its checkpoint with new producers.
func TestFlinkRestartsAfterPowerCut(t *testing.T) {
	j := startCopyJob(t, flink)
	j.copyRound()
	j.holdRound("commit")
	j.cutPower()
	j.app.do("fail")
	j.start(j.machines...)
	j.copyRound()
}
