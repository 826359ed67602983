package cli

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const consumeHelp = `Usage: teralog consume TOPIC|PATTERN... [flags]

Prints the records of the topics that match when it starts.
` + patternHelp + `
--from takes:
` + windowHelp + `.

-f takes ` + formatHelp + `.

-o csv prints --columns for a spreadsheet.
` + filterHelp + `
The brokers apply --key, --header and equal conditions on key or header.NAME, with
the index of a topic that has index.keys or index.headers, and otherwise by a scan.

With an end (--until-end, -n or a range), consume gives up when a partition has
been unreadable for --request-timeout, and Ctrl-C exits with status 130. It waits
for a transaction that is open before that end, and names it.

  teralog consume orders --from -10
  teralog consume orders --from @2001-01-10T10:00:00Z:+15m -o jsonl
  teralog consume 'shop.*' payments --from end
  teralog consume orders --key o-17 --until-end -f '%p@%o %v\n'
  teralog consume orders --filter value.customer=c-1042 --until-end
  teralog consume orders --from -1d --until-end -o csv --columns key,time,value.total
  teralog consume orders --schema-registry https://registry.example:8081 -o jsonl
`

// A selection is the part of a topic that consume reads.
type selection struct {
	partitions    list
	window        seek.Window
	clock         client.Clock
	untilEnd      bool
	readCommitted bool // it was spelled out
	uncommitted   bool
	rack          string
	finder        *seek.Finder
}

// Consume is the command `teralog consume`.
func Consume(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(consumeHelp+consumeGroupHelp, out)
	f.notes.w = notes
	var s selection
	from := f.String("from", "start", "where to start, and optionally end; see above")
	f.BoolFunc("from-beginning", "the same as --from start", func(string) error { return f.Set("from", "start") })
	clock := f.String("clock", "event", "timestamp that times refer to: event (the producer's) or append (the broker's)")
	f.Var(&s.partitions, "p", "only these partitions, separated by commas; may be repeated")
	f.BoolVar(&s.untilEnd, "until-end", false, "stop at the current end instead of waiting for new records")
	f.StringVar(&s.rack, "rack", "", "read from an in-sync replica in this `rack`, if there is one")
	f.BoolVar(&s.readCommitted, "read-committed", false, "skip aborted transactions, and wait for open ones; this is the default")
	f.BoolVar(&s.uncommitted, "read-uncommitted", false, "also print the records of open and aborted transactions")
	f.Alias("from", "offset")
	f.Alias("p", "partition", "partitions")
	f.Alias("until-end", "e")
	p, group := newPrinter(f), newGroupFlags(f)
	return f.run(ctx, args, 1, math.MaxInt, func(c *client.Client, args []string) (err error) {
		patterns, err := parseTopicPatterns(args)
		p.withTopic = !patterns.single()
		defer p.selector.close()
		if err := cmp.Or(err, group.check(), p.open(ctx)); err != nil {
			return err
		}
		if s.readCommitted && s.uncommitted {
			return usageError("--read-committed and --read-uncommitted exclude each other")
		}
		if s.window, err = seek.ParseWindow(*from, time.Now()); err != nil {
			return usageError("--from: %w", err)
		}
		explainWindow(f.notes, s.window, "--from", *from)
		if s.clock, err = parseClock(*clock); err != nil {
			return err
		}
		topics, err := patterns.expand(ctx, c)
		if err != nil {
			return err
		}
		s.finder = seek.NewFinder(c, s.clock, !s.uncommitted)
		defer s.finder.Close()
		p.isEndless = s.endless()
		if group.active() {
			err = group.consume(ctx, c, topics, &s, p)
		} else {
			err = s.printAll(ctx, c, topics, p)
		}
		if err == nil && ctx.Err() == nil {
			err = p.out.Flush() // the heading of no records
		}
		return p.selector.result(err)
	})
}

func (s *selection) printAll(ctx context.Context, c *client.Client, topics []string, p *printer) error {
	filters, err := p.delegatedFilters(topics)
	for i := 0; i < len(filters) && err == nil && !p.done(); i++ {
		err = s.print(ctx, c, topics, filters[i], p)
	}
	return err
}

