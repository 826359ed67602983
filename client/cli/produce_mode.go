package cli

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// signalGrace is how long an all-or-nothing write waits for a signal at the end
// of input. In a pipeline, Ctrl-C may end the writer just before it arrives here.
const signalGrace = 50 * time.Millisecond

// lastFlush is how long records already read may take to be delivered after an
// interrupt. Only tests change it.
var lastFlush = 5 * time.Second

// A produceMode holds the flags that say how produce writes.
type produceMode struct {
	f              *flags
	txn, deliverAt *string
	abort          *bool
	txnTimeout     *time.Duration
	delay          time.Duration
	expected       *int64
	at             time.Time
}

func newProduceMode(f *flags) *produceMode {
	m := &produceMode{
		f:          f,
		txn:        f.String("txn", "", "write the input as one transaction, under this transactional id"),
		abort:      f.Bool("abort", false, "with --txn: abort at the end of input instead of committing"),
		txnTimeout: f.Duration("txn-timeout", time.Minute, "with --txn: the broker aborts a transaction that stays open this long (at most its txn-max-timeout)"),
		expected:   f.Int64("expect-offset", 0, "with -p: append the input, all or nothing, only if the partition ends at this offset"),
		deliverAt:  f.String("deliver-at", "", "deliver the records at this time, such as 2030-01-31T09:00:00Z"),
	}
	f.Func("delay", "deliver each record after this `duration`, such as 30m or 7d (at most 366d)", func(s string) (err error) {
		m.delay, err = units.ParseDelay(s)
		return err
	})
	f.Alias("txn", "transactional-id")
	f.Alias("txn-timeout", "transaction-timeout")
	return m
}

func (m *produceMode) delayed() bool { return m.f.IsSet("delay") || m.f.IsSet("deliver-at") }

func (m *produceMode) check(acks client.Acks) error {
	switch set := m.f.IsSet; {
	case !set("txn") && (*m.abort || set("txn-timeout")):
		return usageError("--abort and --txn-timeout require --txn ID")
	case set("txn") && acks != client.AcksAll:
		return usageError("--txn requires --acks all")
	case *m.txnTimeout <= 0:
		return usageError("--txn-timeout must be positive")
	case set("expect-offset") && (set("txn") || m.delayed() || acks == client.AcksNone):
		return usageError("--expect-offset excludes --txn, --delay, --deliver-at and --acks 0")
	case set("expect-offset") && (!set("p") || *m.expected < 0):
		return usageError("--expect-offset requires a partition (-p N) and an offset of 0 or more")
	case set("delay") && set("deliver-at"):
		return usageError("give --delay or --deliver-at, not both")
	case m.delay > wire.MaxDelay:
		return usageError("--delay is out of range: it must be at most one year (%s)", units.FormatDuration(wire.MaxDelay))
	case !set("deliver-at"):
		return nil
	}
	ms, err := parseTime("--deliver-at", *m.deliverAt, m.f.notes)
	switch m.at = time.UnixMilli(ms); {
	case err != nil:
		return err
	case time.Until(m.at) > wire.MaxDelay:
		return usageError("--deliver-at %s is out of range: it must be at most one year (%s) ahead", formatTime(ms), units.FormatDuration(wire.MaxDelay))
	case time.Since(m.at) > time.Second:
		fmt.Fprintf(m.f.notes, "warning: --deliver-at %s is in the past; the records are delivered at once\n", formatTime(ms))
	}
	return nil
}

// A produceRun is one execution of produce.
type produceRun struct {
	*produceMode
	c       *client.Client
	options client.ProducerOptions
	d       *delivery
	// read gives the input to a sink, and returns the number of the last line.
	read func(sending context.Context, to sink) (int64, error)
}

