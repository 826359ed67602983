package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const consumeHelp = `Usage: teralog bench consume [flags]

Reads a topic from its start, repeatedly, for --duration. Every consumer reads all
records, checks each batch's CRC and decodes each record. An empty topic is first
filled with --backlog bytes. With --follow, consumers read only new records.

  teralog bench consume --size 100 --consumers 10
  teralog bench consume --server 127.0.0.1:7400 --topic orders --partitions 6
  teralog bench consume --server 127.0.0.1:7400 --topic orders --follow --consumers 1000

The run is marked generator-bound if the client used 90% of the cores available
to it (at most one per consumer) and at least twice the broker's CPU time.
`

// RunConsume is the command `teralog bench consume`.
func RunConsume(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := newRecordLoad("consume", consumeHelp)
	l.backlog = 1 << 30
	l.timeFlags(f)
	f.IntVar(&l.Consumers, "consumers", l.Consumers, "number of consumers, one connection each")
	f.Var(flagset.Size(&l.backlog), "backlog", "bytes to write first if the topic is empty")
	f.BoolVar(&l.follow, "follow", false, "start at the end and read new records as they arrive")
	l.refine = l.someConsumers
	return l.execute(ctx, f, args, start, out, notes, measureConsume)
}

func (l *Load) someConsumers() error {
	switch {
	case l.Consumers == 0:
		return cmdline.Usage(errors.New("--consumers 0: at least one consumer is required"))
	case l.follow && l.server == "":
		return cmdline.Usage(errors.New("--follow needs --server: it reads records from other producers"))
	}
	return nil
}

// measureConsume reads a backlog, writing it before if there is none.
func measureConsume(ctx context.Context, t *Target, l *Load, d *Display) (*Result, error) {
	if err := t.Prepare(ctx, l); err != nil {
		return nil, err
	}
	if l.follow {
		return t.followed(ctx, l, d)
	}
	n, err := t.fill(ctx, l, d)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, fmt.Errorf("topic %q holds no records to read", l.Topic)
	}
	rs, err := openReaders(ctx, t, l, client.Range{To: client.End()})
	if err != nil {
		return nil, err
	}
	defer closeReaders(rs)
	if t.Dir != "" { // nobody else writes
		for _, r := range rs {
			r.held = n
		}
	}
	r, err := t.measure(ctx, l, d, func(ctx context.Context, m *meter, s span) error { return readAll(ctx, rs, m, s) })
	if r != nil {
		r.bound(readersBusy(r, l.Consumers))
	}
	return r, err
}

// followed reads what others write.
func (t *Target) followed(ctx context.Context, l *Load, d *Display) (*Result, error) {
	rs, err := openReaders(ctx, t, l, client.Range{From: client.End()})
	if err != nil {
		return nil, err
	}
	defer closeReaders(rs)
	return t.measure(ctx, l, d, func(ctx context.Context, m *meter, s span) error { return readAll(ctx, rs, m, s) })
}

// fill writes a topic's backlog if the topic is empty, and returns how many
// records it holds.
func (t *Target) fill(ctx context.Context, l *Load, d *Display) (int64, error) {
	n, err := t.held(ctx, l)
	if err != nil || n > 0 || l.backlog == 0 {
		return n, err
	}
	want := max(l.backlog/max(l.RecordBytes(), 1), int64(l.producers))
	sure := *l
	if l.acks == "0" {
		sure.acks = "1" // else nobody would say when they are there
	}
	ps, err := openProducers(t, &sure)
	if err != nil {
		return 0, err
	}
	defer ps.close()
	m := newMeter()
	s := span{records: want}
	stop := t.watch(d, "filling ", m, s)
	err = ps.run(ctx, m, s)
	stop()
	if err == nil {
		err = ctx.Err()
	}
	if failure := m.failure(); failure != nil {
		err = errors.Join(err, fmt.Errorf("fill the topic: %d records failed, the first: %w", m.failed.Load(), failure))
	}
	if err != nil {
		return 0, err
	}
	if n, err = t.held(ctx, l); err == nil && n < want {
		err = fmt.Errorf("%d records were acknowledged and topic %q holds %d", want, l.Topic, n)
	}
	if t.PID != 0 {
		host.Sync() // a backlog has long been on the disk: to bring it there is not to be measured with what follows
	}
	return n, err
}

// held returns how many offsets of a topic consumers can see.
func (t *Target) held(ctx context.Context, l *Load) (n int64, err error) {
	for _, at := range []struct {
		client.Position
		sign int64
	}{{client.Start(), -1}, {client.End(), 1}} {
		found, err := t.Client.Offsets(ctx, l.Topic, at.Position)
		if err != nil {
			return 0, err
		}
		for _, f := range found {
			n += at.sign * int64(f.Offset)
		}
	}
	return n, nil
}

