//go:build linux

package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/testkit/launch"
)

// crowdTrials are those with many of something, and those that look at the
// broker's own economy.
func crowdTrials() []trial {
	steadily := func(ctx context.Context, s *suite) (*outcome, error) {
		return s.bench(ctx, "produce", "--size", "100", "--partitions", "12", "--rate", "1000000", "--acks", "1", "--warm-up", "2s", "--duration", s.lasting(15*time.Second))
	}
	reading := func(readers int64) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			backlog := []string{"consume", "--topic", "backlog", "--size", "1KiB", "--backlog", loadgen.Text(s.scaled(256 << 20)), "--warm-up", "0s"}
			return company{
				before: append(slices.Clip(backlog), "--duration", "1s"),
				others: when(readers > 0, append(slices.Clip(backlog), "--consumers", loadgen.Text(readers), "--duration", s.lasting(8*time.Second))),
			}.beside(ctx, s, []string{"produce", "--topic", "tail", "--size", "100", "--rate", "1000", "--warm-up", "2s", "--duration", s.lasting(4 * time.Second)})
		}
	}
	conns := idleConnections()
	return []trial{manyProducersTrial(), parkedTrial(sectionCrowd, 1000, 4*time.Second), {
		section: sectionCrowd, name: "1,000 records/s while 100 readers read a cached backlog of 256 MiB", against: "the same with none",
		baseline: reading(0), engine: reading(100),
		figures: []figureOf{latencyAt("ack P99", 3, 1.5, p99)}, takes: 18 * time.Second, pairs: 3,
	}, {
		section: sectionCrowd, name: loadgen.Thousands(int64(conns)) + " idle connections",
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "idle", "--connections", loadgen.Text(s.scaled(int64(conns))), "--duration", "2s")
		},
		figures: []figureOf{{name: "broker memory each", unit: "KiB", floor: 6, target: 4, of: func(r *outcome) *float64 {
			if r.Idle == nil {
				return nil
			}
			return loadgen.Ratio(r.Idle.BytesEach, 1024)
		}}}, takes: 10 * time.Second, pairs: 1,
	}, {
		section: sectionSteady, name: "1,000,000 records/s of 100 B, 12 partitions",
		engine: steadily,
		figures: []figureOf{
			{name: "broker heap allocations", unit: "a batch", floor: 2, target: 1, of: func(r *outcome) *float64 { return r.BrokerAllocsPerBatch }},
			collecting()},
		takes: 20 * time.Second, pairs: 1,
	}, {
		section: sectionSteady, name: "reading a cached backlog, 1 consumer, 100 B",
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "consume", "--size", "100", "--partitions", "12", "--backlog", loadgen.Text(s.scaled(1<<30)), "--warm-up", "1s", "--duration", s.lasting(8*time.Second))
		},
		figures: []figureOf{
			{name: "broker heap allocations", unit: "a MiB", floor: 2, target: 0.1, of: func(r *outcome) *float64 { return r.BrokerAllocsPerMiB }},
			collecting()},
		takes: 12 * time.Second, pairs: 1,
	}, {
		section: sectionRestart, name: "kill -9 with 1 GiB above the recovery point", against: "fdatasync, drop, read and check of 1 GiB",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.Reread(ctx, s.dir, s.scaled(1<<30))
			seconds := loadgen.Over(float64(s.scaled(1<<30))/1e6, r.MBPerSecond)
			return &outcome{restart: time.Duration(seconds * float64(time.Second))}, err
		},
		engine:  restartAfterKill,
		figures: []figureOf{{name: "time until it is ready", unit: "s", floor: 2.5, target: 1.5, of: func(r *outcome) *float64 { return loadgen.Ratio(r.restart.Seconds(), 1) }}},
		takes:   9 * time.Second, pairs: 3, quick: true,
	}}
}

// parkedTrial writes at a rate to a partition at whose end a thousand readers wait. They
// are of another process, so that what wakes them takes no turn of the producer's.
func parkedTrial(section string, rate int64, lasts time.Duration) trial {
	parked := func(readers int64) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			follow := []string{"consume", "--follow", "--topic", "bench", "--consumers", loadgen.Text(readers), "--warm-up", "0s", "--duration", s.lasting(lasts + 3*time.Second)}
			return company{others: when(readers > 0, follow), parked: readers}.beside(ctx, s,
				[]string{"produce", "--topic", "bench", "--size", "100", "--rate", loadgen.Text(rate), "--warm-up", "2s", "--duration", s.lasting(lasts)})
		}
	}
	return trial{
		section: section, name: loadgen.Thousands(rate) + " records/s to a partition with 1,000 parked readers", against: "the same with none",
		baseline: parked(0), engine: parked(1000),
		figures: []figureOf{latencyAt("ack P99", 3, 1.5, p99).drawn((*loadgen.Result).LatencyOverTime)}, takes: 2*lasts + 8*time.Second, pairs: 3,
	}
}

