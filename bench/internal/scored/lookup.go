package scored

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const lookupHelp = `Usage: teralog bench lookup [flags]

Measures the key index on one broker: the time of a look-up, the index's size,
its cost to a producer at full speed, the broker's memory with a tenth of the
records and with all, and what a look-up downloads from a tier in a directory.
Values have 100 bytes. Each key has five records, far apart in the log.

  teralog bench lookup --records 30000000
`

const (
	eventsPerOrder = 5
	lookups        = 100
	producePairs   = 5
)

// RunLookup is the command `teralog bench lookup`.
func RunLookup(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("lookup", lookupHelp, 12)
	l.Nodes = 1
	records := f.Int64("records", 30_000_000, "records in the topic")
	return runScored(ctx, l, f, args, out, func() ([]Score, error) {
		if *records < 1_000_000 || l.Nodes != 1 {
			return nil, cmdline.Usage(errors.New("bench lookup needs one node and at least 1000000 --records"))
		}
		store, err := os.MkdirTemp(l.Dir, "teralog-tier-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(store)
		if store, err = filepath.Abs(store); err != nil {
			return nil, err
		}
		l.Serve = append(l.Serve, "--tier-url", "file://"+filepath.ToSlash(store))
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			r := lookupRun{Target: t, partitions: int32(l.Partitions), orders: *records / eventsPerOrder}
			for _, step := range []func(context.Context) error{r.measureLocal, r.measureProduce, r.measureTiered} {
				if err := step(ctx); err != nil {
					return nil, err
				}
			}
			return r.scores, nil
		})
	})
}

type lookupRun struct {
	*loadgen.Target
	partitions int32
	orders     int64
	topics     int
	scores     []Score
}

func orderKey(dst []byte, n int64) []byte { return strconv.AppendInt(append(dst, "o-"...), 1e9+n, 10) }

// withTopic calls f with a new topic, and then deletes that.
func (r *lookupRun) withTopic(ctx context.Context, f func(topic string) error, settings ...wire.Setting) error {
	r.topics++
	name := fmt.Sprint("bench-orders-", r.topics)
	id, err := r.Client.CreateTopic(ctx, client.TopicSpec{Name: name, Partitions: r.partitions, Settings: settings})
	if err != nil {
		return err
	}
	defer host.Pause(ctx, 2*time.Second) // the broker removes the files
	return errors.Join(f(name), r.Client.DeleteTopic(ctx, id))
}

// fill writes the events of the orders in [from, to).
func (r *lookupRun) fill(ctx context.Context, topic string, from, to int64) error {
	p, err := r.Client.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	acked := func(_ client.Ack, err error) {
		if err != nil {
			fail(err)
		}
	}
	record := client.Record{Topic: topic, Value: make([]byte, 100)}
	for range eventsPerOrder {
		for n := from; n < to && err == nil; n++ {
			record.Key = orderKey(record.Key[:0], n)
			err = p.ProduceAsync(ctx, record, acked)
		}
	}
	return errors.Join(err, p.Flush(ctx), context.Cause(ctx))
}

// settle waits until a gauge has stood still for two seconds, and returns all metrics.
func (r *lookupRun) settle(ctx context.Context, gauge string) (map[string]float64, error) {
	for last := -1.0; ; host.Pause(ctx, 2*time.Second) {
		m, err := r.Metrics(ctx)
		if err != nil || m[gauge] == last {
			return m, err
		}
		last = m[gauge]
	}
}

// find looks up n of the first orders, and returns the milliseconds that each took, ascending.
func (r *lookupRun) find(ctx context.Context, topic string, orders int64, n int) (took []float64, _ error) {
	for range n {
		key, began := orderKey(nil, rand.Int64N(orders)), time.Now()
		found, err := r.Client.Lookup(ctx, topic, client.LookupOptions{Filter: wire.Filter{Key: key}})
		if err != nil {
			return nil, err
		}
		if len(found) != eventsPerOrder {
			return nil, fmt.Errorf("found %d records of %s, expected %d", len(found), key, eventsPerOrder)
		}
		took = append(took, time.Since(began).Seconds()*1000)
	}
	slices.Sort(took)
	return took, nil
}

