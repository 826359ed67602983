package kafkaclients

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/teralog/teralog/internal/testkit/launch"
)

const queuePatience = 5 * time.Minute

type job struct {
	partition, millis int
	key, kind         string
}

// A jobRun is one completed execution of a job. Its times are in Unix milliseconds.
type jobRun struct {
	job          int
	worker       string
	began, ended int64
}

// A jobQueue is a topic with three partitions on three leaders, and a share group of the same name.
type jobQueue struct {
	*cluster
	site         *queueSite
	name, client string
	repaired     string // a file
	jobs         []job
	outputs      []string // files of jobRuns
	processes    []*launch.Process
}

func (s *queueSite) newQueue(t *testing.T, name, client string, settings []string) *jobQueue {
	ctx, cancel := context.WithTimeout(t.Context(), queuePatience)
	t.Cleanup(cancel)
	q := &jobQueue{cluster: &cluster{T: t, ctx: ctx, seeds: s.seeds, env: s.env}, site: s, name: name, client: client,
		repaired: filepath.Join(t.TempDir(), "repaired")}
	q.createTopic()
	r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: 32, ResourceName: name}
	for _, setting := range append([]string{"share.auto.offset.reset=earliest"}, settings...) {
		key, value, _ := strings.Cut(setting, "=")
		r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Value: &value})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}).RequestWith(ctx, s.admin)
	q.must(err)
	q.must(kerr.ErrorForCode(resp.Resources[0].ErrorCode))
	return q
}

func (q *jobQueue) createTopic() {
	topic := kmsg.CreateTopicsRequestTopic{Topic: q.name, NumPartitions: 3, ReplicationFactor: 3}
	resp, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}).RequestWith(q.ctx, q.site.admin)
	q.must(err)
	q.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	q.await("three leaders", func() bool {
		m, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &q.name}}}).RequestWith(q.ctx, q.site.admin)
		q.must(err)
		leaders := map[int32]bool{}
		for _, p := range m.Topics[0].Partitions {
			leaders[p.Leader] = true
		}
		return len(leaders) == 3 && !leaders[-1]
	})
}

// add writes n jobs. A few get a batch each, since Kafka hands out whole batches.
func (q *jobQueue) add(n int, jobAt func(i int) job) {
	var records []*kgo.Record
	for i := range n {
		j := jobAt(i)
		r := &kgo.Record{Topic: q.name, Partition: int32(j.partition), Value: fmt.Append(nil, len(q.jobs), j.millis, " ", cmp.Or(j.kind, "good"))}
		if j.key != "" {
			r.Key = []byte(j.key)
		}
		q.jobs, records = append(q.jobs, j), append(records, r)
	}
	size := 1
	if n >= 200 {
		size = 300
	}
	for batch := range slices.Chunk(records, size) {
		q.must(q.site.admin.ProduceSync(q.ctx, batch...).FirstErr())
	}
}

// await fails at once if a worker does.
func (q *jobQueue) await(what string, done func() bool) {
	q.Helper()
	q.eventually(what, func() bool {
		for _, p := range q.processes {
			select {
			case <-p.Exited:
				q.Fatal("a worker has failed")
			default:
			}
		}
		return done()
	})
}

// finish waits until no job can be delivered again.
func (q *jobQueue) finish() jobFigures {
	q.Helper()
	q.await("the end of the queue", func() bool {
		time.Sleep(time.Second)
		req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: q.name}}}
		resp, err := req.RequestWith(q.ctx, q.site.admin)
		if err != nil || len(resp.Groups[0].Topics) == 0 {
			return false
		}
		drained := map[int]bool{}
		for _, p := range resp.Groups[0].Topics[0].Partitions {
			drained[int(p.Partition)] = p.StartOffset >= 0 && p.Lag == 0
		}
		return !slices.ContainsFunc(q.jobs, func(j job) bool { return !drained[j.partition] })
	})
	return q.figures()
}

// runs are in the order in which they began.
func (q *jobQueue) runs() (runs []jobRun) {
	for _, file := range q.outputs {
		text, err := os.ReadFile(file)
		q.must(err)
		for line := range strings.Lines(string(text)) {
			var r jobRun
			if _, err := fmt.Sscan(line, &r.job, &r.worker, &r.began, &r.ended); err == nil && strings.HasSuffix(line, "\n") {
				runs = append(runs, r)
			}
		}
	}
	slices.SortStableFunc(runs, func(a, b jobRun) int { return cmp.Compare(a.began, b.began) })
	return runs
}

type jobFigures struct {
	done, repeats, workers int
	overtaken              int // runs that began during another of their key, or after a later one
	pauses                 int // in which no worker ran a job for half of the clients' shortest fetch wait
	seconds                float64
}

func (q *jobQueue) figures() (f jobFigures) {
	const pauseMillis = 250
	runs, end := q.runs(), int64(0)
	done, workers, lastOfKey := map[int]bool{}, map[string]bool{}, map[string]jobRun{}
	for i, r := range runs {
		key := q.jobs[r.job].key
		if last := lastOfKey[key]; key != "" && (r.job < last.job || r.began < last.ended) {
			f.overtaken++
		}
		if i > 0 && r.began-end >= pauseMillis {
			f.pauses++
		}
		done[r.job], workers[r.worker], lastOfKey[key], end = true, true, r, max(end, r.ended)
		f.seconds = float64(end-runs[0].began) / 1000
	}
	f.done, f.repeats, f.workers = len(done), len(runs)-len(done), len(workers)
	return f
}

// expect fails the test only with Teralog.
func (q *jobQueue) expect(ok bool, what string) {
	q.Helper()
	if !ok && *againstKafka {
		q.Log("Kafka does not achieve", what)
	} else if !ok {
		q.Error("want", what)
	}
}

func (q *jobQueue) finishEachOnce() jobFigures {
	q.Helper()
	f := q.finish()
	q.expect(f.done == len(q.jobs) && f.repeats+f.overtaken == 0, "one run of each job, in the order of its key")
	return f
}
