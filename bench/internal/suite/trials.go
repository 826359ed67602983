//go:build linux

package suite

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/text/units"
)

// An outcome is what one run of one side measured: a result, and what a result
// has no place for.
type outcome struct {
	loadgen.Result
	each    float64       // bytes of the broker's memory for each of something
	start   time.Duration // after a clean stop, until it was ready
	restart time.Duration // after a kill
	held    float64       // bytes of memory of a broker just started
}

// usualCache bytes of page cache are enough for a short run.
const usualCache = 3 << 30

// A side runs an engine or a baseline once.
type side func(ctx context.Context, s *suite) (*outcome, error)

// A trial is a workload and the baseline it is compared with. The two are run in
// turn.
type trial struct {
	section, name    string
	against          string                     // what the baseline is
	baseline, engine side                       // without a baseline the figures stand for themselves
	baselineFor      func(engine *outcome) side // instead of baseline, if its load is one that the engine finds
	figures          []figureOf
	takes            time.Duration // about, for one pair
	pairs            int           // at most, unless they leave a doubt; 0: as many as the suite makes
	caches           int64         // bytes of the page cache that a run fills; 0: usualCache
	stores           int64         // bytes of the disk that a pair fills, about; 0: as many as it caches
	quick            bool          // part of the smoke form
}

// space returns how many bytes of the disk must be free for a pair.
func (t *trial) space() int64 { return cmp.Or(t.stores, t.caches, usualCache) }

// The figures that many trials have.

func throughput(floor, target float64) figureOf {
	return figureOf{name: "throughput", unit: "MB/s", higher: true, floor: floor, target: target, of: func(r *outcome) *float64 { return &r.MBPerSecond }}
}

func brokerCPU(floor, target float64) figureOf {
	return figureOf{name: "broker CPU", unit: "s/GB", floor: floor, target: target, of: func(r *outcome) *float64 { return r.BrokerCPUPerGB }}
}

func sentRate() figureOf {
	return figureOf{name: "sent rate", unit: "of asked", higher: true, floor: 0.999, target: 0.999, absolute: true, of: func(r *outcome) *float64 {
		if r.AskedRate == nil {
			return nil
		}
		return loadgen.Ratio(r.RecordsPerSecond, float64(*r.AskedRate))
	}}
}

func latencyAt(name string, floor, target float64, of func(*loadgen.Latency) float64) figureOf {
	return figureOf{name: name, unit: "µs", floor: floor, target: target, of: func(r *outcome) *float64 {
		if r.Latency == nil {
			return nil
		}
		return loadgen.Ratio(of(r.Latency), 1)
	}}
}

func p50(l *loadgen.Latency) float64  { return l.P50 }
func p99(l *loadgen.Latency) float64  { return l.P99 }
func p999(l *loadgen.Latency) float64 { return l.P999 }

// inMillis turns microseconds into milliseconds.
func (f figureOf) inMillis() figureOf {
	of := f.of
	f.unit, f.of = "ms", func(r *outcome) *float64 {
		v := of(r)
		if v == nil {
			return nil
		}
		return loadgen.Ratio(*v, 1e3)
	}
	return f
}

// itself has floor and target be of the figure, not of its ratio to the baseline.
func (f figureOf) itself() figureOf {
	f.absolute = true
	return f
}

// drawn has the seconds of the figure's runs kept, and shown by c.
func (f figureOf) drawn(c course) figureOf {
	f.course = c
	return f
}

const (
	sectionProduce = "Produce"
	sectionConsume = "Consume"
	sectionLatency = "Latency"
	sectionSync    = "Flush before every acknowledgement"
	sectionCrowd   = "Many readers, connections and partitions"
	sectionSteady  = "Steady state"
	sectionRestart = "Restart"
	sectionLong    = "Long runs"
)

// trials returns what `bench suite` runs, in order.
func trials() []trial {
	var ts []trial
	for _, batch := range []int64{16 << 10, 64 << 10, 1 << 20} {
		for _, record := range []int64{100, 1 << 10} {
			for _, partitions := range []int{1, 12} {
				ts = append(ts, produceTrial(shape{record, batch, partitions}))
			}
		}
	}
	for _, record := range []int64{100, 1 << 10} {
		for _, consumers := range []int{1, 10} {
			ts = append(ts, consumeTrial(record, consumers))
		}
	}
	ts = append(ts, replicatedTrial(shape{100, 64 << 10, 12}), replicatedTrial(shape{1 << 10, 64 << 10, 12}), orderCentreTrial())
	ts = append(ts, latencyTrials()...)
	ts = append(ts, openLoops(30*time.Second)...)
	ts = append(ts, syncTrials()...)
	return append(ts, crowdTrials()...)
}

