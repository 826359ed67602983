package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const takeoverHelp = `Usage: teralog bench takeover [flags]

Runs small transactions back to back, each with a delayed record, beside a backlog
of such records. Alternating rounds compare their rate with and without the cuts
that a mirror asks for. Then it mirrors the topic into a new cluster, watches the
age of the cut under the same load, and promotes the copy by force.

  teralog bench takeover --pending 1000000 --rounds 8
`

const (
	takeoverProducers = 4
	takeoverCutEvery  = 500 * time.Millisecond // as a mirror's
)

type takeoverBench struct {
	source    *loadgen.Target
	timeout   client.DelayedRecord
	producers []*client.TxnProducer
	round     time.Duration
	pending   atomic.Int64
}

// RunTakeover is the command `teralog bench takeover`.
func RunTakeover(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("takeover", takeoverHelp, 12)
	b := takeoverBench{round: 3 * time.Second}
	f.Var(flagset.Duration(&b.round), "duration", "length of a round")
	rounds, pending := f.Int("rounds", 8, "rounds of each kind"), f.Int("pending", 1_000_000, "records in the backlog")
	return runScored(ctx, l, f, args, out, func() ([]Score, error) {
		if *rounds < 1 || *pending < 1 || b.round < takeoverCutEvery {
			return nil, cmdline.Usage(errors.New("--rounds and --pending must be at least 1, and --duration 500ms"))
		}
		b.timeout = client.DelayedRecord{Topic: l.Topic, Value: make([]byte, 100), After: 24 * time.Hour}
		return loadgen.WithTopic(ctx, l, start, func(source *loadgen.Target) ([]Score, error) {
			b.source = source
			for n := range takeoverProducers {
				p, err := source.Client.NewTxnProducer(ctx, fmt.Sprint("bench-", n), client.TxnOptions{})
				if err != nil {
					return nil, err
				}
				defer p.Close()
				b.producers = append(b.producers, p)
			}
			if err := b.fill(ctx, *pending); err != nil {
				return nil, err
			}
			cost, err := b.cost(ctx, *rounds)
			if err != nil {
				return nil, err
			}
			standby, err := l.Open(start)
			if err != nil {
				return nil, err
			}
			scores, err := b.takeOver(ctx, standby.Client, time.Duration(*rounds)*b.round)
			return append(scores, cost), errors.Join(err, standby.Close())
		})
	})
}

func (b *takeoverBench) fill(ctx context.Context, records int) error {
	p, err := b.source.Client.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	b.pending.Add(int64(records))
	chunk := slices.Repeat([]client.DelayedRecord{b.timeout}, 10_000)
	for ; records > 0 && err == nil; records -= len(chunk) {
		_, err = p.ScheduleAll(ctx, chunk[:min(records, len(chunk))])
	}
	return err
}

// transact returns the commits per second during d, in which it also calls beside at an interval.
func (b *takeoverBench) transact(ctx context.Context, d, interval time.Duration, beside func() error) (float64, error) {
	before, end := b.pending.Load(), time.Now().Add(d)
	errs := task.Parallel(len(b.producers)+1, func(n int) (err error) {
		for next := time.Now(); err == nil && time.Now().Before(end); {
			if n < len(b.producers) {
				err = b.order(ctx, b.producers[n])
				continue
			}
			err, next = cmp.Or(beside(), ctx.Err()), next.Add(interval)
			task.Sleep(ctx, time.Until(next))
		}
		return err
	})
	return float64(b.pending.Load()-before) / d.Seconds(), cmp.Or(errs...)
}

func (b *takeoverBench) order(ctx context.Context, p *client.TxnProducer) error {
	b.pending.Add(1)
	return p.Transact(ctx, func() error {
		if _, err := p.Produce(ctx, b.timeout.Record); err != nil {
			return err
		}
		_, err := p.ScheduleAll(ctx, []client.DelayedRecord{b.timeout})
		return err
	})
}

