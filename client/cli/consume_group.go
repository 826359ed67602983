package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const consumeGroupHelp = `
With -g, consumers share the topic's partitions and resume where the group
stopped; --from only says where a new group starts. What was printed or filtered
out is committed. --exec runs a command for each record instead; records that
still fail after --retries become dead letters (see teralog dlq), and consume
then ends with status 8.
If the group is a queue, consumers share single records, and its settings say
where it starts and how it retries (see teralog group settings).

  teralog consume orders -g billing
  teralog consume orders -g replay --temporary --from @2001-01-10T10:00:00Z:+15m
  teralog consume orders -g billing --exec ./charge --retries 1s,10s,1m
`

// pipeChunk is the most that Linux writes to a pipe as a whole or not at all.
const pipeChunk = 4096

// groupFlags are the flags of consume that concern consumer groups.
type groupFlags struct {
	f               *flags
	options         client.GroupOptions
	strategy, reset *string
	exec            *execFlags
	resumes         map[client.TopicPartition]bool // those that had an offset before the join
}

func newGroupFlags(f *flags) *groupFlags {
	g := &groupFlags{f: f, exec: newExecFlags(f)}
	o := &g.options
	f.StringVar(&o.Group, "g", "", "consume as a member of this group")
	f.BoolVar(&o.Temporary, "temporary", false, "delete the group when its last member ends")
	f.StringVar(&o.Instance, "instance", "", "static member id: a restart within --session-timeout causes no rebalance")
	f.DurationVar(&o.SessionTimeout, "session-timeout", 10*time.Second, "how long the group waits for this member after a crash")
	f.DurationVar(&o.ProcessTimeout, "process-timeout", 5*time.Minute, "how long this member may be blocked before it loses its partitions")
	g.strategy = f.Choice("strategy", "how the group divides partitions", "sticky", "range", "round-robin")
	g.reset = f.Choice("reset", "where to continue if the group's offset is no longer in the log", "fail", "start", "end")
	f.Alias("g", "group")
	return g
}

func (g *groupFlags) active() bool { return g.f.IsSet("g") || g.options.Temporary }

// check rejects flags that would be ignored.
func (g *groupFlags) check() error {
	if g.active() {
		return cmp.Or(g.f.forbid("cannot be used with a group, which assigns the partitions", "p"), g.exec.check())
	}
	return cmp.Or(g.f.forbid("needs a group; add -g NAME", "exec", "instance", "session-timeout", "process-timeout", "strategy", "reset"), g.exec.check())
}

func (f *flags) forbid(why string, names ...string) error {
	for _, name := range names {
		if f.IsSet(name) {
			return usageError("%s%s %s", "--"[:min(len(name), 2)], name, why)
		}
	}
	return nil
}

func (g *groupFlags) consume(ctx context.Context, c *client.Client, topics []string, s *selection, p *printer) error {
	for _, topic := range topics {
		if _, err := c.Partitions(ctx, topic); err != nil {
			return err
		}
	}
	g.resumes = map[client.TopicPartition]bool{}
	o := g.groupOptions(c, topics, s)
	run := func(ctx context.Context) error {
		if isQueue, _ := c.Operator().IsQueue(ctx, o.Group); isQueue { // the join reports any error
			return g.consumeQueue(ctx, c, topics, s, p)
		}
		for _, topic := range topics {
			if err := g.prepare(ctx, c, topic, s); err != nil {
				return err
			}
		}
		if g.f.IsSet("exec") {
			return g.exec.handle(ctx, c, o, p)
		}
		return p.runGroup(ctx, c, o)
	}
	var err error
	if !s.endless() || p.limit > 0 {
		err = giveUpAfter(ctx, g.f.requestTimeout, c.LastError, run)
	} else if err = run(ctx); isInterrupt(ctx, err) {
		return nil // an interrupt is the normal end
	}
	if _, stopped := errors.AsType[*client.FetchError](err); stopped && (errors.Is(err, wire.CodeOutOfRange) || errors.Is(err, wire.CodeTruncated)) {
		return fmt.Errorf("%w; continue with --reset start or --reset end, or use `teralog group seek`", err)
	}
	return err
}

// isInterrupt reports whether err only says that ctx has ended.
func isInterrupt(ctx context.Context, err error) bool {
	return ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, context.Cause(ctx)))
}

// prepare keeps a group that is new to a topic from starting beyond its end, and so skipping all of it.
// It also counts the records of positions such as -N, which can take longer than a group waits for a look-up.
func (g *groupFlags) prepare(ctx context.Context, c *client.Client, topic string, s *selection) error {
	checks, counts := s.startsAtNumber() || s.window.From.Kind == seek.AtTime, s.window.From.Counts() || s.window.To.Counts()
	if !checks && !counts {
		return nil
	}
	partitions, err := choose(ctx, c, topic, nil)
	if err != nil {
		return err
	}
	var offsets []client.GroupOffset
	if g.options.Group != "" {
		offsets, _ = c.GroupOffsets(ctx, g.options.Group, topic) // without them, the group counts as new
	}
	for _, o := range offsets {
		if o.Offset >= 0 {
			g.resumes[client.TopicPartition{Topic: topic, Partition: o.Partition}], checks = true, false
		}
	}
	if counts {
		err = task.Limited(len(partitions), maxLookups, func(i int) error {
			_, err := g.rangeOf(ctx, c, *s, client.TopicPartition{Topic: topic, Partition: partitions[i]})
			return err
		})
	}
	if err != nil || !checks {
		return err
	}
	return s.checkStart(ctx, topic, partitions)
}

