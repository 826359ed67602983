package main

import (
	"context"
	"encoding/json"
	"fmt"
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