// longTrials returns what `bench suite --long` runs.
func longTrials() []trial {
	orders := openLoop(flow{record: 100, rate: 1_000_000, linger: time.Millisecond, orders: true}, time.Minute)
	all := append(openLoops(5*time.Minute), orders, coldTrial(), shedTrial(), sustainedTrial(), scaleTrial(), idlePartitionsTrial(), soakTrial(),
		parkedTrial(sectionLong, 20, 10*time.Second))
	return append(all, greedyTrials()...)
}

// windows is how many batches of a size are in flight: enough that neither side
// waits for the other, few enough that their bytes stay in the caches.
var windows = map[int64]int64{16 << 10: 16, 64 << 10: 8, 1 << 20: 3}

// inFlight is how many batches of one partition a producer has on their way at
// most, so a baseline with one partition has no more.
const inFlight = 5

// flushBytes is how many new bytes of a partition a broker brings to disk at the
// latest, if no second has passed, and so what a baseline has to.
const flushBytes = 64 << 20

// windowBytes is what --window must be for so many batches to be in flight.
func windowBytes(record, batch, batches int64) string {
	l := loadgen.Load{Size: record, Batch: batch}
	return loadgen.Text(batches * max(batch/(l.RecordBytes()+8), 1) * l.Cost())
}

// valueShare is the part of a probe's batches that is the values of their records.
func valueShare(record, batch int64) float64 {
	b := baseline.BuildBatch(make([]byte, batch), baseline.SampleValue(int(record)))
	n, err := baseline.Walk(b)
	if err != nil {
		panic(fmt.Sprintf("BUG: the probe's own batch: %v", err))
	}
	return float64(int64(n)*record) / float64(len(b))
}

// valuesOf turns a probe's round, which counts whole batches, into one
// that counts the records' values as the engine's does.
func valuesOf(r baseline.Round, record, batch int64) *outcome {
	share := valueShare(record, batch)
	return &outcome{MBPerSecond: r.MBPerSecond * share, BrokerCPUPerGB: loadgen.Ratio(r.ServerCPU, share), Latency: &loadgen.Latency{P50: r.P50, P99: r.P99, P999: r.P999}}
}

// A shape is what load and baseline have in common.
type shape struct {
	record, batch int64
	partitions    int
}

func (a shape) flags(more ...string) []string {
	return append([]string{"--size", loadgen.Text(a.record), "--batch", loadgen.Text(a.batch), "--partitions", loadgen.Text(a.partitions)}, more...)
}

func (a shape) String() string {
	return fmt.Sprintf("%s, batches of %s, %s", loadgen.Spaced(a.record), loadgen.Spaced(a.batch), loadgen.Plural(a.partitions, "partition"))
}

func produceTrial(a shape) trial {
	window := windows[a.batch]
	baselineWindow := window
	if a.partitions == 1 {
		baselineWindow = min(window, inFlight)
	}
	bytes := min(max(a.batch*12<<10, 400e6), 1e9)
	low, target, cpuTarget := 0.6, 0.85, 1.25
	if a.batch == 16<<10 {
		low, target, cpuTarget = 0.5, 0.7, 1.4
	}
	return trial{
		section: sectionProduce, name: a.String(), against: "receive, verify, one write per read, background flush",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.Produce(ctx, s.dir, int(a.batch), int(a.record), int(baselineWindow), 1, int64(a.partitions)*flushBytes, s.scaled(bytes))
			return valuesOf(r, a.record, a.batch), err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			// A run is short beside a flush, which comes by bytes: both begin after as many.
			warm := baseline.Task{Bytes: s.scaled(bytes)}.WarmUp()
			return s.bench(ctx, "produce", a.flags("--acks", "1", "--window", windowBytes(a.record, a.batch, window),
				"--warm-up-records", loadgen.Text(warm/a.record), "--records", loadgen.Text(s.scaled(bytes)/a.record))...)
		},
		figures: []figureOf{throughput(low, target), brokerCPU(2, cpuTarget)},
		takes:   4 * time.Second, quick: a.batch == 64<<10 && a.partitions == 12,
	}
}

