package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

// minSeconds is the shortest run at a fixed rate, since measure.Pace leaves out the first second.
const minSeconds = 2

// A report runs the rounds, and collects their samples.
type report struct{ measure.Report }

// A load is a number of records of one size in bytes.
type load struct {
	topic         string
	records, size int
	rate          int // per second; 0: unlimited
}

// An outcome is what a client saw. Latencies are set at a fixed rate only.
type outcome struct {
	rate                    float64 // records per second
	p50, p99, p999, longest time.Duration
}

type driver interface {
	produce(context.Context, load) (outcome, error)
	consume(context.Context, load) (outcome, error)
}

// A setup is a system with one of its clients.
type setup struct {
	*cluster
	system system
	client string
	driver
}

func (s setup) String() string { return s.system.String() + ", " + s.client }

// measure runs every load on each setup in turn, so that changes of the machine
// affect all alike. Without -loads, the first setup is Kafka's, and the second has the same client.
func (r *report) measure(ctx context.Context, o options, setups []setup) error {
	if o.queue > 0 {
		return r.measureQueue(ctx, o, setups[0], setups[1])
	}
	if o.loads != nil {
		return r.measureOrders(ctx, o, setups)
	}
	kafkas := slices.DeleteFunc(slices.Clone(setups), func(s setup) bool { return s.cluster != setups[0].cluster })
	minRuns := (warmUpMB/o.volumeMB + len(kafkas) - 1) / len(kafkas)
	for _, size := range []int{1024, 100} {
		l := load{records: o.volumeMB * 1e6 / size, size: size}
		for _, s := range kafkas {
			if err := r.warmUp(ctx, s, l, minRuns); err != nil {
				return err
			}
		}
		minRuns = 0
		for i := range o.rounds * len(setups) {
			if err := r.throughput(ctx, setups[i%len(setups)], l); err != nil {
				return err
			}
		}
	}
	for _, s := range slices.Repeat(kafkas, 3) { // small requests warm other code
		if err := new(report).latency(ctx, s, 0); err != nil {
			return err
		}
	}
	for i := range o.rounds * len(setups) {
		if err := r.latency(ctx, setups[i%len(setups)], o.warmUp); err != nil {
			return err
		}
	}
	return errors.Join(r.conclude(ctx, setups[0]), r.conclude(ctx, setups[1]))
}

// warmUpMB is the least volume that a new JVM gets. Its cost falls in steps, and
// an early plateau looks steady at twice the final cost.
const warmUpMB = 10_000

// warmUp repeats a load until the JVM's compiler has stopped making it cheaper.
func (r *report) warmUp(ctx context.Context, s setup, l load, minRuns int) error {
	maxRuns := minRuns + 20
	var runs report
	for n := 1; n <= maxRuns; n++ {
		if err := runs.throughput(ctx, s, l); err != nil {
			return err
		}
		if n >= minRuns && steady(runs.Samples(cpuFigure("produce", l), s.String())) && steady(runs.Samples(cpuFigure("consume", l), s.String())) {
			r.Notes = append(r.Notes, fmt.Sprintf("At %d B, Kafka's CPU per GB was steady after %d warm-up runs with %s.", l.size, n, s.client))
			return nil
		}
	}
	r.Notes = append(r.Notes, fmt.Sprintf("At %d B, Kafka's CPU per GB was still falling after %d warm-up runs with %s.", l.size, maxRuns, s.client))
	return nil
}

// steady reports whether the last two costs stay within 5% of the best before
// them, or above it.
func steady(costs []float64) bool {
	n := len(costs) - 2
	return n > 0 && slices.Min(costs[n:]) >= 0.95*slices.Min(costs[:n])
}

func cpuFigure(verb string, l load) string {
	return fmt.Sprintf("%s %d B, broker CPU s/GB", verb, l.size)
}

func (r *report) throughput(ctx context.Context, s setup, l load) error {
	run := func(verb string, f func(context.Context, load) (outcome, error)) error {
		before, err1 := total(s.cluster, measure.BrokerCPU)
		o, err2 := f(ctx, l)
		after, err3 := total(s.cluster, measure.BrokerCPU)
		cost, rate := (after-before).Seconds()*1e9/float64(l.records*l.size), o.rate*float64(l.size)/1e6
		r.Add(cpuFigure(verb, l), s.String(), cost)
		r.Add(fmt.Sprintf("%s %d B, MB/s", verb, l.size), s.String(), rate)
		log.Printf("%v: %s %d B: %.0f MB/s, %.3f s/GB", s, verb, l.size, rate, cost)
		return errors.Join(err1, err2, err3)
	}
	return s.withTopic(ctx, plainTopic, func(topic string) error {
		l.topic = topic
		if err := run("produce", s.produce); err != nil {
			return err
		}
		syscall.Sync() // or flushing would count as the cost of consuming
		return run("consume", s.consume)
	})
}

func (r *report) latency(ctx context.Context, s setup, warmUpSeconds int) error {
	return s.withTopic(ctx, plainTopic, func(topic string) error {
		if warmUpSeconds > 0 {
			if _, err := s.produce(ctx, load{topic, warmUpSeconds * s.rate, 100, s.rate}); err != nil {
				return err
			}
		}
		o, err := s.produce(ctx, load{topic, 4 * s.rate, 100, s.rate})
		r.Add(fmt.Sprintf("ack P50 at %d/s, ms", s.rate), s.String(), o.p50.Seconds()*1e3)
		r.Add(fmt.Sprintf("ack P99 at %d/s, ms", s.rate), s.String(), o.p99.Seconds()*1e3)
		return err
	})
}

// conclude notes the memory used, then kills a broker that leads a third of the
// partitions.
func (r *report) conclude(ctx context.Context, s setup) error {
	peak, err := total(s.cluster, measure.PeakBytes)
	r.Add("peak resident MB per broker", s.String(), float64(peak)/1e6/float64(len(s.brokers)))
	if err != nil || s.replicas == 1 || !s.failure {
		return err
	}
	topic, err := s.newTopic(ctx, plainTopic)
	if err != nil {
		return err
	}
	defer time.AfterFunc(2*time.Second, func() { s.brokers[0].Process.Kill() }).Stop()
	o, err := s.produce(ctx, load{topic, 4000, 100, 1000})
	r.Add("longest write after kill -9, ms", s.String(), o.longest.Seconds()*1e3)
	return err
}