// collecting is the garbage collector's share of the broker's CPU time.
func collecting() figureOf {
	return figureOf{name: "collector's share of broker CPU", unit: "%", floor: 3, target: 1, of: func(r *outcome) *float64 { return loadgen.Percent(r.BrokerGCShare) }}
}

// idleConnections is 15,000, or as many as descriptors allow.
func idleConnections() int {
	files, err := host.MaxOpenFiles()
	if err != nil {
		return 1000
	}
	return int(min(15_000, max(files-2000, 100)))
}

// when returns the others of a company: those given, if any at all.
func when(any bool, others ...[]string) [][]string {
	if !any {
		return nil
	}
	return others
}

// A company is what goes on at a broker while a workload is measured there.
type company struct {
	serve  []string   // more flags of the broker
	before []string   // a workload that prepares it; nil: none
	others [][]string // workloads that go on for longer
	parked int64      // so many of their fetches wait when the measured one begins
}

// beside runs a workload in that company, on a broker of their own.
func (c company) beside(ctx context.Context, s *suite, own []string) (r *outcome, err error) {
	var b *cluster.Process
	var dir string
	if host.Separate(func() { b, dir, err = s.broker(c.serve...) }) {
		defer host.Rejoin()
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.Stop(), os.RemoveAll(dir)) }()
	run := func(args []string) (*outcome, error) {
		return s.bench(ctx, args[0], append([]string{"--server", b.Addr, "--broker-http", b.HTTP, "--broker-pid", loadgen.Text(b.PID)}, args[1:]...)...)
	}
	if c.before != nil {
		if _, err := run(c.before); err != nil {
			return nil, err
		}
	}
	var going sync.WaitGroup
	present, left := context.WithCancel(ctx)
	defer left()
	errs := make([]error, len(c.others))
	for i, other := range c.others {
		going.Go(func() {
			defer left()
			_, errs[i] = run(other)
		})
	}
	if err = awaitParked(present, b.HTTP, c.parked); err == nil {
		r, err = run(own)
	}
	going.Wait()
	return r, errors.Join(append(errs, err)...)
}

// awaitParked returns once a broker, whose view is at addr, has at least n fetches parked.
// Readers come one after the other, and beside writes, each of which wakes all that are
// there, the last of a thousand come seconds late.
func awaitParked(ctx context.Context, addr string, n int64) error {
	for parked := int64(0); parked < n; {
		host.Pause(ctx, 20*time.Millisecond)
		page, err := loadgen.ReadPage(ctx, addr)
		if err != nil {
			return fmt.Errorf("%d of %d readers were parked: %w", parked, n, err)
		}
		parked = int64(page["teralog_parked_fetches"])
	}
	return nil
}

// restartAfterKill fills a log, kills the broker, and times a start that finds none of
// it flushed.
func restartAfterKill(ctx context.Context, s *suite) (r *outcome, err error) {
	b, dir, err := s.broker()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.Stop(), os.RemoveAll(dir)) }()
	const record = 1 << 10
	records := s.scaled(1<<30) / record
	r, err = s.bench(ctx, "produce", "--server", b.Addr, "--broker-pid", loadgen.Text(b.PID), "--size", loadgen.Text(record), "--batch", loadgen.Text(1<<20), "--partitions", "1", "--acks", "1",
		"-c", "segment.bytes=2047MiB", "-c", "flush.bytes=8GiB", "-c", "flush.interval=1h", "--warm-up", "0s", "--records", loadgen.Text(records))
	if err != nil {
		return nil, err
	}
	if r.restart, err = s.restart(b, dir, func() error { return errors.Join(b.Kill(), unflush(filepath.Join(dir, "data"))) }); err != nil {
		return nil, err
	}
	c, err := client.New(client.Options{Servers: []string{b.Addr}, Name: "teralog-suite"})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	did, err := c.Recovery(ctx)
	if err != nil {
		return nil, err
	}
	if !strings.Contains(strings.Join(did, "\n"), fmt.Sprintf("offsets 0 to %d, recovery point 0,", records)) {
		return nil, fmt.Errorf("the start did not scan all %d records: %q", records, did)
	}
	ends, err := c.Offsets(ctx, "bench", client.End())
	if err == nil && int64(ends[0].Offset) != records {
		err = fmt.Errorf("%d records were acknowledged, %d are there after a kill", records, ends[0].Offset)
	}
	return r, err
}

