package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const backlogHelp = `Usage: teralog bench backlog [flags]

Reads a backlog from disk while producers write at half their peak rate. Reports
the read rate, the effect on produce latency, and whether the newest records
stayed in the page cache. After writing the backlog it runs three phases: peak
rate (skipped with --rate), producers alone, and producers with readers. Before
each, all but the newest records are evicted from the page cache. With --server
the cache is neither evicted nor inspected.

  teralog bench backlog --backlog 10GiB --partitions 12 --dir /var/tmp
`

// RunBacklog is the command `teralog bench backlog`.
func RunBacklog(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := newRecordLoad("backlog", backlogHelp)
	l.backlog = 2 << 30
	l.RateFlag(f)
	l.WarmUpFlag(f)
	f.Var(flagset.Duration(&l.Duration), "duration", "length of the first two phases")
	f.IntVar(&l.Consumers, "consumers", l.Consumers, "number of consumers; each reads the whole backlog")
	f.Var(flagset.Size(&l.backlog), "backlog", "bytes of records to read")
	l.refine = l.someConsumers
	return l.execute(ctx, f, args, start, out, notes, measureBacklog)
}

func (b *Backlog) text(line func(name, format string, args ...any)) {
	line("backlog", "%s records, %.1f MB in %.1f s: %.1f MB/s", Thousands(b.Records), float64(b.Bytes)/1e6, b.Seconds, b.MBPerSecond)
	if b.Undisturbed != nil {
		line("undisturbed", "%s", b.Undisturbed.Text())
	}
	if b.P99Ratio != nil {
		line("P99 ratio", "%.2f", *b.P99Ratio)
	}
	if b.TailInCache != nil {
		line("newest", "%.1f %% of the newest %.0f MB were in memory afterwards", *b.TailInCache*100, float64(b.TailBytes)/1e6)
	}
}

func measureBacklog(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	if err := t.Prepare(ctx, l); err != nil {
		return nil, err
	}
	flat := *l
	flat.Rate = 0
	n, err := t.fill(ctx, &flat, d)
	if err != nil {
		return nil, err
	}
	ends, err := t.Client.Offsets(ctx, l.Topic, client.End())
	if err != nil {
		return nil, err
	}
	// Each part finds the cache as the one before it did.
	part := func(name string, run func() (*Result, error)) (*Result, error) {
		if err := t.forget(l); err != nil {
			return nil, err
		}
		d.Say("%s:", name)
		return run()
	}
	paced := *l
	if l.Rate == 0 {
		full, err := part("full speed", func() (*Result, error) { return produceOnce(ctx, t, &flat, d) })
		if err != nil || full.Interrupted {
			return full, err
		}
		paced.Rate = max(int64(full.RecordsPerSecond/2), int64(l.producers))
	}
	calm, err := part(fmt.Sprintf("undisturbed, %s records/s", Thousands(paced.Rate)), func() (*Result, error) { return produceOnce(ctx, t, &paced, d) })
	if err != nil || calm.Interrupted {
		return calm, err
	}
	b := &Backlog{Undisturbed: calm.Latency, Cold: t.Dir != ""}
	r, err := part("while the backlog is read", func() (*Result, error) { return t.readWhileProducing(ctx, &paced, d, b, ends) })
	if r == nil {
		return nil, err
	}
	r.Backlog = b
	if want := n * int64(l.Consumers); err == nil && b.Records != want && !r.Interrupted && t.Dir != "" {
		err = fmt.Errorf("read %d backlog records, expected %d", b.Records, want)
	}
	if r.Latency != nil && calm.Latency != nil {
		b.P99Ratio = Ratio(r.Latency.P99, calm.Latency.P99)
	}
	if t.Dir != "" && err == nil {
		err = t.residency(l, b)
	}
	return r, err
}

func produceOnce(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	ps, err := openProducers(t, l)
	if err != nil {
		return nil, err
	}
	defer ps.close()
	r, err := t.measure(ctx, l, d, ps.run)
	if r != nil {
		r.bound(ps.verdict(l, r))
	}
	return r, err
}