func (g *groupFlags) rangeOf(ctx context.Context, c *client.Client, s selection, p client.TopicPartition) (client.Range, error) {
	switch {
	case g.resumes[p] && s.window.From.Counts(): // the group ignores that start
		s.window.From = seek.Place{Kind: seek.AtStart}
	case s.startsAtNumber(): // a new group must not be left with an offset outside the log
		start, err := s.finder.Locate(ctx, seek.Target{Topic: p.Topic, Partition: p.Partition, Place: s.window.From})
		if err != nil {
			return client.Range{}, err
		}
		s.window.From = seek.Place{Kind: seek.AtOffset, N: int64(start.Nearest())}
	}
	return s.rangeOf(ctx, c, p.Topic, p.Partition)
}

func (g *groupFlags) groupOptions(c *client.Client, topics []string, s *selection) client.GroupOptions {
	o := g.options
	o.Topics, o.Consumer.ReadUncommitted, o.Consumer.Rack = topics, s.uncommitted, s.rack
	o.Strategy = map[string]wire.Strategy{"range": wire.StrategyRange, "round-robin": wire.StrategyRoundRobin}[*g.strategy]
	o.Consumer.Reset = map[string]client.Reset{"start": client.ResetStart, "end": client.ResetEnd}[*g.reset]
	o.OnReset = func(cause *client.FetchError, to wire.Offset) {
		fmt.Fprintf(g.f.notes, "reset to offset %d: %v\n", to, cause)
	}
	o.OnLost = func(lost []client.TopicPartition) {
		fmt.Fprintf(g.f.notes, "lost %d partitions; records since the last commit will be delivered again\n", len(lost))
	}
	if !s.endless() {
		o.Range.To = client.End()
	}
	o.RangeOf = func(ctx context.Context, p client.TopicPartition) (client.Range, error) {
		return g.rangeOf(ctx, c, *s, p)
	}
	return o
}

// runGroup is run for a group. However it ends, it commits exactly the records
// that have reached the output.
func (p *printer) runGroup(ctx context.Context, c *client.Client, o client.GroupOptions) error {
	g, err := c.NewGroupConsumer(o)
	if err != nil {
		return err
	}
	defer p.progress.end()
	chunk := p.out.Size()
	if isPipe(p.f.out) {
		chunk = pipeChunk
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed pipe must not kill us before the commit
	}
	var written []client.Message // of the last Poll
	for err == nil && !p.done() {
		if written, err = g.Poll(ctx); err != nil {
			err = p.maybeSkip(ctx, err, g.Seek)
		} else {
			written, err = p.writeChunks(ctx, written, chunk)
		}
	}
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.SessionTimeout)
	defer cancel()
	var commitErr error
	if len(written) > 0 {
		commitErr = g.CommitRecords(last, written...)
	}
	if commitErr = cmp.Or(commitErr, g.Close()); commitErr != nil {
		return &exitError{Code: cmp.Or(exitCodes[wire.CodeOf(commitErr)], exitUnreachable), Err: fmt.Errorf("the last records may be printed again: %v", commitErr)}
	}
	if errors.Is(err, client.ErrEnd) || errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}

func isPipe(w any) bool {
	file, ok := w.(*os.File)
	if !ok {
		return false
	}
	stat, err := file.Stat()
	return err == nil && stat.Mode()&os.ModeNamedPipe != 0
}

// writeChunks prints whole records, up to chunk bytes at a time, and returns those
// that were written or filtered out.
func (p *printer) writeChunks(ctx context.Context, records []client.Message, chunk int) ([]client.Message, error) {
	var text []byte
	var unreadable error
	flushed, n := 0, 0
	for ; n < len(records) && !p.done(); n++ {
		p.progress.add(1, 0)
		var selected bool
		undecided := p.selector.Undecided.Records
		text, selected, unreadable = p.render(text[:0], &records[n])
		if !selected && p.selector.Undecided.Records > undecided { // a commit would skip it for good
			m := &records[n]
			unreadable = fmt.Errorf("the group stops at %s/%d@%d, for which --filter cannot be evaluated (%s); `teralog group seek` skips it",
				m.Topic, m.Partition, m.Offset, printable(p.selector.Undecided.Why))
		}
		if unreadable != nil {
			break
		}
		if !selected {
			continue
		}
		if p.out.Buffered()+len(text) > chunk {
			if err := p.out.Flush(); err != nil {
				return records[:flushed], err
			}
			if flushed = n; ctx.Err() != nil {
				return records[:flushed], ctx.Err()
			}
		}
		p.printed++
		p.out.Write(text) // Flush returns the error
	}
	if err := p.out.Flush(); err != nil {
		return records[:flushed], err
	}
	return records[:n], unreadable
}