// A reader is one consumer of the whole topic.
type reader struct {
	x      *client.Consumer
	topic  string
	within client.Range

	held int64 // records from beginning to end; 0: that may change
	read int64 // of them
}

func openReaders(ctx context.Context, t *Target, l *Load, within client.Range) (rs []*reader, err error) {
	for range l.Consumers {
		x, err := t.Client.NewConsumer(client.ConsumerOptions{})
		if err == nil {
			rs = append(rs, &reader{x: x, topic: l.Topic, within: within})
			err = x.AssignTopic(ctx, l.Topic, within)
		}
		if err != nil {
			closeReaders(rs)
			return nil, err
		}
	}
	return rs, nil
}

func closeReaders(rs []*reader) {
	for _, r := range rs {
		r.x.Close()
	}
}

// each polls until f returns false or ctx ends, which is no error. Past the
// end of the range it begins again.
func (r *reader) each(ctx context.Context, f func(records, bytes int64) bool) error {
	for {
		messages, err := r.x.Poll(ctx)
		switch {
		case errors.Is(err, client.ErrEnd):
			if r.held > 0 && r.read != r.held {
				return fmt.Errorf("%d records were read to the end of topic %q, which holds %d", r.read, r.topic, r.held)
			}
			r.read = 0
			err = r.x.AssignTopic(context.WithoutCancel(ctx), r.topic, r.within) // all of it or nothing, or the next pass is short
		case err == nil:
			r.read += int64(len(messages))
			bytes := int64(0)
			for i := range messages {
				bytes += int64(len(messages[i].Key) + len(messages[i].Value))
			}
			if !f(int64(len(messages)), bytes) {
				return nil
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// readAll has every reader read for a span.
func readAll(ctx context.Context, rs []*reader, m *meter, s span) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.records == 0 {
		ctx, cancel = context.WithTimeout(ctx, s.duration)
		defer cancel()
	}
	errs := task.Parallel(len(rs), func(i int) error {
		err := rs[i].each(ctx, func(records, bytes int64) bool {
			m.add(records, bytes)
			return s.records == 0 || m.records.Load() < s.records
		})
		if err != nil {
			cancel()
		}
		return err
	})
	return errors.Join(errs...)
}

// A following is readers that read what is written meanwhile.
type following struct {
	read   atomic.Int64
	cancel context.CancelFunc
	done   <-chan struct{}
	wake   chan struct{} // capacity 1: something was read
}

// follow lets readers read until stop.
func follow(ctx context.Context, rs []*reader) *following {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	g := &following{cancel: cancel, done: done, wake: make(chan struct{}, 1)}
	go func() {
		task.Parallel(len(rs), func(i int) error { // an error shows as records that are missing
			return rs[i].each(ctx, func(records, _ int64) bool {
				g.add(records)
				return true
			})
		})
		close(done)
	}()
	return g
}

// followInGroup is follow for the members of one group. It returns once they
// have their partitions.
func followInGroup(ctx context.Context, t *Target, l *Load) (*following, error) {
	g := &following{wake: make(chan struct{}, 1)}
	members := t.NewFleet(ctx, l.Topic, l.Partitions, func(*client.Message) { g.add(1) })
	g.cancel, g.done = members.Close, members.Ctx.Done()
	for range l.members {
		members.Add()
	}
	if err := members.AwaitBalance(min(l.members, l.Partitions)); err != nil {
		members.Close()
		return nil, err
	}
	return g, nil
}

func (g *following) add(records int64) {
	g.read.Add(records)
	task.Signal(g.wake)
}

// stop waits until want records were read, as long as more come, and returns
// how many were.
func (g *following) stop(ctx context.Context, want int64) int64 {
	const patience = 5 * time.Second
	timer := time.NewTimer(patience)
	defer timer.Stop()
	for waiting := g.read.Load() < want; waiting; waiting = waiting && g.read.Load() < want {
		select {
		case <-g.wake:
			timer.Reset(patience)
		case <-g.done:
			waiting = false
		case <-timer.C:
			waiting = false
		}
	}
	g.cancel()
	<-g.done
	return g.read.Load()
}

// ReadTopic passes a range of a topic to f, poll by poll, until the range ends or f fails.
// f may end the range early with client.ErrEnd.
func ReadTopic(ctx context.Context, c *client.Client, o client.ConsumerOptions, topic string, r client.Range,
	f func([]client.Message) error) error {
	x, err := c.NewConsumer(o)
	if err != nil {
		return err
	}
	defer x.Close()
	for err = x.AssignTopic(ctx, topic, r); err == nil; {
		var records []client.Message
		if records, err = x.Poll(ctx); err == nil {
			err = f(records)
		}
	}
	if errors.Is(err, client.ErrEnd) {
		return nil
	}
	return err
}
