package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/wire"
)

// DLQ is the command `teralog dlq`.
func DLQ(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "dlq", []subcommand{
		{"ls|list", "count the dead letters of each group", dlqList},
		{"peek", "print a group's dead letters", dlqPeek},
		{"redrive", "hand dead letters back to their group", dlqRedrive},
		{"discard", "delete dead letters", dlqDiscard},
	}, args, in, out, notes)
}

type deadLetterCount struct {
	Group      string `json:"group"`
	Topic      string `json:"topic"`
	Records    int64  `json:"records"`
	LastReason string `json:"last_reason"`
}

func dlqList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog dlq ls [flags]\n\nCounts the waiting dead letters of each group that has run a handler.\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		return giveUpAfter(ctx, f.requestTimeout, c.LastError, func(ctx context.Context) error {
			queues, err := deadLetterQueues(ctx, c)
			if err != nil {
				return err
			}
			t := newTable("GROUP", "TOPIC", "RECORDS", "LAST-REASON")
			for _, q := range queues {
				for l, err := range c.DeadLetters(ctx, q.Group) {
					if err != nil {
						return err
					}
					q.Records, q.LastReason = q.Records+1, l.Reason
				}
				t.row(q.Group, q.Topic, q.Records, fmt.Sprintf("%.80s", cmp.Or(q.LastReason, "-")))
			}
			return f.print(queues, t)
		})
	})
}

// deadLetterQueues goes by topics, since dead letters outlive their group.
func deadLetterQueues(ctx context.Context, c *client.Client) ([]*deadLetterCount, error) {
	topics, err := c.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := c.ListGroups(ctx)
	if incomplete(err) { // the topics of the missing groups name them too
		err = nil
	}
	names, queues := map[string]string{}, []*deadLetterCount{}
	for _, g := range groups {
		names[wire.DeadLetterTopic(g.Name)] = g.Name
	}
	for _, t := range topics {
		if _, suffix, _ := strings.Cut(t.Name, "."); wire.IsDeadLetterTopic(t.Name) && suffix != "" {
			queues = append(queues, &deadLetterCount{Group: cmp.Or(names[t.Name], suffix), Topic: t.Name})
		}
	}
	return queues, err
}

const dlqPeekHelp = `Usage: teralog dlq peek GROUP [flags]

Prints the group's dead letters, oldest first, and leaves them in place. Topic,
partition, offset and time are those of the original record.
` + filterHelp

func dlqPeek(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(dlqPeekHelp, out)
	f.notes.w = notes
	f.formats("text", "raw", "jsonl", "csv")
	selector := newRecordSelector(f, recordfilter.Letter)
	csv := newCSVFormat(f, recordfilter.Letter, "topic,partition,offset,time,key,value,reason")
	limit := f.Uint64("n", 0, "stop after this many")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		defer selector.close()
		heading, err := csv.open()
		if err := cmp.Or(err, selector.open(ctx, f)); err != nil {
			return err
		}
		format := recordFormat{f.format, fieldFormatterFor(out), &selector.decoder}
		w, left := bufio.NewWriter(&interruptibleWriter{ctx: ctx, w: out}), cmp.Or(*limit, math.MaxUint64)
		w.Write(heading) // Flush returns the error
		print := func(l *client.DeadLetter) error {
			record, text := recordOfLetter(l), w.AvailableBuffer()
			selected, err := selector.selects(record)
			switch {
			case !selected:
				return err
			case csv.writer != nil:
				text, err = csv.appendRow(text, selector, record)
			default:
				text = appendDeadLetter(text, l, format)
			}
			left--
			_, writeErr := w.Write(text)
			return cmp.Or(err, writeErr)
		}
		err = giveUpAfter(ctx, f.requestTimeout, c.LastError, func(ctx context.Context) error {
			for l, err := range c.DeadLetters(ctx, args[0]) {
				if err == nil {
					err = print(l)
				}
				if err != nil || left == 0 {
					return err
				}
			}
			return nil
		})
		return selector.result(cmp.Or(err, w.Flush()))
	})
}

func recordOfLetter(l *client.DeadLetter) *recordfilter.Record {
	r := recordOf(l.Delivery)
	r.Reason = l.Reason
	return r
}

func appendDeadLetter(dst []byte, l *client.DeadLetter, format recordFormat) []byte {
	m := client.Message{Topic: l.Topic, Partition: l.Partition, AppendTime: l.StoredAt, LeaderEpoch: wire.NoEpoch,
		Record: wire.Record{Offset: l.Offset, Time: l.Time, Key: l.Key, Value: l.Value, Headers: l.Headers}}
	switch format.name {
	case "raw":
		return format.appendRecord(dst, &m)
	case "text":
		dst = format.appendRecord(append(dst, l.Topic+"/"...), &m)
		dst = fmt.Appendf(dst[:len(dst)-len("\n")], "\tattempts=%d redrives=%d ", l.Attempt, l.Redrives)
		if l.Edited {
			dst = append(dst, "edited=true "...)
		}
		return fmt.Appendf(dst, "reason=%s\n", printable(l.Reason))
	}
	dst = format.appendRecord(dst, &m)
	dst = fmt.Appendf(dst[:len(dst)-len("}\n")], `,"attempts":%d,"redrives":%d,`, l.Attempt, l.Redrives)
	if l.Edited {
		dst = append(dst, `"edited":true,`...)
	}
	dst = append(dst, `"reason":`...)
	return append(recordjson.AppendBytes(dst, []byte(l.Reason)), "}\n"...)
}
