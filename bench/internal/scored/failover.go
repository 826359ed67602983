package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
)

const failoverHelp = `Usage: teralog bench failover [flags]

Writes to every partition with acks=all while a leader is killed, suspended or
stopped, and reports the longest time that a write took. Each fault hits an
ordinary leader and then the one that is also the controller. Afterwards every
record must be in the log once and in order.

  teralog bench failover
  teralog bench failover --signal kill --rounds 5
`

// A leaderFault is a way to lose a broker, with the longest stall it may cause.
type leaderFault struct {
	signal string
	target time.Duration
	inject func(c *cluster.Cluster, node int) error
}

var leaderFaults = []leaderFault{
	{"kill", time.Second, (*cluster.Cluster).Kill},
	{"stop", 3 * time.Second, func(c *cluster.Cluster, node int) error { return host.Suspend(c.Process(node).PID) }},
	{"term", 100 * time.Millisecond, (*cluster.Cluster).Stop},
}

// RunFailover is the command `teralog bench failover`.
func RunFailover(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("failover", failoverHelp, 6)
	only := "all"
	f.Var(flagset.OneOf(&only, "all", "kill", "stop", "term"), "signal", "fault to measure: kill, stop, term or all")
	rounds := f.Int("rounds", 1, "repetitions of each fault; the worst is reported")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if l.Nodes < 3 || l.Replicas == 1 || l.Partitions < l.Nodes || *rounds < 1 {
			return nil, cmdline.Usage(errors.New("a failover needs at least 3 nodes, 2 replicas, a partition per node and 1 round"))
		}
		d := loadgen.NewDisplay(notes, l.Quiet)
		for _, fault := range leaderFaults {
			if only != "all" && only != fault.signal {
				continue
			}
			for i, victim := range []string{"a leader", "the controller"} {
				name := fmt.Sprintf("write stall after SIG%s of %s", strings.ToUpper(fault.signal), victim)
				var stalls []float64
				for range *rounds {
					stall, err := fault.measure(ctx, l, start, i == 1)
					if err != nil {
						return nil, fmt.Errorf("%s: %w", name, err)
					}
					d.Say("%s: %v", name, stall.Round(time.Millisecond))
					stalls = append(stalls, stall.Seconds()*1e3)
				}
				s := loadgen.SpreadOf(stalls)
				scores = append(scores, AtMost(name, s.Max, fault.target.Seconds()*1e3, "ms", fmt.Sprintf("median %.0f ms of %s", s.Median, loadgen.Plural(*rounds, "round"))))
			}
		}
		return scores, nil
	})
}

// measure injects the fault into a new cluster and returns the longest write.
func (f leaderFault) measure(ctx context.Context, l *loadgen.Load, start loadgen.Start, controller bool) (stall time.Duration, err error) {
	return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) (time.Duration, error) {
		m, err := t.Local.Metadata(ctx, 1)
		if err != nil {
			return 0, err
		}
		parts := m.Topics[0].Partitions
		i := slices.IndexFunc(parts, func(p wire.PartitionMeta) bool { return (p.Leader == m.Controller) == controller })
		if i < 0 {
			return 0, errors.New("no such broker leads a partition")
		}
		written, longest, err := WriteThrough(ctx, t.Client, l, func() error { return f.inject(t.Local.Cluster, int(parts[i].Leader)) })
		if err != nil {
			return 0, err
		}
		return longest, CheckCounters(ctx, t.Client, l.Topic, written)
	})
}

// WriteThrough writes a counter to each partition, one record at a time, before,
// during and after fault. It returns how many records each partition got.
func WriteThrough(ctx context.Context, c *client.Client, l *loadgen.Load, fault func() error) (written []int, longest time.Duration, err error) {
	const before, after = 50, 50 // records of each partition
	p, err := c.NewProducer(client.ProducerOptions{DeliveryTimeout: time.Minute})
	if err != nil {
		return nil, 0, err
	}
	defer p.Discard()
	written = make([]int, l.Partitions)
	stalls, errs := make([]time.Duration, l.Partitions), make([]error, l.Partitions)
	write := func(i int) {
		began := time.Now()
		_, errs[i] = p.Produce(ctx, client.Record{Topic: l.Topic, Partition: int32(i), Pinned: true, Value: []byte(strconv.Itoa(written[i]))})
		if written[i]++; written[i] > before {
			stalls[i] = max(stalls[i], time.Since(began))
		}
		time.Sleep(2 * time.Millisecond)
	}
	var warm, writers sync.WaitGroup
	var injected atomic.Bool
	warm.Add(l.Partitions)
	for i := range l.Partitions {
		writers.Go(func() {
			for written[i] < before && errs[i] == nil {
				write(i)
			}
			warm.Done()
			for left := after; left > 0 && errs[i] == nil; write(i) {
				if injected.Load() {
					left--
				}
			}
		})
	}
	warm.Wait()
	err = fault()
	injected.Store(true)
	writers.Wait()
	return written, slices.Max(stalls), cmp.Or(err, cmp.Or(errs...))
}

// CheckCounters verifies that each partition holds 0, 1, … up to what was written.
func CheckCounters(ctx context.Context, c *client.Client, topic string, written []int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	read := make([]int, len(written))
	all := client.Range{To: client.End()}
	err := loadgen.ReadTopic(ctx, c, client.ConsumerOptions{}, topic, all, func(ms []client.Message) error {
		for _, m := range ms {
			if string(m.Value) != strconv.Itoa(read[m.Partition]) {
				return fmt.Errorf("partition %d has record %s at offset %d, expected record %d", m.Partition, m.Value, m.Offset, read[m.Partition])
			}
			read[m.Partition]++
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case !slices.Equal(read, written):
		return fmt.Errorf("the partitions hold %v records, but %v were acknowledged", read, written)
	}
	return nil
}