// unflush takes back the head start that a killed broker has over the baseline: whatever
// its topic says, it makes a recovery point each second, and flushes for that.
func unflush(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, "topics", "bench", "*", "*.log"))
	if err != nil || len(names) == 0 {
		return errors.Join(fmt.Errorf("no log in %s", dir), err)
	}
	for _, name := range names {
		if err := rewrite(name); err != nil {
			return err
		}
	}
	return os.RemoveAll(filepath.Join(dir, "recovery-points"))
}

// rewrite replaces a file by a copy of which the disk has nothing yet.
func rewrite(name string) error {
	old, err := os.Open(name)
	if err != nil {
		return err
	}
	defer old.Close()
	size, err := old.Seek(0, io.SeekEnd)
	if err = errors.Join(err, os.Remove(name)); err != nil { // a rename over it would have the copy written
		return err
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if err = baseline.Reserve(f, size); err == nil {
		_, err = io.CopyBuffer(io.NewOffsetWriter(f, 0), io.NewSectionReader(old, 0, size), make([]byte, baseline.WriteChunk))
	}
	return errors.Join(err, f.Close())
}

// The long ones.

// greedyTrials measure what is left to others beside somebody who takes all he
// can, and far more than he may.
func greedyTrials() []trial {
	steadily := func(s *suite) []string {
		return []string{"produce", "--topic", "steady", "--producers", "49", "--size", "100", "--rate", "1000", "--warm-up", "2s", "--duration", s.lasting(6 * time.Second)}
	}
	flood := func(s *suite, more ...string) []string {
		return append([]string{"produce", "--topic", "flood", "--size", "1KiB", "--batch", loadgen.Text(64 << 10), "--warm-up", "0s", "--duration", s.lasting(10 * time.Second)}, more...)
	}
	connection := func(greedy bool) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			return company{serve: []string{"--connection-bytes", "4MiB"}, others: when(greedy, flood(s))}.beside(ctx, s, steadily(s))
		}
	}
	tenant := func(greedy bool) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			addr := launch.Address(0, 1)
			backlog := []string{"consume", "--topic", "backlog", "--size", "1KiB", "--backlog", loadgen.Text(s.scaled(256 << 20)), "--warm-up", "0s"}
			lagging := append(slices.Clip(backlog), "--server", addr, "--consumers", "100", "--duration", s.lasting(10*time.Second))
			return company{
				serve:  []string{"--tenants", "batch@" + addr + " bytes=4MiB"},
				before: append(slices.Clip(backlog), "--duration", "1s"),
				others: when(greedy, flood(s, "--server", addr, "--producers", "10"), lagging),
			}.beside(ctx, s, steadily(s))
		}
	}
	return []trial{{
		section: sectionLong, name: "1,000 records/s of 49 producers beside a greedy connection held to 4 MiB/s", against: "the same without it",
		baseline: connection(false), engine: connection(true),
		figures: []figureOf{latencyAt("ack P99", 3, 1.5, p99)}, takes: 26 * time.Second, pairs: 3,
	}, {
		section: sectionLong, name: "1,000 records/s of 49 producers beside 10 greedy ones and 100 lagging readers, a tenant held to 4 MiB/s", against: "the same without them",
		baseline: tenant(false), engine: tenant(true),
		figures: []figureOf{latencyAt("ack P99", 3, 1.5, p99)}, takes: 30 * time.Second, pairs: 3,
	}}
}