func (r produceRun) run(ctx context.Context) error {
	sending, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	defer giveUp()
	grace := lastFlush
	defer context.AfterFunc(ctx, func() { time.AfterFunc(grace, giveUp) })()

	var err error
	switch r.d.atomic = r.f.IsSet("txn") || r.f.IsSet("expect-offset"); {
	case !r.d.atomic:
		return r.plain(ctx, sending)
	case r.f.IsSet("txn"):
		err = r.transactional(ctx, sending)
	default:
		err = r.conditional(ctx, sending)
	}
	if err = errors.Join(err, r.d.close()); err != nil && ctx.Err() != nil {
		return &exitError{Code: exitInterrupted, Err: err}
	}
	return err
}

func (r produceRun) sink(sending context.Context, p sender) sink {
	if !r.delayed() {
		return streamSink{p, r.d}
	}
	s := &delaySink{p: p, d: r.d, at: r.at, after: r.delay}
	s.start(sending)
	return s
}

func (r produceRun) plain(ctx, sending context.Context) error {
	p, err := r.c.NewProducer(r.options)
	if err != nil {
		return errors.Join(usageError("%w", err), r.d.close())
	}
	taken, err := r.read(sending, r.sink(sending, p))
	p.Discard() // the sink has flushed, unless the user gave up; now every callback has run
	undelivered := r.d.end()
	if ctx.Err() != nil { // even if the input ended: in a pipeline the same Ctrl-C ends its writer
		return &exitError{Code: exitInterrupted, Err: errors.Join(fmt.Errorf("interrupted after line %d; what follows was not sent", taken), undelivered)}
	}
	return errors.Join(err, undelivered)
}

// readWhole fails unless the sink has taken the input to its real end.
func (r produceRun) readWhole(ctx, sending context.Context, to sink) error {
	taken, err := r.read(sending, to)
	if !task.Sleep(ctx, signalGrace) {
		return fmt.Errorf("interrupted after line %d", taken)
	}
	return err
}

func (r produceRun) conditional(ctx, sending context.Context) error {
	p, err := r.c.NewProducer(r.options)
	if err != nil {
		return usageError("%w", err)
	}
	defer p.Close()
	var s conditionalSink
	if err := r.readWhole(ctx, sending, &s); err != nil {
		return fmt.Errorf("nothing was appended: %w", err)
	}
	return s.appendAt(sending, p, wire.Offset(*r.expected), r.d)
}

var errAbortRequested = errors.New("--abort")

func (r produceRun) transactional(ctx, sending context.Context) error {
	t, err := r.c.NewTxnProducer(ctx, *r.txn, client.TxnOptions{Timeout: *r.txnTimeout, Producer: r.options})
	if err != nil {
		return err
	}
	defer t.Close()
	ending, giveUp := context.WithCancel(sending)
	defer giveUp()
	err = t.Transact(ending, func() error {
		err := r.readWhole(ctx, sending, r.sink(sending, t))
		time.AfterFunc(r.f.requestTimeout, giveUp)
		if err == nil && *r.abort {
			if err = t.Flush(ending); err == nil {
				return errAbortRequested
			}
		}
		return err
	})
	switch {
	case errors.Is(err, client.ErrTxnRetry):
		return fmt.Errorf("the outcome is unknown; see `teralog txn describe`: %w", err)
	case errors.Is(err, client.ErrTxnFatal):
		return err
	}
	awaitMarkers(ending, r.c, *r.txn)
	outcome := "committed"
	if err == errAbortRequested {
		outcome = "aborted"
	} else if err != nil {
		return fmt.Errorf("the transaction was aborted: %w", err)
	}
	if !r.d.quiet && !r.d.json {
		fmt.Fprintf(r.f.notes, "%s transaction %s\n", outcome, printable(*r.txn))
	}
	return nil
}

// awaitMarkers waits until a decided transaction has ended in its partitions, so
// that the next command of a script sees the result. The outcome does not depend on it.
func awaitMarkers(ctx context.Context, c *client.Client, id string) {
	for pause := time.Millisecond; ; pause = task.Backoff(pause, 0, 200*time.Millisecond) {
		if d, err := c.DescribeTxn(ctx, id); err != nil || d.State != wire.TxnCommitting && d.State != wire.TxnAborting {
			return
		}
		time.Sleep(pause)
	}
}
