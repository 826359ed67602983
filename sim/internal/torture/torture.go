package torture

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
)

const tortureHelp = `Usage: teralog sim torture [flags]

Runs real broker processes under load and injects faults at moments drawn from the
seed, each kind at least once: SIGKILL, SIGSTOP, full disks, failed fsyncs and power
cuts. A cluster also gets restarts, wiped disks, flipped bits, network partitions,
storms of leader transfers, and the loss of all brokers at once. Producers, consumers
and topic changes run meanwhile, as do clients that send garbage or hardly read.

A cluster's lasting faults (cut links, closed ports, slow brokers, and full, failed or
hung disks) stay in place until every client is served again, which may take 15 s.
The report has each workload's longest stall.

At the end every record is read back and checked. No fault may lose a record
acknowledged with flush=sync. Only a power loss or failed fsync on all replicas may
lose the tail of other topics, with flush=interval within its bounds. Writes and every
workload must resume after each fault, replicas must be identical, and memory,
descriptors and goroutines must return to idle levels. Otherwise it exits with 1 and
keeps the files. Root is not needed: faults are injected inside the brokers.

  teralog sim torture
  teralog sim torture --nodes 3
  teralog sim torture --minutes 0.5 --records 200000 --seed 7 -o json

Flags:
  --nodes N     brokers: 1, or 3 to 9 with three replicas of each partition (default 1)
  --sites N     stretch the cluster over 3 sites, or 2 and a witness (5 brokers), with
                min.insync.racks=2; adds site-cut, site-loss and site-cut-and-loss
  --workloads W additional workloads: all (default), none, or a list from
                groups,handlers,bank,delays,compaction
  --faults F    all (default), lasting, or a list such as kill,full-disk,power-cut
  --kafka-load P
                also run Kafka clients during lasting faults; P is the program
                built from sim/kafkaclients/load
  --older P     node 2 runs the program P, an older release, as during an upgrade
  --minutes M   how long faults go on, 0.02 to 1440 (default 10); longer if a kind
                of fault has not had its turn
  --records N   how many records are acknowledged at least, 1000 to 1000000000
                (default 1000000 a minute, 100000 with a cluster); each takes some
                130 bytes of memory here
  --seed S      seed for faults and load (default 1); runs are not deterministic
  --dir D       keep the files in D (default: temporary, kept on failure)
  -o FORMAT     table or json (default table)
`

// A torture is one run of `teralog sim torture`.
type torture struct {
	minutes float64
	records int64
	seed    uint64
	dir     string
	show    *bench.Display

	rnd     *rand.Rand // of the faults
	*node              // the target of the current fault
	nodes   []*node
	size    int            // of nodes
	sites   int            // 0: the nodes have no racks
	admin   *client.Client // its callbacks never wait for the history
	extra   []*runningWorkload
	h       *history
	l       *load
	losses  losses
	hostile hostile
	begun   time.Time
	doing   atomic.Pointer[string] // the fault at hand
	result  TortureReport

	clients   *faultDialer // of the probes
	kafkaLoad kafkaLoad
	older     string // the program of node 2, if it is not this one
	probeRuns int

	selected     []*fault // nil: all
	lastExpected string   // see checkLogs
}

