package loadgen

import (
	"context"
	"io"

	"github.com/teralog/teralog/client"
)

const produceHelp = `Usage: teralog bench produce [flags]

Writes records at full speed or at --rate, and measures acknowledgement latency
from the produce call (with --rate, from the scheduled send time). Small records
are sampled: at least four per batch, or with --rate 100,000 per second and
producer. With --nodes, CPU time and memory are summed over all brokers.

  teralog bench produce --size 100 --partitions 12 --acks 1
  teralog bench produce --rate 250k/s --size 1KiB --partitions 12 --tails 1
  teralog bench produce --nodes 3 --rate 1M/s --size 100 --keys 100k --headers --partitions 12 --group 1
  teralog bench produce --one --size 100 --records 50k

The run is marked generator-bound if the producers' windows were full less than
5% of the time with fewer than --in-flight batches in flight, or, with --rate, if
records were sent more than 10 ms late although the window was not full.
`

// RunProduce is the command `teralog bench produce`.
func RunProduce(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := newRecordLoad("produce", produceHelp)
	l.RateFlag(f)
	l.timeFlags(f)
	l.Consumers = 0
	f.IntVar(&l.Consumers, "tails", 0, "number of concurrent consumers, one connection each; all read every record")
	f.IntVar(&l.members, "group", 0, "members of a consumer group that reads and commits concurrently")
	f.BoolVar(&l.one, "one", false, "send one record at a time")
	return l.execute(ctx, f, args, start, out, notes, MeasureProduce)
}

// MeasureProduce writes records with tails attached.
func MeasureProduce(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	if err := t.Prepare(ctx, l); err != nil {
		return nil, err
	}
	tails, err := openReaders(ctx, t, l, client.Range{From: client.End()})
	if err != nil {
		return nil, err
	}
	defer closeReaders(tails)
	ps, err := openProducers(t, l)
	if err != nil {
		return nil, err
	}
	defer ps.close()
	var members *following
	if l.members > 0 {
		if members, err = followInGroup(ctx, t, l); err != nil {
			return nil, err
		}
		defer members.cancel()
	}
	following := follow(ctx, tails)
	r, err := t.measure(ctx, l, d, ps.run)
	if r != nil {
		r.bound(ps.verdict(l, r))
		r.TailRecords = following.stop(ctx, ps.given()*int64(len(tails)))
		r.TailMissing = ps.given()*int64(len(tails)) - r.TailRecords
		if members != nil {
			read := members.stop(ctx, ps.given())
			r.TailRecords, r.TailMissing = r.TailRecords+read, r.TailMissing+ps.given()-read
		}
	}
	return r, err
}