// readWhileProducing produces until the readers have read up to ends.
func (t *Target) readWhileProducing(ctx context.Context, l *Load, d *Display, b *Backlog, ends []client.Found) (*Result, error) {
	during := *l
	during.WarmUp, during.Duration = 0, maxRead
	reading, done := context.WithCancel(ctx)
	defer done()
	var wg sync.WaitGroup
	var readErr error
	wg.Go(func() {
		defer done()
		readErr = t.readTo(ctx, l, b, ends)
	})
	r, err := produceOnce(reading, t, &during, d)
	done()
	wg.Wait()
	if r != nil {
		r.Interrupted = ctx.Err() != nil
	}
	return r, errors.Join(err, readErr)
}

// maxRead bounds the time in which a backlog must have been read.
const maxRead = time.Hour

// readTo has l.consumers consumers read the topic up to ends.
func (t *Target) readTo(ctx context.Context, l *Load, b *Backlog, ends []client.Found) error {
	m := newMeter()
	began := time.Now()
	finished := make(chan []error)
	go func() {
		finished <- task.Parallel(l.Consumers, func(int) error { return t.readOnce(ctx, l.Topic, ends, m) })
	}()
	var errs []error
	ticks := time.NewTicker(time.Second)
	defer ticks.Stop()
	for last, going := int64(0), true; going; {
		select {
		case <-ticks.C:
			now := m.bytes.Load()
			b.ReadLaps = append(b.ReadLaps, float64(now-last)/1e6)
			last = now
		case errs = <-finished:
			going = false
		}
	}
	b.Seconds = time.Since(began).Seconds()
	b.Records, b.Bytes = m.records.Load(), m.bytes.Load()
	b.MBPerSecond = Over(float64(b.Bytes)/1e6, b.Seconds)
	return errors.Join(errs...)
}

// readOnce reads the topic from its start up to ends.
func (t *Target) readOnce(ctx context.Context, topic string, ends []client.Found, m *meter) error {
	x, err := t.Client.NewConsumer(client.ConsumerOptions{})
	if err != nil {
		return err
	}
	defer x.Close()
	for _, e := range ends {
		if e.Offset == 0 {
			continue
		}
		if err := x.Assign(ctx, topic, e.Partition, client.Range{To: client.At(e.Offset)}); err != nil {
			return err
		}
	}
	for {
		messages, err := x.Poll(ctx)
		if errors.Is(err, client.ErrEnd) || ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
		bytes := int64(0)
		for i := range messages {
			bytes += int64(len(messages[i].Key) + len(messages[i].Value))
		}
		m.add(int64(len(messages)), bytes)
	}
}

// hotTail is how much of the end of the topic should stay in memory, in bytes.
const hotTail = 64 << 20

// ends calls f for the files of each partition, newest first, with how many
// of each one's last bytes belong to the hot tail. f returns how many there
// were.
func (t *Target) ends(l *Load, f func(name string, tail int64) (int64, error)) error {
	files, err := t.logFiles(l)
	if err != nil {
		return err
	}
	for _, names := range files {
		left := int64(hotTail) / int64(l.Partitions)
		for _, name := range slices.Backward(names) {
			n, err := f(name, left)
			if err != nil {
				return err
			}
			left = max(left-n, 0)
		}
	}
	return nil
}

// forget has the kernel drop the topic's files from its cache, but for the hot
// tail, if the broker is our own.
func (t *Target) forget(l *Load) error {
	if t.Dir == "" {
		return nil
	}
	return t.ends(l, host.EvictFile)
}

// residency says how much of the hot tail is in memory.
func (t *Target) residency(l *Load, b *Backlog) error {
	in, all := int64(0), int64(0)
	err := t.ends(l, func(name string, tail int64) (int64, error) {
		pages, resident, err := host.ResidentTail(name, tail)
		all, in = all+pages, in+resident
		return pages * int64(os.Getpagesize()), err
	})
	b.TailInCache = Ratio(float64(in), float64(all))
	b.TailBytes = all * int64(os.Getpagesize())
	return err
}