// Run is the command `teralog sim torture`.
func Run(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := flagset.NewUnlisted(tortureHelp)
	t := &torture{show: bench.NewDisplay(notes, false)}
	f.Float64Var(&t.minutes, "minutes", 10, "")
	f.Int64Var(&t.records, "records", 0, "")
	f.Uint64Var(&t.seed, "seed", 1, "")
	f.StringVar(&t.dir, "dir", "", "")
	f.IntVar(&t.size, "nodes", 1, "")
	f.IntVar(&t.sites, "sites", 0, "")
	f.Func("kafka-load", "", func(name string) (err error) {
		t.kafkaLoad.program, err = exec.LookPath(name)
		return err
	})
	f.Func("older", "", func(name string) (err error) {
		t.older, err = exec.LookPath(name)
		return err
	})
	names := f.String("workloads", "all", "")
	kinds := f.String("faults", "all", "")
	format := f.Choice("o", "", "table", "json")
	if run, err := f.Parse(args, out); !run {
		return err
	}
	if err := t.checkSites(f.IsSet("nodes")); err != nil {
		return exitcode.Misuse(err)
	}
	if t.records == 0 {
		t.records = max(1000, int64(t.minutes*t.recordsPerMinute()))
	}
	switch {
	case !(t.minutes >= 0.02 && t.minutes <= 1440):
		return exitcode.Misuse(fmt.Errorf("--minutes %v: must be 0.02 to 1440", t.minutes))
	case t.records < 1000 || t.records > 1_000_000_000:
		return exitcode.Misuse(fmt.Errorf("--records %d: must be 1000 to 1000000000", t.records))
	case t.size < 1 || t.size == 2 || t.size > 9:
		return exitcode.Misuse(fmt.Errorf("--nodes %d: it is 1, or 3 to 9", t.size))
	case t.kafkaLoad.program != "" && !t.clustered():
		return exitcode.Misuse(errors.New("--kafka-load needs --nodes 3 or more"))
	case t.older != "" && !t.clustered():
		return exitcode.Misuse(errors.New("--older needs --nodes 3 or more"))
	}
	var err error
	if t.extra, err = selectWorkloads(*names); err != nil {
		return exitcode.Misuse(err)
	}
	if t.selected, err = selectFaults(*kinds, t.faults()); err != nil {
		return exitcode.Misuse(err)
	}
	return t.main(ctx, *format == "json", out)
}

// recordsPerMinute is the default load. A cluster shares one machine, and needs
// processor time left over to recover from its faults.
func (t *torture) recordsPerMinute() float64 {
	if t.clustered() {
		return 100_000
	}
	return 1_000_000
}

func (t *torture) main(ctx context.Context, asJSON bool, out io.Writer) error {
	keep := t.dir != ""
	dir, err := makeRunDir(t.dir, "teralog-torture-")
	if err != nil {
		return err
	}
	t.dir, t.kafkaLoad.log = dir, filepath.Join(dir, "kafka-load.log")
	// The checker's memory lives to the end; collecting at twice its size would
	// double it.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(256<<20 + 80*t.records))
	defer debug.SetGCPercent(debug.SetGCPercent(30))
	t.begun = time.Now()
	t.result.Faults, t.result.Longest = map[string]int{}, map[string]float64{}
	err = t.run(ctx)
	t.summarize(err)
	if err := t.result.report(out, asJSON, t.faults()); err != nil {
		return err
	}
	return finishRunDir(dir, keep, err)
}

// run starts the brokers and the load, injects the faults, and verifies the outcome.
func (t *torture) run(ctx context.Context) (err error) {
	t.rnd = rand.New(rand.NewPCG(t.seed, 0x7047))
	t.h = newHistory(uint32(t.seed)<<8 | uint32(os.Getpid())&0xFF)
	t.h.owners = nil // nothing but one small topic is ever deleted, so the checker sees all
	if t.nodes, err = newNodes(t.dir, t.size, t.seed); err != nil {
		return err
	}
	t.assignRacks()
	t.node, t.clients = t.nodes[0], &faultDialer{Dialer: new(net.Dialer)}
	defer killAll(t.nodes)
	if t.admin, err = dial(addrs(t.nodes)...); err != nil {
		return err
	}
	defer t.admin.Close()
	if err := t.found(ctx); err != nil {
		return err
	}
	if err := t.setMinRacks(ctx, 2); err != nil {
		return err
	}
	if err := t.begin(ctx); err != nil {
		return err
	}
	defer t.l.abort()
	defer t.closeWorkloads()
	if err := t.startWorkloads(ctx, func() (*client.Client, error) { return dial(addrs(t.nodes)...) }); err != nil {
		return err
	}
	if err := t.injectFaults(ctx); err != nil {
		return err
	}
	if err := t.settle(ctx); err != nil {
		return err
	}
	if err := t.verifyWorkloads(ctx); err != nil {
		return err
	}
	if err := t.awaitIdle(ctx); err != nil {
		return err
	}
	for _, n := range t.nodes {
		if err := n.stop(); err != nil {
			return err
		}
	}
	return t.verify()
}

