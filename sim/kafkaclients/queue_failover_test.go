package kafkaclients

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
)

var (
	failoverFaults   = flag.Int("faults", 30, "how often TestQueueFailover stops a broker with each signal")
	failoverSignals  = flag.String("signals", "TERM,KILL", "the signals of TestQueueFailover")
	failoverWorkers  = flag.String("workers", "go,java,franz-go", "the kinds of workers in TestQueueFailover")
	failoverDowntime = flag.Duration("downtime", time.Second, "how long TestQueueFailover leaves a broker stopped")
	failoverLogs     = flag.String("logs", "", "have TestQueueFailover keep the logs of brokers and workers in this directory")
)

// The load of each queue.
const (
	eventPartitions = 6
	eventKeys       = 30 // few, since a blocked key shows only at its next event
	eventInterval   = 10 * time.Millisecond
	eventMillis     = 5
)

// TestQueueFailover stops three brokers in turn, while each kind of worker takes a strict queue of
// its own. No worker dies, so no lock may run out. Waits depend on the machine, and are only logged.
func TestQueueFailover(t *testing.T) {
	require(t)
	if strings.Contains(*failoverWorkers, javaClient) {
		require(t, "java", "javac", "mvn")
		(&cluster{T: t, ctx: t.Context()}).compileJavaWorker()
	}
	targets := map[string]time.Duration{"TERM": 2 * time.Second, "KILL": 5 * time.Second}
	for signal := range strings.SplitSeq(*failoverSignals, ",") {
		if targets[signal] == 0 {
			t.Fatalf("unknown signal %q; want TERM or KILL", signal)
		}
		t.Run(signal, func(t *testing.T) {
			f := startFailover(t, signal)
			stopLoad := f.startLoad()
			defer stopLoad()
			for _, q := range f.queues {
				q.await("work for each worker", func() bool { return q.workersSeen() == len(f.machines) })
			}
			for n := range *failoverFaults {
				f.restart(n%len(f.machines), signal)
			}
			stopLoad()
			for _, q := range f.queues {
				q.finish()
			}
			for _, m := range f.machines {
				f.countTimeouts(m)
			}
			for _, q := range f.queues {
				q.check()
				q.logWaits(f.faults, targets[signal])
			}
		})
	}
}

// A failover is one cluster under one kind of fault.
type failover struct {
	*machineCluster
	queues []*eventQueue
	faults []brokerStop
	added  atomic.Int64 // jobs of each queue
	paused atomic.Bool  // no jobs are added
}

type brokerStop struct {
	node int
	at   time.Time
}

// An eventQueue is a strict queue whose jobs arrive at a steady rate, and take the keys in turn.
type eventQueue struct {
	*jobQueue
	written  sync.Map // from a job to when its write was acknowledged, in Unix milliseconds
	timeouts int      // locks that ran out
}

func startFailover(t *testing.T, signal string) *failover {
	timeout := patience + time.Duration(*failoverFaults)*(*failoverDowntime+time.Minute)
	f := &failover{machineCluster: newMachines(t, 3, timeout)}
	var options workerOptions
	if *failoverLogs != "" {
		options.logDir = filepath.Join(*failoverLogs, signal)
		f.must(os.MkdirAll(options.logDir, 0o700))
		for i, m := range f.machines {
			m.log = filepath.Join(options.logDir, fmt.Sprint("broker", i+1, ".log"))
		}
	}
	f.serve()
	site := newQueueSite(f.cluster)
	for kind := range strings.SplitSeq(*failoverWorkers, ",") {
		if !slices.Contains([]string{goClient, javaClient, franzGo}, kind) {
			t.Fatalf("unknown kind of worker %q; want go, java or franz-go", kind)
		}
		f.teralog("", fmt.Sprintf("topic create %s -p %d", kind, eventPartitions))
		f.teralog("", fmt.Sprintf("group alter %s -c share.order=strict", kind))
		q := &eventQueue{jobQueue: &jobQueue{cluster: f.cluster, site: site, name: kind, client: kind}}
		q.startWorkers(len(f.machines), options)
		f.queues = append(f.queues, q)
	}
	return f
}