// cost asks for the cuts itself, since a standby on this machine would take the source's processors.
func (b *takeoverBench) cost(ctx context.Context, rounds int) (Score, error) {
	topics, err := b.source.Client.DescribeTopics(ctx, b.timeout.Topic)
	if err != nil {
		return Score{}, err
	}
	conn, err := rpc.Dial(ctx, new(net.Dialer), strings.Split(b.source.Addr, ",")[0], rpc.DialOptions{})
	if err != nil {
		return Score{}, err
	}
	defer conn.Close()
	req, asked, taken := &wire.MirrorCutRequest{Body: fmt.Appendf(nil, `{"Topics":[%d],"Groups":["*"],"Incremental":true,"Holes":true,"Partial":true}`, topics[0].ID)}, 0, 0
	var declined error
	takeCut := func() error {
		asked++
		if declined = conn.Do(ctx, req, new(wire.MirrorCutResponse)); declined == nil { // a busy source may decline
			taken++
		}
		return nil
	}
	var ratios []float64
	for round := range rounds {
		var rates [2]float64
		for _, i := range []int{round % 2, 1 - round%2} {
			if rates[i], err = b.transact(ctx, b.round, takeoverCutEvery, []func() error{ctx.Err, takeCut}[i]); err != nil {
				return Score{}, err
			}
		}
		ratios = append(ratios, loadgen.Over(rates[1], rates[0]))
	}
	if taken == 0 {
		return Score{}, fmt.Errorf("the source took no cut: %w", declined)
	}
	s := loadgen.SpreadOf(ratios)
	note := fmt.Sprintf("rounds from %.2f to %.2f; %d of %d cuts were taken", s.Min, s.Max, taken, asked)
	return AtLeast("commit rate with cuts against without", s.Median, 0.95, "times", note), nil
}

func (b *takeoverBench) takeOver(ctx context.Context, standby *client.Client, watch time.Duration) ([]Score, error) {
	spec := wire.MirrorSpec{Name: "bench", Source: strings.Split(b.source.Addr, ","), Topics: []string{b.timeout.Topic}}
	if err := standby.CreateMirror(ctx, spec); err != nil {
		return nil, err
	}
	if err := b.awaitCut(ctx, standby); err != nil {
		return nil, err
	}
	var ages []float64
	rate, err := b.transact(ctx, watch, 100*time.Millisecond, func() error {
		m, err := standby.DescribeMirror(ctx, spec.Name)
		if err == nil && m.Cut.Time != 0 {
			ages = append(ages, float64(m.Cut.AgeMillis)/1000)
		}
		return err
	})
	if err = cmp.Or(err, b.awaitCut(ctx, standby)); err != nil {
		return nil, err
	}
	began := time.Now()
	if _, err := standby.PromoteMirror(ctx, spec.Name, true); err != nil {
		return nil, err
	}
	took, age := time.Since(began), loadgen.SpreadOf(ages)
	return []Score{
		AtMost("greatest age of the cut", age.Max, 2, "s", fmt.Sprintf("median %.2f s, at %.0f commits/s", age.Median, rate)),
		AtMost("forced promotion", took.Seconds(), 5, "s", fmt.Sprintf("with %d delayed records", b.pending.Load())),
	}, b.checkPending(ctx, standby)
}

// awaitCut waits for a recent cut with all delayed records.
func (b *takeoverBench) awaitCut(ctx context.Context, standby *client.Client) error {
	for began := time.Now(); ; task.Sleep(ctx, 100*time.Millisecond) {
		m, err := standby.DescribeMirror(ctx, "bench")
		if err != nil || len(m.Cut.Topics) == 1 && m.Cut.Topics[0].Delays == b.pending.Load() && m.Cut.AgeMillis < 1000 {
			return err
		}
		if time.Since(began) > 10*time.Minute {
			return fmt.Errorf("no cut has the %d delayed records: %+v", b.pending.Load(), m.Cut)
		}
	}
}

func (b *takeoverBench) checkPending(ctx context.Context, standby *client.Client) error {
	list, err := standby.ListDelays(ctx, b.timeout.Topic, 0)
	if err != nil {
		return err
	}
	var got int64
	for _, t := range list.Targets {
		got += t.Pending
	}
	if want := b.pending.Load(); got != want {
		return fmt.Errorf("the promoted cluster has %d delayed records, and the source %d", got, want)
	}
	return nil
}