func coldTrial(flags ...string) trial {
	const part = 15 * time.Second
	of := func(name, unit string, higher bool, floor, target float64, of func(*loadgen.Backlog) *float64) figureOf {
		return figureOf{name: name, unit: unit, higher: higher, floor: floor, target: target, absolute: true, of: func(r *outcome) *float64 {
			if r.Backlog == nil {
				return nil
			}
			return of(r.Backlog)
		}}
	}
	return trial{
		section: sectionLong, name: "cold backlog of 10 GiB read while producing at half speed, 1 KiB",
		against: "a file read and summed, beside receive, check and write at the same rate",
		baselineFor: func(engine *outcome) side {
			return func(ctx context.Context, s *suite) (*outcome, error) {
				later := 2 * *engine.AskedRate << 10 * int64(part/time.Second) // what the engine wrote to find its full speed
				f, err := baseline.ColdFile(ctx, s.dir, s.scaled(10<<30), s.scaled(later))
				if err != nil {
					return nil, err
				}
				defer f.Close()
				// Such large writes take huge pages, and the kernel may then compact what was warm.
				release, err := s.warm(ctx, later)
				if err != nil {
					return nil, err
				}
				defer release()
				b, err := baseline.Cold(ctx, f, s.scaled(10<<30), func() (baseline.Round, error) {
					return probeFlow(ctx, s.dir, flow{record: 1 << 10, rate: *engine.AskedRate}, s.shortened(part))
				})
				if err != nil {
					return nil, err
				}
				return &outcome{Backlog: &loadgen.Backlog{Cold: true, Bytes: b.Bytes, Seconds: b.Seconds, MBPerSecond: b.MBPerSecond, P99Ratio: b.P99Ratio}}, nil
			}
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "backlog", append([]string{"--backlog", loadgen.Text(s.scaled(10 << 30)), "--size", "1KiB", "--partitions", "12", "--acks", "1",
				"--warm-up", "2s", "--duration", s.lasting(part)}, flags...)...)
		},
		figures: []figureOf{
			of("read rate", "GB/s", true, 0.4, 1.2, func(b *loadgen.Backlog) *float64 { return loadgen.Ratio(b.MBPerSecond, 1e3) }),
			of("producer's P99 over undisturbed", "times", false, 3, 1.5, func(b *loadgen.Backlog) *float64 { return b.P99Ratio }).drawn((*loadgen.Result).LatencyOverTime),
			of("newest bytes still in memory", "%", true, 80, 95, func(b *loadgen.Backlog) *float64 { return loadgen.Percent(b.TailInCache) })},
		takes: 190 * time.Second, pairs: 3, caches: 16 << 30, stores: 40 << 30,
	}
}

// shedTrial is coldTrial of a topic that leaves little in the page cache, which the baseline
// does not do.
func shedTrial() trial {
	t := coldTrial("-c", "cache.bytes=32MiB")
	t.name, t.against, t.baselineFor = t.name+", cache.bytes=32MiB", "", nil
	t.takes, t.caches = 100*time.Second, usualCache
	return t
}

func sustainedTrial() trial {
	const bytes = 10 << 30 // 8 GiB past where write-back begins on a machine of this size
	return trial{
		section: sectionLong, name: "10 GiB at full speed, 1 KiB, batches of 1 MiB, 12 partitions", against: "buffered writing with paced write-back",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.Paced(ctx, s.dir, s.scaled(bytes))
			return &outcome{MBPerSecond: r.MBPerSecond}, err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", shape{1 << 10, 1 << 20, 12}.flags("--acks", "1", "--warm-up", "0s", "--records", loadgen.Text(s.scaled(bytes)>>10))...)
		},
		figures: []figureOf{throughput(0.4, 0.65)}, takes: 40 * time.Second, pairs: 3, caches: bytes + 1<<30,
	}
}

func scaleTrial() trial {
	// For minutes after thousands of files are deleted ext4 passes over their inodes
	// one by one whenever a file is made, so this run's stay as long as the suite,
	// empty.
	spread := func(partitions int64) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := s.bench(ctx, "produce", shape{100, 16 << 10, int(max(s.scaled(partitions), 12))}.flags("--acks", "1", "--keep", "--warm-up", "3s", "--duration", s.lasting(10*time.Second))...)
			return r, errors.Join(err, emptyFiles(s.dir))
		}
	}
	return trial{
		section: sectionLong, name: "10,000 partitions, 100 B, batches of 16 KiB", against: "12 partitions, equal batches",
		baseline: spread(12), engine: spread(10_000),
		figures: []figureOf{throughput(0.5, 0.7)}, takes: 60 * time.Second, pairs: 3, caches: 10 << 30,
	}
}

// emptyFiles frees what the files below dir take and leaves them there.
func emptyFiles(dir string) error {
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			err = os.Truncate(path, 0)
		}
		return err
	})
}

