package scored

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/wire"
)

const stabilityHelp = `Usage: teralog bench stability [flags]

Finds the peak produce rate, writes at half of it, and counts leader changes. It
also records the longest stall of the host and of the disk, which can justify a
change. Expired segments can take 10 GB on a saturated disk.

  teralog bench stability --duration 10m
`

// RunStability is the command `teralog bench stability`.
func RunStability(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("stability", stabilityHelp, 6)
	l.Duration, l.WarmUp = 15*time.Second, 0
	f.Var(cmdline.Var(&l.Rate, loadgen.ParseRateOrNone, cmdline.FormatCount), "rate", "records per second (default: half the peak rate)")
	f.Var(cmdline.Size(&l.Size), "size", "bytes of a record's value")
	f.Var(cmdline.Duration(&l.Duration), "duration", "time to measure")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		d := loadgen.NewDisplay(notes, l.Quiet)
		l.Settings = l.Settings.Or("segment.bytes", "32MiB").Or("retention.bytes", "64MiB")
		if peak := *l; l.Rate == 0 {
			peak.Duration = min(l.Duration/3, 20*time.Second)
			r, err := produceOnCluster(ctx, peak, start, d)
			if err != nil {
				return nil, err
			}
			l.Rate = max(int64(r.RecordsPerSecond/2), 1)
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			return measureStability(ctx, t, l, d)
		})
	})
}

func measureStability(ctx context.Context, t *loadgen.Target, l *loadgen.Load, d *loadgen.Display) ([]Score, error) {
	w := leaderWatch{cluster: t.Local.Cluster, display: d, began: time.Now()}
	if err := w.poll(ctx); err != nil {
		return nil, err
	}
	file, err := os.Create(filepath.Join(t.Dir, "stall"))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	stopWatch := longestStall(time.Second, func() { w.poll(ctx) }) // epochs only grow, so a failed poll loses nothing
	hostStall := longestStall(10*time.Millisecond, func() {})
	diskStall := longestStall(250*time.Millisecond, func() { file.WriteAt([]byte{0}, 0); file.Sync() })
	r, err := loadgen.MeasureProduce(ctx, t, l, d)
	stopWatch()
	stalls := fmt.Sprintf("longest host stall %s, longest fsync %s", hostStall(), diskStall())
	if err = cmp.Or(err, w.poll(ctx)); err != nil {
		return nil, fmt.Errorf("%w (%d partition leader changes, %d controller changes, %s)", err, w.partitions, w.controllers, stalls)
	}
	return []Score{
		AtMost("partition leader changes", float64(w.partitions), 0, "", fmt.Sprintf("%.0f s at %.0f of %d records/s, %.0f MB/s", r.Seconds, r.RecordsPerSecond, l.Rate, r.MBPerSecond)),
		AtMost("controller changes", float64(w.controllers), 0, "", stalls),
	}, nil
}

// A leaderWatch counts leader changes between polls of the metadata.
type leaderWatch struct {
	cluster                 *cluster.Cluster
	display                 *loadgen.Display
	began                   time.Time
	last                    *wire.MetadataResponse
	partitions, controllers int
}

func (w *leaderWatch) poll(ctx context.Context) error {
	m, err := w.cluster.Metadata(ctx, 1)
	if err != nil {
		return err
	}
	old, at := cmp.Or(w.last, m), time.Since(w.began).Round(time.Second)
	if m.Controller != old.Controller && m.Controller != wire.NoNode {
		w.controllers++
		w.display.Say("at %v: broker %d is the controller", at, m.Controller)
	}
	for i, p := range m.Topics[0].Partitions {
		if n := p.Epoch - old.Topics[0].Partitions[i].Epoch; n > 0 {
			w.partitions += int(n)
			w.display.Say("at %v: broker %d leads partition %d", at, p.Leader, i)
		}
	}
	w.last = m
	return nil
}

// longestStall calls f at intervals until stop, which describes the longest
// delay beyond the interval.
func longestStall(interval time.Duration, f func()) (stop func() string) {
	result := make(chan string)
	go func() {
		began, longest, text := time.Now(), time.Duration(0), "none"
		for last := began; ; last = time.Now() {
			select {
			case result <- text:
				return
			case <-time.After(interval):
			}
			f()
			if stall := time.Since(last) - interval; stall > longest {
				longest, text = stall, fmt.Sprintf("%v at %v", stall.Round(time.Millisecond), last.Sub(began).Round(time.Second))
			}
		}
	}()
	return func() string { return <-result }
}
