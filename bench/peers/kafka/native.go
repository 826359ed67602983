package main

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

// native drives Teralog with `teralog bench`.
type native struct{ *cluster }

func (n native) produce(ctx context.Context, l load) (outcome, error) {
	args := fmt.Sprintf("produce --batch %dKiB --window 8MiB --warm-up 0s", n.batchKiB)
	if l.rate > 0 {
		args += fmt.Sprintf(" --rate %d/s --warm-up 1s", l.rate)
		l.records -= l.rate
	}
	return n.bench(ctx, l, args)
}

func (n native) consume(ctx context.Context, l load) (outcome, error) {
	return n.bench(ctx, l, "consume --warm-up 0s")
}

func (n native) bench(ctx context.Context, l load, args string) (outcome, error) {
	args = fmt.Sprintf("bench %s --server %s --topic %s --size %d --records %d -q -o json", args, strings.Join(n.native, ","), l.topic, l.size, l.records)
	text, _, err := measure.Drive(ctx, n.binary(), strings.Fields(args)...)
	if err != nil {
		return outcome{}, err
	}
	var r struct {
		Rate   float64                    `json:"records_per_second"`
		Micros struct{ P50, P99 float64 } `json:"latency_us"`
	}
	err = json.Unmarshal(text, &r)
	return outcome{rate: r.Rate, p50: time.Duration(r.Micros.P50 * 1e3), p99: time.Duration(r.Micros.P99 * 1e3)}, err
}

// javaTools drives Kafka with its performance tools. Each run starts a cold JVM,
// so their rates need a large volume.
type javaTools struct{ *cluster }

func (j javaTools) produce(ctx context.Context, l load) (outcome, error) {
	args := fmt.Sprintf("--record-size %d --throughput -1 --command-property batch.size=%d", l.size, j.batchKiB<<10)
	return j.run(ctx, l, "ProducerPerformance", args, `(?m)^%d records sent, ([\d.]+) records/sec.* 99th`)
}

func (j javaTools) consume(ctx context.Context, l load) (outcome, error) {
	return j.run(ctx, l, "ConsumerPerformance", "--timeout 60000", `(?m), %d, .*, ([\d.]+)$`)
}

// run returns the rate that pattern, given the record count, finds in the tool's
// output.
func (j javaTools) run(ctx context.Context, l load, class, args, pattern string) (o outcome, err error) {
	args = fmt.Sprintf("--bootstrap-server %s --topic %s --num-records %d %s", j.seeds[0], l.topic, l.records, args)
	text, _, err := measure.Drive(ctx, "java", j.jvm("org.apache.kafka.tools."+class, strings.Fields(args)...)...)
	if err != nil {
		return o, err
	}
	match := regexp.MustCompile(fmt.Sprintf(pattern, l.records)).FindStringSubmatch(string(text))
	if match == nil {
		return o, fmt.Errorf("%s did not report %d records: %s", class, l.records, text)
	}
	o.rate, err = strconv.ParseFloat(match[1], 64)
	return o, err
}