// injectFaults runs hostile clients and the faults, until enough is acknowledged.
func (t *torture) injectFaults(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var beside sync.WaitGroup
	defer beside.Wait()
	defer cancel()
	t.doing.Store(new(string))
	beside.Go(func() { t.progress(ctx) })
	beside.Go(func() { t.hostile.run(ctx, t.nodes[0].addr, t.l.topics[0].id, t.seed) })
	for _, f := range t.schedule() {
		if time.Since(t.begun).Minutes() > t.minutes && t.result.Faults[f.by.kind] > 0 {
			continue // slow recoveries have used up the time
		}
		if !task.Sleep(ctx, time.Until(t.begun.Add(f.at))) {
			return ctx.Err()
		}
		t.doing.Store(&f.by.kind)
		if err := t.inject(ctx, f.by); err != nil {
			return err
		}
		if len(t.h.violations()) > 0 {
			return nil // verify says which
		}
	}
	late := max(recoverLimit, time.Duration(t.minutes*float64(time.Minute)))
	return t.await(ctx, late, "enough records", func() bool { return t.h.acked() >= t.records })
}

// The topics that last. Nothing of them is ever deleted, but of the short one,
// whose segments come and go.
var tortureTopics = []struct {
	loadTopic
	settings []wire.Setting
}{
	{loadTopic{name: "kept-async", partitions: 3, flush: "async"}, []wire.Setting{{Key: "segment.bytes", Value: "16MiB"}}},
	{loadTopic{name: "kept-interval", partitions: 3, flush: "interval"}, []wire.Setting{{Key: "segment.bytes", Value: "16MiB"},
		{Key: "flush.bytes", Value: fmt.Sprint(tortureFlushBytes)}, {Key: "flush.interval", Value: fmt.Sprintf("%dms", tortureFlushEvery)}}},
	{loadTopic{name: "kept-sync", partitions: 3, flush: "sync"}, []wire.Setting{{Key: "segment.bytes", Value: "16MiB"}}},
	{loadTopic{name: "kept-short", partitions: 1, flush: "sync"}, smallTopicSettings},
}

// The bounds of the topic with interval flush, which are promises.
const (
	tortureFlushBytes = 256 << 10
	tortureFlushEvery = 200 // ms
)

// loadShare is the share of the time in which the load is to be done: the rest
// is for what faults cost.
const loadShare = 0.85

// begin makes the topics, notes what the broker takes, and starts the load.
func (t *torture) begin(ctx context.Context) error {
	c, err := dial(addrs(t.nodes)...)
	if err != nil {
		return err
	}
	t.losses = losses{acked: map[wire.PartitionID][]ackedRecord{}, counts: map[wire.PartitionID]int64{}, epochs: map[wire.PartitionID]wire.Epoch{}, gone: map[string]int64{}}
	t.l = &load{h: t.h, seed: t.seed, c: c, churnModes: []string{"sync"}, acked: t.losses.note, excused: t.mayLose, most: 160}
	for _, make := range tortureTopics {
		topic := make.loadTopic
		settings := append([]wire.Setting{{Key: "flush", Value: topic.flush}}, make.settings...)
		if topic.id, err = c.CreateTopic(ctx, client.TopicSpec{Name: topic.name, Partitions: topic.partitions, Settings: settings}); err != nil {
			return err
		}
		t.l.topics = append(t.l.topics, topic)
	}
	if t.result.Before, err = t.footprint(ctx); err != nil {
		return err
	}
	t.l.rate = float64(t.records) / (loadShare * t.minutes * 60) / float64(len(t.l.topics)*producersPerTopic)
	t.l.gentle = t.clustered()
	if err := t.l.begin(); err != nil {
		return err
	}
	for i := range t.l.topics {
		t.l.run(func() { t.l.catchUp(t.l.topics[i], t.seed+uint64(i)) })
	}
	return nil
}

// mayLose reports whether a power cut may have taken acknowledged records of a
// topic.
func (t *torture) mayLose(id wire.TopicID) bool {
	for _, topic := range t.l.topics {
		if topic.id == id {
			return topic.flush != "sync" && t.losses.any.Load()
		}
	}
	return false
}

// recoverLimit is how long anything may take that has to come by itself.
const recoverLimit = 30 * time.Second

// await polls ok for at most limit. It fails if a broker exits meanwhile.
func (t *torture) await(ctx context.Context, limit time.Duration, what string, ok func() bool) error {
	late, stop := countdown(limit)
	defer stop()
	for !ok() {
		for _, n := range t.nodes {
			if n.p != nil && n.exited() {
				return fmt.Errorf("waiting for %s: node %d exited: %w", what, n.id, n.p.Err)
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-late:
			return fmt.Errorf("waited %v for %s", limit, what)
		case <-time.After(pollInterval):
		}
	}
	return nil
}
