package console

import (
	"bytes"
	"context"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const (
	maxDeadLetters    = 50 // in one response
	deadLetterFetches = 16 // for one response
)

// A DeadLetterTopic counts the letters that wait in one group's topic.
type DeadLetterTopic struct {
	Topic  string `json:"topic"`
	Status string `json:"status"`
	Lag
}

// A DeadLetterPage lists letters, oldest first.
type DeadLetterPage struct {
	Group   string       `json:"group"` // that owns the topic; empty: unknown
	Letters []DeadLetter `json:"letters"`
	Next    wire.Offset  `json:"next"`
	More    bool         `json:"more"`

	Undecoded recordfilter.Undecided `json:"undecoded,omitzero"` // as in a RecordPage
}

// A DeadLetter is the preview of a record and of the teralog.* headers that
// describe its origin and failure.
type DeadLetter struct {
	Offset  wire.Offset       `json:"offset"`
	Key     *Bytes            `json:"key"`
	Value   *Bytes            `json:"value"`
	History map[string]string `json:"history"`
}

func (b *Broker) listDeadLetterTopics(q *Query) (any, error) {
	topics := []DeadLetterTopic{}
	for _, t := range q.ops.Topics(wire.IsDeadLetterTopic) {
		if q.Context().Err() != nil {
			break
		}
		backlog := q.ops.Backlog(t)
		topics = append(topics, DeadLetterTopic{t.Name, backlog.Code.Error(), Lag(backlog.Lag)})
	}
	return topics, nil
}

func (b *Broker) listDeadLetters(q *Query) (any, error) {
	page := &DeadLetterPage{Letters: []DeadLetter{}, Next: wire.Offset(q.Number("offset", 0, math.MaxInt64, 0))}
	selector := q.filterParam(recordfilter.Letter)
	return page, b.withTopic(q, func(t *coord.Topic) error {
		r, err := q.ops.OpenReader(t, 0)
		if err != nil {
			return err
		}
		page.Group = b.groupOf(t.Name)
		page.Next = max(page.Next, r.Start)
		page.More = page.Next < r.End
		for n := 0; n < deadLetterFetches && page.More && len(page.Letters) < maxDeadLetters && err == nil; n++ {
			err = page.read(r, t.Name, selector)
		}
		page.Undecoded = selector.Undecided
		for _, l := range page.Letters {
			q.ops.Reveal(0, l.Offset, l.Key.shown()+l.Value.shown())
		}
		return err
	})
}

// groupOf returns the group of a dead-letter topic, whose name may be hashed.
func (b *Broker) groupOf(topic string) string {
	if !wire.IsDeadLetterTopic(topic) {
		return ""
	}
	if item, ok := b.Image().Get(ownership.Table, topic+"/"); ok {
		return string(item.Value)
	}
	groups, incomplete := b.groupsFor(b.Ops.Begin(context.Background(), nil, new(ops.Operation))) // as the broker
	if i := slices.IndexFunc(groups, func(g Group) bool { return wire.DeadLetterTopic(g.Name) == topic }); i >= 0 {
		return groups[i].Name
	}
	// The group has expired. Under a hashed name its letters would reach no handler.
	if _, name, _ := strings.Cut(topic, "."); !incomplete && !hashedName.MatchString(name) {
		return name
	}
	return ""
}

var hashedName = regexp.MustCompile(`\.[0-9a-f]{12}$`)

// read adds the committed letters of one fetch.
func (page *DeadLetterPage) read(r *ops.Reader, topic string, s *recordfilter.Selector) error {
	result, err := r.Fetch(page.Next, 256<<10, true)
	if err != nil {
		return err
	}
	for batch, err := range wire.Batches(result.Data) {
		if err == nil && !aborted(&result, batch) {
			err = eachRecord(batch, func(_ wire.Batch, r *wire.Record) error { return page.add(s, topic, r) })
		}
		if err != nil {
			return err
		}
	}
	if len(page.Letters) < maxDeadLetters {
		page.Next = result.Next
	}
	page.More = page.Next < result.Stable
	return nil
}

func (page *DeadLetterPage) add(s *recordfilter.Selector, topic string, r *wire.Record) error {
	if r.Offset < page.Next || len(page.Letters) == maxDeadLetters {
		return nil
	}
	letter := &recordfilter.Record{Record: *r, Topic: topic}
	if e, sealed := handlertopic.Open(*r); sealed {
		letter = &recordfilter.Record{Record: e.Record, Topic: e.Topic, Partition: e.Partition, Reason: e.Reason}
	}
	if selected, err := s.Selects(letter); !selected {
		return Unavailable(err)
	}
	key, value := subjects(topic, r.Headers)
	l := DeadLetter{r.Offset, previewDecoded(s.Decoder, key, r.Key, maxKeyBytes), previewDecoded(s.Decoder, value, r.Value, maxKeyBytes), historyOf(r.Headers)}
	page.Letters, page.Next = append(page.Letters, l), r.Offset+1
	return nil
}

// historyOf returns the headers that a handler adds to a retry or a dead letter.
func historyOf(headers []wire.Header) map[string]string {
	history := map[string]string{}
	for _, h := range headers { // a handler's come last
		if name, ok := bytes.CutPrefix(h.Key, []byte("teralog.")); ok {
			history[string(name)] = string(h.Value)
		}
	}
	return history
}