// startLoad adds jobs to every queue until stop is called, which waits for the last writes.
func (f *failover) startLoad() (stop func()) {
	c, err := client.New(client.Options{Servers: strings.Split(f.native, ",")})
	f.must(err)
	producer, err := c.NewProducer(client.ProducerOptions{})
	f.must(err)
	stopped := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for ticks := time.Tick(eventInterval); ; {
			select {
			case <-stopped:
				return
			case <-ticks:
				if f.paused.Load() {
					continue
				}
				for _, q := range f.queues {
					q.addEvent(producer)
				}
				f.added.Add(1)
			}
		}
	})
	return sync.OnceFunc(func() {
		defer c.Close()
		defer producer.Close()
		close(stopped)
		running.Wait()
		f.must(producer.Flush(f.ctx))
	})
}

func (q *eventQueue) addEvent(producer *client.Producer) {
	n := len(q.jobs)
	j := job{partition: n % eventPartitions, millis: eventMillis, key: fmt.Sprint(n % eventKeys)}
	q.jobs = append(q.jobs, j)
	done := func(_ client.Ack, err error) {
		if err != nil && q.ctx.Err() == nil {
			q.Errorf("%s: write of event %d: %v", q.name, n, err)
		}
		q.written.Store(n, time.Now().UnixMilli())
	}
	r := client.Record{Topic: q.name, Partition: int32(j.partition), Pinned: true, Key: []byte(j.key), Value: fmt.Append(nil, n, j.millis, " good")}
	if err := producer.ProduceAsync(q.ctx, r, done); err != nil {
		done(client.Ack{}, err)
	}
}

func (q *eventQueue) workersSeen() int {
	workers := map[string]bool{}
	for _, r := range q.runs() {
		workers[r.worker] = true
	}
	return len(workers)
}

func (f *failover) restart(i int, signal string) {
	m, stop := f.machines[i], f.machines[i].Stop
	if signal == "KILL" {
		stop = m.Kill
	}
	f.countTimeouts(m)
	began := time.Now()
	f.faults = append(f.faults, brokerStop{i + 1, began})
	f.must(stop())
	exited := time.Since(began)
	time.Sleep(*failoverDowntime)
	f.start(m)
	f.teralog("", "cluster health --exit-when-healthy --deadline 2m")
	f.Logf("fault %d at %s: broker %d exited after %.1f s, and the cluster was healthy after %.1f s",
		len(f.faults), began.Format(timeOfDay), i+1, exited.Seconds(), time.Since(began).Seconds())
	added := int(f.added.Load())
	time.Sleep(time.Duration(3+len(f.faults)%5) * time.Second) // an even pause would keep the faults in step with the heartbeats
	f.paused.Store(true)                                       // or the backlog would grow without end on a slow machine
	defer f.paused.Store(false)
	for _, q := range f.queues {
		q.awaitFirst(added)
	}
}

// awaitFirst waits until the first n jobs have run. The next fault would hide a stuck key: it restarts
// the key's lock, and may return the partition to the lock's holder.
func (q *eventQueue) awaitFirst(n int) {
	q.await("the events of the last fault", func() bool {
		done := map[int]bool{}
		for _, r := range q.runs() {
			if r.job < n {
				done[r.job] = true
			}
		}
		if len(done) < n {
			time.Sleep(time.Second)
		}
		return len(done) == n
	})
}

// countTimeouts must be called once for each process, at its end, since the counters start at 0.
func (f *failover) countTimeouts(m *machine) {
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, "http://"+m.HTTP+"/metrics", nil)
	f.must(err)
	resp, err := http.DefaultClient.Do(req)
	f.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	f.must(err)
	const series = `teralog_share_group_outcomes_total{group=%q,outcome="timeout"} `
	f.contains(string(text), fmt.Sprintf(series, "")) // a renamed series must not pass as 0
	for _, q := range f.queues {
		if _, value, found := strings.Cut(string(text), fmt.Sprintf(series, q.name)); found {
			var n float64
			_, err := fmt.Sscan(value, &n)
			f.must(err)
			q.timeouts += int(n)
		}
	}
}