// idlePartitionsTrial makes a topic of 10,000 partitions, looks at what the
// broker has grown by, and starts it twice: stopped before, and killed.
func idlePartitionsTrial() trial {
	const partitions = 10_000
	return trial{
		section: sectionLong, name: loadgen.Thousands(partitions) + " idle partitions",
		engine: func(ctx context.Context, s *suite) (r *outcome, err error) {
			b, dir, err := s.broker()
			if err != nil {
				return nil, err
			}
			defer func() { err = errors.Join(err, b.Stop(), os.RemoveAll(dir)) }()
			c, err := client.New(client.Options{Servers: []string{b.Addr}, Name: "teralog-suite", RequestTimeout: 5 * time.Minute})
			if err != nil {
				return nil, err
			}
			defer c.Close()
			n := s.scaled(partitions)
			_, before, err := loadgen.ResidentBytes(b.PID)
			if err != nil {
				return nil, err
			}
			if _, err := c.CreateTopic(ctx, client.TopicSpec{Name: "idle", Partitions: int32(n)}); err != nil {
				return nil, err
			}
			_, after, err := loadgen.ResidentBytes(b.PID)
			if err != nil {
				return nil, err
			}
			r = &outcome{each: float64(after-before) / float64(n)}
			if r.start, err = s.restart(b, dir, b.Stop); err != nil {
				return nil, err
			}
			_, held, err := loadgen.ResidentBytes(b.PID)
			if err != nil {
				return nil, err
			}
			r.held = float64(held)
			r.restart, err = s.restart(b, dir, b.Kill)
			return r, err
		},
		figures: []figureOf{
			{name: "broker memory each", unit: "KiB", floor: 40, target: 24, of: func(r *outcome) *float64 { return loadgen.Ratio(r.each, 1024) }},
			{name: "start after a clean stop", unit: "s", floor: 5, target: 5, of: func(r *outcome) *float64 { return known(r.start.Seconds()) }},
			{name: "start after a kill", unit: "s", floor: 5, target: 5, of: func(r *outcome) *float64 { return known(r.restart.Seconds()) }},
			{name: "broker memory after the start", unit: "MB", floor: 400, target: 400, of: func(r *outcome) *float64 { return loadgen.Ratio(r.held, 1e6) }}},
		takes: 60 * time.Second, pairs: 1,
	}
}

// soakTrial loads a broker for ten minutes and compares its memory in the
// second minute with that in the last.
func soakTrial() trial {
	const lasts = 10 * time.Minute
	return trial{
		section: sectionLong, name: "ten minutes of 200,000 records/s of 1 KiB with a tail",
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", "--rate", loadgen.Text(s.slowed(200_000)), "--size", "1KiB", "--partitions", "12", "--acks", "1", "--tails", "1",
				"-c", "segment.bytes=64MiB", "-c", "retention.bytes=256MiB", "--warm-up", "2s", "--duration", s.lasting(lasts))
		},
		figures: []figureOf{
			{name: "broker memory, last minute over second", unit: "times", floor: 1.1, target: 1.02, of: growth, course: (*loadgen.Result).MemoryOverTime},
			{name: "broker heap allocations", unit: "a batch", floor: 2, target: 1, of: func(r *outcome) *float64 { return r.BrokerAllocsPerBatch }}, collecting()},
		takes: lasts + 10*time.Second, pairs: 1,
	}
}

// known returns a figure that is never 0, nil if it is.
func known(v float64) *float64 {
	if v == 0 {
		return nil
	}
	return &v
}

// growth returns the median of the broker's memory in the last tenth of a run over that
// in the second; nil if it was too short.
func growth(r *outcome) *float64 {
	var bytes []float64
	for _, i := range r.Intervals {
		bytes = append(bytes, float64(i.BrokerMemory))
	}
	tenth := len(bytes) / 10
	return known(loadgen.Over(loadgen.SpreadOf(bytes[len(bytes)-tenth:]).Median, loadgen.SpreadOf(bytes[tenth:2*tenth]).Median))
}

// restart ends a broker and starts one on its files, which b is from then on. It
// returns how long the start took.
func (s *suite) restart(b *cluster.Process, dir string, end func() error) (took time.Duration, err error) {
	if err := end(); err != nil {
		return 0, err
	}
	began := time.Now()
	again, err := s.start(dir, "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("start again: %w", err)
	}
	*b = *again
	return time.Since(began), nil
}

// broker starts one for a trial whose parts share it.
func (s *suite) broker(flags ...string) (b *cluster.Process, dir string, err error) {
	dir, err = os.MkdirTemp(s.dir, "broker-")
	if err != nil {
		return nil, "", err
	}
	if b, err = s.start(dir, "127.0.0.1:0", append([]string{"--http", "127.0.0.1:0"}, flags...)...); err != nil {
		return nil, "", errors.Join(fmt.Errorf("start a broker: %w", err), os.RemoveAll(dir))
	}
	return b, dir, nil
}