func consumeTrial(record int64, consumers int) trial {
	a := shape{record, 64 << 10, 12}
	const fetch, bytes = 1 << 20, 4e9
	return trial{
		section: sectionConsume, name: fmt.Sprintf("%s, %s", loadgen.Plural(consumers, "consumer"), a), against: "sendfile of a cached file, check and decode",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.Consume(ctx, s.dir, fetch, int(record), consumers, s.scaled(bytes))
			return valuesOf(r, record, baseline.BacklogBatch), err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			// Warm is a backlog that was read once: what the host of a virtual machine took
			// of it meanwhile comes from the disk, and the broker checks it before it sends it.
			return s.bench(ctx, "consume", a.flags("--consumers", loadgen.Text(consumers), "--backlog", loadgen.Text(s.scaled(1<<30)), "--warm-up", s.lasting(1500*time.Millisecond),
				"--duration", s.lasting(2*time.Second))...)
		},
		figures: []figureOf{throughput(0.5, 0.7), brokerCPU(2.5, 1.5)},
		takes:   8 * time.Second, quick: consumers == 1,
	}
}

func latencyTrials() []trial {
	return []trial{{
		section: sectionLatency, name: "one record of 100 B in flight, acks=1", against: "round trip of 100 bytes",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) { return pinged(ctx, s.scaled(40_000)) },
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", "--one", "--size", "100", "--acks", "1", "--warm-up", "500ms", "--records", loadgen.Text(s.scaled(40_000)))
		},
		figures: []figureOf{latencyAt("P50", 3, 1.8, p50), latencyAt("P99", 4, 2.5, p99)}, takes: 7 * time.Second, quick: true,
	}, endToEnd("", "--partitions", "1"), endToEnd(" to any of 12 partitions", "--partitions", "12", "--keys", "1000")}
}

func endToEnd(where string, flags ...string) trial {
	return trial{
		section: sectionLatency, name: "end to end to a parked consumer on an idle broker, 100 B" + where,
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "e2e", append([]string{"--size", "100", "--acks", "1", "--warm-up", "500ms", "--records", loadgen.Text(s.scaled(20_000))}, flags...)...)
		},
		figures: []figureOf{latencyAt("P50", 200, 110, p50)}, takes: 5 * time.Second, pairs: 3, quick: true,
	}
}

func pinged(ctx context.Context, n int64) (*outcome, error) {
	r, err := baseline.Ping(ctx, 100, int(n))
	return &outcome{Latency: &loadgen.Latency{P50: r.P50, P99: r.P99}}, err
}

// A flow is a load at a rate.
type flow struct {
	record, rate int64         // bytes, and records a second
	linger       time.Duration // 0: batches of rateBatch; else of all that falls due meanwhile
	orders       bool          // records have keys and headers, as the events of orders have
}

const rateBatch = 64 << 10

const orderKeys = 100_000

func (f flow) flags() (flags []string) {
	if f.linger > 0 {
		flags = append(flags, "--linger", units.FormatDuration(f.linger), "--batch", "1MiB")
	}
	if f.orders {
		flags = append(flags, "--keys", loadgen.Text(orderKeys), "--headers")
	}
	return flags
}

// carried returns a record's bytes, those of key and headers included.
func (f flow) carried() int64 {
	if !f.orders {
		return f.record
	}
	l := loadgen.Load{Size: f.record, Keys: orderKeys, Headers: true}
	return l.Carried()
}

// batch returns how many bytes a batch has, about.
func (f flow) batch() int64 {
	if f.linger == 0 {
		return rateBatch
	}
	return max(f.carried()*f.rate*int64(f.linger+loadgen.Tick)/int64(time.Second), rateBatch)
}

// openLoops are those of the suite. The one of 256 MB/s lingers, which counts in its
// latency: a request and a fetch each millisecond never let a processor rest.
func openLoops(lasts time.Duration) []trial {
	return []trial{
		openLoop(flow{record: 100, rate: 1_000_000}, lasts),
		openLoop(flow{record: 1 << 10, rate: 250_000, linger: time.Millisecond}, lasts),
	}
}

