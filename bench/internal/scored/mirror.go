package scored

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/longlink"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const mirrorHelp = `Usage: teralog bench mirror [flags]

Fills a topic on one broker and mirrors it, uncompressed and with a rate limit, into
a new cluster. A proxy between the two adds the round-trip time and lets each
connection have 4 MiB in flight, as a TCP window does.

  teralog bench mirror --round-trip 100ms --limit 100MB --volume 1GB
`

// RunMirror is the command `teralog bench mirror`.
func RunMirror(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("mirror", mirrorHelp, 12)
	volume, limit, roundTrip := int64(1e9), int64(100e6), 100*time.Millisecond
	f.Var(cmdline.Size(&volume), "volume", "bytes to copy")
	f.Var(cmdline.Size(&limit), "limit", "the mirror's rate limit in bytes per second")
	f.Var(cmdline.Duration(&roundTrip), "round-trip", "between the clusters")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		link, err := longlink.Listen()
		if err != nil {
			return nil, err
		}
		defer link.Close()
		fill := *l
		fill.Nodes, fill.Replicas, fill.Serve = 1, 1, []string{"--advertise", link.Addr()}
		fill.Records, fill.WarmUp = max(volume/l.Size, 10), 0
		return loadgen.WithTopic(ctx, &fill, start, func(source *loadgen.Target) ([]Score, error) {
			link.Forward(source.Addr)
			if _, err := loadgen.MeasureProduce(ctx, source, &fill, loadgen.NewDisplay(notes, l.Quiet)); err != nil {
				return nil, err
			}
			link.SetRoundTrip(roundTrip)
			t, err := l.Open(start)
			if err != nil {
				return nil, err
			}
			spec := wire.MirrorSpec{Name: "bench", Source: []string{link.Addr()}, Topics: []string{l.Topic}, Rate: limit, Replication: int16(l.Replicas)}
			records, took, err := timeMirror(ctx, t.Client, spec)
			rate := float64(records*l.Size) / took.Seconds()
			scores = []Score{AtLeast("mirror rate against its limit", loadgen.Over(rate, float64(limit)), 0.8, "times",
				fmt.Sprintf("%.0f MB/s of values over %.1f s, round trip %v", rate/1e6, took.Seconds(), roundTrip))}
			return scores, errors.Join(err, t.Close())
		})
	})
}

// timeMirror returns the records copied and the time from the creation of the
// mirror's topic until it has caught up.
func timeMirror(ctx context.Context, c *client.Client, spec wire.MirrorSpec) (records int64, took time.Duration, err error) {
	if err := c.CreateMirror(ctx, spec); err != nil {
		return 0, 0, err
	}
	for began, moved := time.Now(), time.Now(); ; host.Pause(ctx, 50*time.Millisecond) {
		m, err := c.DescribeMirror(ctx, spec.Name)
		if err != nil {
			return 0, 0, err
		}
		before := records
		records = 0
		for _, p := range m.Partitions {
			records += max(int64(p.End), 0)
		}
		switch lag, _ := m.Lag(); {
		case lag == 0 && records > 0:
			return records, time.Since(began), nil
		case records > before:
			moved = time.Now()
		case time.Since(moved) > time.Minute:
			return 0, 0, fmt.Errorf("the mirror makes no progress: %s", m.Problem())
		case len(m.Partitions) == 0:
			began = time.Now()
		}
	}
}
