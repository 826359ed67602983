//go:build linux

package suite

import (
	"context"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/loadgen"
)

const sectionReplicated = "Three replicas"

// replicatedTrial gives each of three brokers the window that one gets in produceTrial.
func replicatedTrial(a shape) trial {
	const bytes = 600e6
	window := 3 * windows[a.batch]
	task := func(s *suite) baseline.Task {
		return baseline.Task{Dir: s.dir, Batch: int(a.batch), Record: int(a.record), Window: int(window / 3), Files: a.partitions / 3, Flush: flushBytes, Bytes: s.scaled(bytes)}
	}
	return trial{
		section: sectionReplicated, name: a.String() + ", acks=all", against: "three leaders receive, verify, write and forward to two followers, background flush",
		baseline: func(ctx context.Context, s *suite) (*outcome, error) {
			r, err := baseline.ThreeCopies(ctx, task(s))
			return valuesOf(r, a.record, a.batch), err
		},
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", a.flags("--nodes", "3", "--window", windowBytes(a.record, a.batch, window),
				"--warm-up-records", loadgen.Text(task(s).WarmUp()/a.record), "--records", loadgen.Text(s.scaled(bytes)/a.record))...)
		},
		figures: []figureOf{throughput(0.5, 0.7), brokerCPU(2, 1.4)}, takes: 9 * time.Second,
	}
}

func orderCentreTrial() trial {
	f := flow{record: 100, rate: 1_000_000, orders: true}
	return trial{
		section: sectionReplicated, name: "order centre: 1,000,000 records/s of 100 B with keys and two headers, 12 partitions, acks=all, a group reading, 10s",
		engine: func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", append(f.flags(), "--nodes", "3", "--rate", loadgen.Text(s.slowed(f.rate)), "--size", loadgen.Text(f.record), "--partitions", "12",
				"--group", "1", "--warm-up", "2s", "--duration", s.lasting(10*time.Second))...)
		},
		figures: []figureOf{sentRate(), latencyAt("ack P99", 10, 10, p99).inMillis().drawn((*loadgen.Result).LatencyOverTime)},
		takes:   20 * time.Second, pairs: 3, caches: 7 << 30,
	}
}

func manyProducersTrial() trial {
	a := shape{1 << 10, 64 << 10, 12}
	producing := func(producers int) side {
		return func(ctx context.Context, s *suite) (*outcome, error) {
			return s.bench(ctx, "produce", a.flags("--producers", loadgen.Text(producers), "--warm-up-records", loadgen.Text(s.scaled(400_000)), "--records", loadgen.Text(s.scaled(1_500_000)))...)
		}
	}
	return trial{
		section: sectionCrowd, name: "256 producers, " + a.String(), against: "one producer",
		baseline: producing(1), engine: producing(256), figures: []figureOf{throughput(0.6, 0.9)}, takes: 8 * time.Second,
	}
}
