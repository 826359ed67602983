package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func clusterRebalance(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster rebalance [flags]

Spreads each topic's replicas and leaders over racks and brokers, then evens out
disk use and traffic. The moves continue in the background.

  teralog cluster rebalance --dry-run    # shows each broker before and after
  teralog cluster rebalance --throttle 100MiB/s --wait
`, out)
	m := f.moveFlags()
	window := f.Duration("measure", 3*time.Second, "how long to measure traffic, from 100ms to 10s; 0 disregards traffic")
	cancel := f.Bool("cancel", false, "cancel all moves in progress instead")
	f.Bool("yes", false, "accepted for scripts; this command never asks")
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		if *cancel {
			*window = 0
		}
		traffic, measured, err := measureTraffic(ctx, c, *window, notes)
		if err != nil {
			return err
		}
		d, err := c.DescribeCluster(ctx)
		if err != nil {
			return err
		}
		all, err := c.ListPartitions(ctx, "", wire.AnyPartition)
		if err != nil {
			return err
		}
		if *cancel {
			return cancelMoves(ctx, c, f, *m.dry, all...)
		}
		if d.UnderReplicated+d.Moving > 0 {
			fmt.Fprintf(notes, "leaving out %d under-replicated and %d moving partitions; run this again when they have settled\n", d.UnderReplicated, d.Moving)
		}
		plan := client.NewRebalancePlan(d.Nodes, all, traffic)
		extra := map[string]any{"brokers": plan.Brokers, "traffic_measured": measured}
		return runMoves(ctx, c, f, m, notes, all, plan.Moves, extra, brokerChanges(plan.Brokers, measured))
	})
}

// measureTraffic discards an incomplete measurement, in which a silent broker would look idle.
func measureTraffic(ctx context.Context, c *client.Client, window time.Duration, notes io.Writer) (_ client.Traffic, measured bool, _ error) {
	if window == 0 {
		return client.Traffic{}, false, nil
	}
	if window < 100*time.Millisecond || window > 10*time.Second {
		return client.Traffic{}, false, usageError("--measure takes 100ms to 10s, or 0")
	}
	switch traffic, err := c.Operator().Traffic(ctx, client.TrafficOptions{Window: window}); {
	case err != nil:
		return client.Traffic{}, false, fmt.Errorf("measure traffic: %w", err)
	case len(traffic.Missing) > 0:
		fmt.Fprintf(notes, "planning without traffic: node %s did not report it\n", formatNodes(traffic.Missing...))
	default:
		return traffic, true, nil
	}
	return client.Traffic{}, false, nil
}

func brokerChanges(brokers []client.BrokerChange, measured bool) *table {
	cells := func(l client.BrokerLoad) []any {
		used := figure(int64(-1))
		if l.Capacity > 0 {
			used = fmt.Sprintf("%.0f%%", 100*float64(l.Bytes)/float64(l.Capacity))
		}
		if !measured {
			l.BytesIn, l.BytesOut = -1, -1
		}
		return []any{l.Replicas, l.Leaders, roughSize(l.Bytes), used, roughSize(l.BytesIn), roughSize(l.BytesOut)}
	}
	t := newTable("NODE", "REPLICAS", "LEADERS", "SIZE", "DISK", "IN/S", "OUT/S")
	for _, b := range brokers {
		row, after := []any{b.Node}, cells(b.After)
		for n, cell := range cells(b.Before) {
			if cell != after[n] {
				cell = fmt.Sprintf("%v -> %v", cell, after[n])
			}
			row = append(row, cell)
		}
		t.row(row...)
	}
	return t
}