// openLoop asks for a rate while consumers follow and segments roll and expire. Its
// times must be kept whatever the machine is; the baseline, the same bytes at the same
// rate into one file that nobody reads, says whether it lets anybody keep them.
func openLoop(f flow, lasts time.Duration) trial {
	// Nothing of the baseline's file expires, so it cannot go on as long. But of a few seconds one
	// stop of the machine would be the P99.
	const baselineBytes = 2 << 30
	baselineLasts := max(lasts/10, time.Duration(baselineBytes/(f.carried()*f.rate))*time.Second)
	name := fmt.Sprintf("%s records/s of %s asked for", loadgen.Thousands(f.rate), loadgen.Spaced(f.record))
	if f.orders {
		name += ", with keys and two headers"
	}
	if f.linger > 0 {
		name += ", linger " + units.FormatDuration(f.linger)
	}
	t := trial{
		section: sectionLatency, name: name + ", 12 partitions, 1 tail, " + units.FormatDuration(lasts),
		against: "receive, verify, one write per read, same rate, background flush",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			f := f
			f.rate = s.slowed(f.rate)
			r, err := probeFlow(ctx, s.dir, f, s.shortened(baselineLasts))
			return valuesOf(r, f.carried(), f.batch()), err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", append(f.flags(), "--rate", loadgen.Text(s.slowed(f.rate)), "--size", loadgen.Text(f.record), "--partitions", "12", "--acks", "1", "--tails", "1",
				"-c", "segment.bytes=64MiB", "-c", "retention.bytes=256MiB", "--warm-up", "2s", "--duration", s.lasting(lasts))...)
		},
		figures: []figureOf{
			sentRate(),
			latencyAt("ack P99", 10, 5, p99).inMillis().itself(), latencyAt("ack P99.9", 50, 20, p999).inMillis().itself()},
		takes: lasts + baselineLasts + 10*time.Second, pairs: 1, caches: 8 << 30, quick: f.linger == 0 && lasts < time.Minute,
	}
	if lasts >= time.Minute {
		t.section = sectionLong
	}
	return t
}

func syncTrials() []trial {
	const record, batch = 100, 64 << 10
	flushed := func(partitions, producers int, window int64) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", shape{record, batch, partitions}.flags("--flush", "sync", "--producers", loadgen.Text(producers),
				"--window", windowBytes(record, batch, window), "--warm-up", "500ms", "--duration", s.lasting(2*time.Second))...)
		}
	}
	return []trial{{
		section: sectionSync, name: "one record of 100 B in flight", against: "fdatasync of 4 KiB, and a round trip of 100 bytes",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := pinged(ctx, s.scaled(10_000))
			if err != nil {
				return nil, err
			}
			disk, err := baseline.Sync(ctx, s.dir, 4<<10, int(s.scaled(2_000)))
			r.Latency.P50 += disk.P50
			return r, err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", "--one", "--flush", "sync", "--size", "100", "--warm-up", "500ms", "--records", loadgen.Text(s.scaled(4_000)))
		},
		figures: []figureOf{latencyAt("P50", 1.6, 1.2, p50)}, takes: 6 * time.Second, quick: true,
	}, {
		section: sectionSync, name: "8 batches of 64 KiB in flight, 2 producers, 1 partition", against: "receive, check, write, fdatasync, receiving while syncing",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.SyncProduce(ctx, s.dir, batch, record, 4, 2, s.scaled(600e6))
			return valuesOf(r, record, batch), err
		},
		engine:  flushed(1, 2, 4),
		figures: []figureOf{throughput(0.4, 0.8)}, takes: 8 * time.Second,
	}, {
		section: sectionSync, name: "16 partitions, 8 batches of 64 KiB in flight for each", against: "one partition, 8 batches in flight",
		baseline: flushed(1, 2, 4), engine: flushed(16, 2, 64),
		figures: []figureOf{throughput(0.5, 0.9)}, takes: 8 * time.Second,
	}}
}

// probeFlow runs the produce baseline over one connection for batches that fall due at a rate, from
// which time on their acknowledgements are waited for.
func probeFlow(ctx context.Context, dir string, f flow, lasts time.Duration) (baseline.Round, error) {
	return baseline.RunProduce(ctx, "produce server", f.task(dir, lasts))
}

// task is the flow's for its probe. It has the window of a load at a rate and lingers as
// that does, and flushes twelve times a second, as twelve partitions do in turn.
func (f flow) task(dir string, lasts time.Duration) baseline.Task {
	batch := f.batch()
	rate := int64(float64(f.rate*f.carried()) / valueShare(f.carried(), batch))
	return baseline.Task{Dir: dir, Batch: int(batch), Record: int(f.carried()), Window: int(loadgen.MaxWindow / batch), Conns: 1,
		Flush: rate / 12, Rate: rate, Linger: f.linger, Bytes: rate * int64(lasts/time.Second)}
}