// runsByJob lists the runs of each job in the order in which they began.
func (q *eventQueue) runsByJob() [][]jobRun {
	runs := make([][]jobRun, len(q.jobs))
	for _, r := range q.runs() {
		runs[r.job] = append(runs[r.job], r)
	}
	return runs
}

func (q *eventQueue) check() {
	var missing []int
	var overtaken []string
	repeats, stale := 0, 0
	runs := q.runsByJob()
	for n, own := range runs {
		if len(own) == 0 {
			missing = append(missing, n)
			continue
		}
		repeats += len(own) - 1
		if n+eventKeys >= len(runs) || len(runs[n+eventKeys]) == 0 {
			continue
		}
		next := runs[n+eventKeys][0]
		for _, r := range own {
			switch {
			case r.ended <= next.began:
			case slices.ContainsFunc(own, func(o jobRun) bool { return o.worker == r.worker && o.ended <= next.began }):
				stale++ // the worker had two copies, and acknowledged the first
			default:
				overtaken = append(overtaken, fmt.Sprintf("%v by %v", r, next))
			}
		}
	}
	q.Logf("%s: %d events, %d repeats, of which %d were late copies of an event that the same worker had handled; %d locks ran out",
		q.name, len(runs), repeats, stale, q.timeouts)
	if len(missing) > 0 {
		q.Errorf("%s: %d events were not handled, such as %d", q.name, len(missing), missing[0])
	}
	if len(overtaken) > 0 {
		q.Errorf("%s: %d runs were overtaken, such as %s", q.name, len(overtaken), overtaken[0])
	}
	if q.timeouts > 0 {
		q.Errorf("%s: %d locks of living workers ran out", q.name, q.timeouts)
	}
}

func (r jobRun) String() string {
	return fmt.Sprintf("event %d on %s at %s", r.job, r.worker, time.UnixMilli(r.began).Format(timeOfDay))
}

// An eventWait lasts from an event's acknowledged write, or from the end of the first run of
// its key's previous event if that is later, to its own first run.
type eventWait struct {
	jobRun
	length time.Duration
	fault  int // from 1
}

// logWaits logs the longest wait of each of the three worst faults.
func (q *eventQueue) logWaits(faults []brokerStop, target time.Duration) {
	const lead = 500 // milliseconds by which a wait may begin before its cause
	longest := map[int]eventWait{}
	runs := q.runsByJob()
	for n, own := range runs {
		if len(own) == 0 {
			continue
		}
		written, _ := q.written.Load(n)
		since := written.(int64)
		if n >= eventKeys && len(runs[n-eventKeys]) > 0 {
			since = max(since, runs[n-eventKeys][0].ended)
		}
		w := eventWait{jobRun: own[0], length: time.Duration(own[0].began-since) * time.Millisecond}
		for w.fault < len(faults) && faults[w.fault].at.UnixMilli() <= min(since+lead, w.began) {
			w.fault++
		}
		if w.fault > 0 && w.length > longest[w.fault].length {
			longest[w.fault] = w
		}
	}
	waits := slices.SortedFunc(maps.Values(longest), func(a, b eventWait) int { return cmp.Compare(b.length, a.length) })
	if len(waits) == 0 {
		return
	}
	missed := slices.DeleteFunc(slices.Clone(waits), func(w eventWait) bool { return w.length <= target })
	q.Logf("%s: the longest wait is %.1f s; the target of %v is missed after %d of %d faults",
		q.name, waits[0].length.Seconds(), target, len(missed), len(faults))
	for _, w := range waits[:min(len(waits), 3)] {
		q.Logf("%s: %.1f s after fault %d (broker %d) in partition %d, until %v",
			q.name, w.length.Seconds(), w.fault, faults[w.fault-1].node, q.jobs[w.job].partition, w.jobRun)
	}
}