// print reads the selection once, with a filter for the brokers or nil.
func (s *selection) print(ctx context.Context, c *client.Client, topics []string, filter *wire.Filter, p *printer) error {
	x, err := c.NewConsumer(client.ConsumerOptions{ReadUncommitted: s.uncommitted, Rack: s.rack, Filter: filter})
	if err != nil {
		return err
	}
	defer x.Close()
	if p.search != nil {
		p.search.ranges = nil
	}
	for _, topic := range topics {
		if err := s.assign(ctx, c, x, topic, p.search); err != nil {
			return err
		}
	}
	if !s.endless() || p.limit > 0 {
		return giveUpAfter(ctx, p.f.requestTimeout, x.LastError, func(ctx context.Context) error { return p.run(ctx, x) })
	}
	if err := p.run(ctx, x); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil // an interrupt is the normal end
}

func (s *selection) endless() bool { return s.window.To.Kind == seek.Never && !s.untilEnd }

func (s *selection) assign(ctx context.Context, c *client.Client, x *client.Consumer, topic string, search *searchProgress) error {
	which, err := choose(ctx, c, topic, s.partitions)
	if err != nil {
		return err
	}
	err = task.Limited(len(which), maxLookups, func(i int) error {
		r, err := s.rangeOf(ctx, c, topic, which[i])
		if err != nil {
			return err
		}
		return x.Assign(ctx, topic, which[i], r)
	})
	if err != nil {
		return err
	}
	for _, p := range which {
		search.add(x, topic, p)
	}
	if s.endless() && len(s.partitions) == 0 {
		x.AssignAdded(topic, int32(len(which)))
	}
	if !s.startsAtNumber() {
		return nil
	}
	return s.checkStart(ctx, topic, which)
}

// startsAtNumber reports whether the start is N or +N, which may lie beyond a partition's end.
func (s *selection) startsAtNumber() bool {
	from := s.window.From
	return from.Kind == seek.AtOffset || from.Kind == seek.AtStart && from.N > 0
}

// checkStart fails if the selection starts beyond the end of every partition. A time may, unless it is in the future.
func (s *selection) checkStart(ctx context.Context, topic string, partitions []int32) error {
	from := s.window.From
	if from.N == 0 {
		return nil
	}
	ends, within := make([]wire.Offset, len(partitions)), errors.New("the start is within a partition")
	err := task.Limited(len(partitions), maxLookups, func(i int) error {
		start, err := s.finder.Locate(ctx, seek.Target{Topic: topic, Partition: partitions[i], Place: from})
		ends[i] = start.End
		if err == nil && start.Offset <= start.End {
			return within // which spares the other look-ups
		}
		return err
	})
	switch err {
	case within:
		return nil
	case nil:
		if from.Kind == seek.AtTime {
			return seek.CheckPast(from.N, time.Now())
		}
		return wire.Errorf(wire.CodeOutOfRange, "--from is beyond the end of every selected partition of %s; the highest end offset is %d%s",
			topic, slices.Max(ends), seek.TimeHint(from.N))
	}
	return err
}

// choose returns the partitions asked for, all if none is.
func choose(ctx context.Context, c *client.Client, topic string, asked list) ([]int32, error) {
	n, err := c.Partitions(ctx, topic)
	if err != nil {
		return nil, err
	}
	var which []int32
	if len(asked) > 0 {
		asked = strings.Split(strings.Join(asked, ","), ",")
	}
	for _, s := range asked {
		p, err := strconv.ParseInt(strings.TrimSpace(s), 10, 32)
		if err != nil || p < 0 || p >= int64(n) {
			return nil, usageError("-p %s: topic %s has partitions 0 to %d", s, topic, n-1)
		}
		which = append(which, int32(p))
	}
	for p := int32(0); p < n && len(asked) == 0; p++ {
		which = append(which, p)
	}
	return which, nil
}

// rangeOf returns what to read of a partition. With --until-end it does not wait for records to come.
func (s *selection) rangeOf(ctx context.Context, c *client.Client, topic string, p int32) (client.Range, error) {
	r, err := s.finder.Range(ctx, topic, p, s.window)
	switch to := s.window.To; {
	case err != nil || !s.untilEnd:
	case to.Kind == seek.Never:
		r.To = client.End()
	case to.Kind == seek.AtOffset: // the other kinds, the current end and a time, never wait
		var end client.Found
		end, err = c.Offset(ctx, topic, p, client.End())
		r.To = client.At(min(end.Offset, wire.Offset(to.N)))
	}
	return r, err
}
