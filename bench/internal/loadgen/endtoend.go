package loadgen

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
)

const e2eHelp = `Usage: teralog bench e2e [flags]

Measures latency from the produce call (with --rate, from the scheduled send time)
until a waiting consumer's poll returns, and the acknowledgement latency. Without
--rate, one record is in flight at a time.

  teralog bench e2e --size 100
  teralog bench e2e --size 100 --rate 2k/s

With --rate, the run is marked generator-bound if records were sent more than
10 ms late although the window was not full.
`

// RunE2E is the command `teralog bench e2e`.
func RunE2E(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := newRecordLoad("e2e", e2eHelp)
	l.Size = 100
	l.RateFlag(f)
	l.timeFlags(f)
	f.IntVar(&l.Consumers, "consumers", l.Consumers, "number of waiting consumers, one connection each; all receive every record")
	l.refine = func() (err error) {
		l.one = l.Rate == 0
		switch {
		case l.Consumers == 0:
			err = errors.New("--consumers 0: at least one consumer is required")
		case l.Size < markLen:
			err = fmt.Errorf("--size %d: a record needs %d bytes for its send time", l.Size, markLen)
		case l.acks == "0":
			err = errors.New("--acks 0: there is no acknowledgement to time")
		case l.one && l.producers > 1:
			err = errors.New("without --rate one record is in flight at a time: --producers must be 1")
		}
		return cmdline.Usage(err)
	}
	return l.execute(ctx, f, args, start, out, notes, measureE2E)
}

// markLen is what a value begins with: whose run it is of, and when the record
// was due.
const markLen = 16

// An arrival tells the records of this run when they are read.
type arrival struct {
	run    uint64
	epoch  time.Time // marks count from it
	m      atomic.Pointer[meter]
	size   int64         // bytes of a record
	read   atomic.Int64  // by all consumers
	landed chan struct{} // a record was read; nobody need listen
}

func (a *arrival) stamp(b []byte, due time.Time) {
	binary.LittleEndian.PutUint64(b, a.run)
	binary.LittleEndian.PutUint64(b[8:], uint64(due.Sub(a.epoch)))
}

// take looks at the messages of one Poll.
func (a *arrival) take(messages []client.Message) {
	now, n := time.Since(a.epoch), int64(0)
	m := a.m.Load()
	for i := range messages {
		v := messages[i].Value
		if len(v) < markLen || binary.LittleEndian.Uint64(v) != a.run {
			continue // somebody else's
		}
		m.observe(now - time.Duration(binary.LittleEndian.Uint64(v[8:])))
		n++
	}
	m.add(n, n*a.size)
	a.read.Add(n)
	task.Signal(a.landed)
}

// measureE2E sends records to consumers that wait for them.
func measureE2E(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	if err := t.Prepare(ctx, l); err != nil {
		return nil, err
	}
	rs, err := openReaders(ctx, t, l, client.Range{From: client.End()})
	if err != nil {
		return nil, err
	}
	defer closeReaders(rs)
	ps, err := openProducers(t, l)
	if err != nil {
		return nil, err
	}
	defer ps.close()

	a := &arrival{run: rand.Uint64(), epoch: time.Now(), size: l.RecordBytes(), landed: make(chan struct{}, 1)}
	a.m.Store(newMeter())
	for _, p := range ps {
		p.mark, p.scratch = a.stamp, make([]byte, l.Size)
	}
	stop := hear(ctx, rs, a)
	defer stop()

	var acks *meter
	r, err := t.measure(ctx, l, d, func(ctx context.Context, m *meter, s span) error {
		a.m.Store(m)
		acks = newMeter()
		if s.records == 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, s.duration+drainTime) // a record that never comes must not hold us
			defer cancel()
		}
		before, given := a.read.Load(), ps.given()
		for _, p := range ps {
			p.after = nil
			if l.one {
				p.after = func(ctx context.Context) { a.await(ctx, before+(ps.given()-given)*int64(len(rs))) }
			}
		}
		err := ps.run(ctx, acks, s)
		want := before + (ps.given()-given)*int64(len(rs))
		patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTime)
		defer cancel()
		a.await(patient, want)
		if missing := want - a.read.Load(); missing > 0 {
			err = errors.Join(err, fmt.Errorf("%d of %d records did not arrive", missing, want-before))
		}
		if failure := acks.failure(); failure != nil {
			m.fail(failure)
		}
		return err
	})
	if r != nil {
		r.AckLatency = latencyOf(acks.end())
		r.bound(ps.verdict(l, r))
	}
	return r, err
}

// await returns once n records were read in all, or ctx ends.
func (a *arrival) await(ctx context.Context, n int64) {
	for a.read.Load() < n {
		select {
		case <-a.landed:
		case <-ctx.Done():
			return
		}
	}
}

// hear has the readers wait for records until the function it returns is
// called.
func hear(ctx context.Context, rs []*reader, a *arrival) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var polling sync.WaitGroup
	for _, r := range rs {
		polling.Go(func() {
			for {
				messages, err := r.x.Poll(ctx)
				if err != nil {
					return // what is missing in the end says enough
				}
				a.take(messages)
			}
		})
	}
	return func() {
		cancel()
		polling.Wait()
	}
}