func (r *lookupRun) measureLocal(ctx context.Context) error {
	return r.withTopic(ctx, func(topic string) (err error) {
		var took []float64
		var memory [2]float64
		var m map[string]float64
		for i, orders := range [][2]int64{{0, r.orders / 10}, {r.orders / 10, r.orders}} {
			if err := r.fill(ctx, topic, orders[0], orders[1]); err != nil {
				return err
			}
			if m, err = r.settle(ctx, "teralog_key_index_pending_bytes"); err != nil {
				return err
			}
			_, memory[i], err = observe(r.Target, func() (err error) {
				took, err = r.find(ctx, topic, orders[1], lookups)
				return err
			})
			if err != nil {
				return err
			}
		}
		if err := alterTopic(ctx, r.Target, topic, "index.keys", "off"); err != nil {
			return err
		}
		scan, err := r.find(ctx, topic, r.orders, 1)
		if err != nil {
			return err
		}
		index, log := m["teralog_key_index_bytes"], m["teralog_produce_bytes_total"]
		r.scores = append(r.scores,
			AtMost("slowest look-up", took[lookups-1], 100, "ms", fmt.Sprintf("of %d among %s records; median %.1f ms; %.0f ms without the index",
				lookups, loadgen.Thousands(r.orders*eventsPerOrder), took[lookups/2], scan[0])),
			AtMost("size of the index", 100*index/log, 3, "%", fmt.Sprintf("%.0f MB for %.0f MB", index/1e6, log/1e6)),
			AtMost("memory with ten times the records", memory[1]/memory[0], 1.25, "times",
				fmt.Sprintf("%.0f MB against %.0f MB", memory[1]/1e6, memory[0]/1e6)))
		return nil
	}, wire.Setting{Key: "index.keys", Value: "on"})
}

// measureProduce alternates between topics with and without an index, each with a third of the records.
func (r *lookupRun) measureProduce(ctx context.Context) error {
	var ratios, plain []float64
	for pair := range producePairs {
		var rates [2]float64
		for _, on := range []int{pair % 2, 1 - pair%2} {
			err := r.withTopic(ctx, func(topic string) error {
				began := time.Now()
				err := r.fill(ctx, topic, 0, r.orders/3)
				rates[on] = float64(r.orders/3*eventsPerOrder) / time.Since(began).Seconds()
				return err
			}, wire.Setting{Key: "index.keys", Value: []string{"off", "on"}[on]})
			if err != nil {
				return err
			}
		}
		ratios, plain = append(ratios, rates[1]/rates[0]), append(plain, rates[0])
	}
	slices.Sort(ratios)
	slices.Sort(plain)
	r.scores = append(r.scores, AtLeast("produce rate with the index", ratios[producePairs/2], 0.9, "times",
		fmt.Sprintf("median of %d pairs [%.2f..%.2f]; %s records/s without",
			producePairs, ratios[0], ratios[producePairs-1], loadgen.Thousands(int64(plain[producePairs/2])))))
	return nil
}

// measureTiered uses a tenth of the records, and counts the first look-up, for which nothing is cached.
func (r *lookupRun) measureTiered(ctx context.Context) error {
	return r.withTopic(ctx, func(topic string) error {
		if err := r.fill(ctx, topic, 0, r.orders/10); err != nil {
			return err
		}
		host.Pause(ctx, 2*time.Second) // the segments roll
		before, err := r.settle(ctx, "teralog_tier_downloaded_bytes_total")
		if err != nil {
			return err
		}
		if _, err := r.find(ctx, topic, r.orders/10, 1); err != nil {
			return err
		}
		after, err := r.Metrics(ctx)
		grown := func(name string) float64 { return after[name] - before[name] }
		loaded, remote := grown("teralog_tier_downloaded_bytes_total"), after["teralog_tier_remote_bytes"]
		if err == nil && (loaded == 0 || after["teralog_key_index_bytes"] > 0) {
			err = errors.New("the records have not left the broker's disk")
		}
		r.scores = append(r.scores, AtMost("download of a tiered look-up", 100*loaded/remote, 5, "%",
			fmt.Sprintf("%.1f MB of %.0f MB in %.0f requests", loaded/1e6, remote/1e6, grown("teralog_tier_get_requests_total"))))
		return err
	}, wire.Setting{Key: "index.keys", Value: "on"}, wire.Setting{Key: "tier", Value: "on"}, wire.Setting{Key: "local.retention.age", Value: "1s"})
}
