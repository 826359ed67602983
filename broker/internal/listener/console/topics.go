package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/groupwhy"
	"github.com/teralog/teralog/wire"
)

const maxRows = 500

// A Topic is a row of /api/topics, with sums over its online partitions.
type Topic struct {
	Name       string       `json:"name"`
	ID         wire.TopicID `json:"id"`
	IDString   wire.TopicID `json:"id_str,string"` // JavaScript rounds 64-bit numbers
	Partitions int          `json:"partitions"`
	Offline    int          `json:"offline"`
	Records    int64        `json:"records"`
	Appended   int64        `json:"appended"` // sum of the log ends
	Bytes      int64        `json:"bytes"`
	Queued     int          `json:"queued"`
	LastAppend int64        `json:"last_append"` // Unix milliseconds; 0: never
	Flush      string       `json:"flush"`
	Hold       Hold         `json:"hold,omitzero"`
}

// A Hold is the state of a topic's legal holds.
type Hold struct {
	Open  bool  `json:"open"`
	Until int64 `json:"until"` // Unix milliseconds; 0: no dated hold
}

func holdOf(t *coord.Topic) Hold { return Hold{t.Config.Hold, t.Config.HoldUntil} }

// end is when the holds end, for sorting.
func (h Hold) end() int64 {
	if h.Open {
		return math.MaxInt64
	}
	return h.Until
}

// A Partition is a row of /api/partitions. Unknown figures are -1. Queue and
// directory are those of this broker's replica.
type Partition struct {
	Topic       string        `json:"topic"`
	Partition   int32         `json:"partition"`
	State       string        `json:"state"`
	Leader      wire.NodeID   `json:"leader"`
	Epoch       wire.Epoch    `json:"epoch"`
	Start       wire.Offset   `json:"start"`
	Committed   wire.Offset   `json:"committed"`
	End         wire.Offset   `json:"end"`
	Bytes       int64         `json:"bytes"`
	Queued      int           `json:"queued"`
	QueuedBytes int64         `json:"queued_bytes"`
	LastAppend  int64         `json:"last_append"`
	Directory   string        `json:"directory"`
	Replicas    []wire.NodeID `json:"replicas"`
	ISR         []wire.NodeID `json:"isr"`
}

// Rows is one page of a sorted list.
type Rows[T any] struct {
	Now   int64 `json:"now"` // monotonic milliseconds, for rates
	Total int   `json:"total"`
	Skip  int   `json:"skip"`
	Rows  []T   `json:"rows"`

	Settings []Setting         `json:"settings,omitempty"`
	Warnings []groupwhy.Reason `json:"warnings,omitempty"`
	Hold     Hold              `json:"hold,omitzero"`
	Folded   int               `json:"folded,omitempty"` // retry and dead-letter topics that were left out
}

// A Setting is one topic setting.
type Setting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

type column[T any] struct {
	name    string
	compare func(a, b *T) int
}

func by[T any, V cmp.Ordered](name string, value func(*T) V) column[T] {
	return column[T]{name, func(a, b *T) int { return cmp.Compare(value(a), value(b)) }}
}

var topicColumns = []column[Topic]{
	by("name", func(t *Topic) string { return t.Name }),
	by("partitions", func(t *Topic) int { return t.Partitions }),
	by("offline", func(t *Topic) int { return t.Offline }),
	by("records", func(t *Topic) int64 { return t.Records }),
	by("bytes", func(t *Topic) int64 { return t.Bytes }),
	by("queued", func(t *Topic) int { return t.Queued }),
	by("last_append", func(t *Topic) int64 { return t.LastAppend }),
	by("flush", func(t *Topic) string { return t.Flush }),
	by("hold", func(t *Topic) int64 { return t.Hold.end() }),
}

var partitionColumns = []column[Partition]{
	{"partition", func(a, b *Partition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	}},
	by("state", func(p *Partition) string { return p.State }),
	by("start", func(p *Partition) wire.Offset { return p.Start }),
	by("committed", func(p *Partition) wire.Offset { return p.Committed }),
	by("end", func(p *Partition) wire.Offset { return p.End }),
	by("bytes", func(p *Partition) int64 { return p.Bytes }),
	by("queued", func(p *Partition) int { return p.Queued }),
	by("last_append", func(p *Partition) int64 { return p.LastAppend }),
	by("directory", func(p *Partition) string { return p.Directory }),
}

// A listing selects an order and a page.
type listing[T any] struct {
	columns     []column[T]
	sort        string
	desc        bool
	skip, limit int
}

func parseListing[T any](q *Query, columns []column[T]) listing[T] {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.name
	}
	return listing[T]{
		columns: columns, sort: q.OneOf("sort", names...), desc: q.OneOf("order", "asc", "desc") == "desc",
		skip: int(q.Number("skip", 0, math.MaxInt32, 0)), limit: int(q.Number("limit", 1, maxRows, 100)),
	}
}

func (l *listing[T]) of(all []T) Rows[T] {
	i := slices.IndexFunc(l.columns, func(c column[T]) bool { return c.name == l.sort })
	slices.SortStableFunc(all, func(a, b T) int {
		if l.desc {
			a, b = b, a
		}
		return l.columns[i].compare(&a, &b)
	})
	skip := min(l.skip, len(all))
	return Rows[T]{Total: len(all), Skip: skip, Rows: all[skip:min(skip+l.limit, len(all))]}
}

func (b *Broker) listTopics(q *Query) (any, error) {
	fold := q.Flag("fold")
	found := q.ops.Topics(func(name string) bool { return q.finds(name) })
	listed := map[string]*coord.Topic{}
	for _, t := range found {
		if !fold || !foldable(t) {
			listed[t.Name] = t
		}
	}
	all := []Topic{}
	for _, t := range q.ops.DescribeTopics(func(name string) bool { return listed[name] != nil }) {
		row := topicRow(q, &t)
		row.Hold = holdOf(listed[t.Name])
		all = append(all, row)
	}
	list := parseListing(q, topicColumns)
	page := list.of(all)
	page.Now = b.Now().Mono.Milliseconds()
	page.Folded = len(found) - len(listed)
	return page, nil
}

// foldable spares a held topic, so that folding hides no hold.
func foldable(t *coord.Topic) bool {
	return (wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)) && !t.Config.Held()
}

func topicRow(q *Query, t *wire.TopicDescription) Topic {
	row := Topic{Name: t.Name, ID: t.ID, IDString: t.ID, Partitions: len(t.Partitions)}
	for _, s := range t.Settings {
		if s.Key == "flush" {
			row.Flush = s.Value
		}
	}
	for n := range t.Partitions {
		p := partitionRow(q, t, n)
		if t.Partitions[n].Code != wire.CodeOK {
			row.Offline++
			continue
		}
		row.Records += int64(p.Committed - p.Start)
		row.Appended += int64(p.End)
		row.Bytes += p.Bytes
		row.Queued += p.Queued
		row.LastAppend = max(row.LastAppend, p.LastAppend)
	}
	return row
}

func (b *Broker) listPartitions(q *Query) (any, error) {
	var settings []Setting
	var warnings []groupwhy.Reason
	var hold Hold
	only := q.Text("topic")
	if only != "" {
		t, err := b.topic(q)
		if err != nil {
			return nil, err
		}
		hold = holdOf(t)
		for _, s := range t.Config.Settings() {
			settings = append(settings, Setting{s.Key, s.Value})
		}
	}
	all := []Partition{}
	for _, t := range q.ops.DescribeTopics(func(name string) bool { return only == "" || name == only }) {
		if only != "" {
			warnings = topicWarnings(q, &t)
		}
		for n := range t.Partitions {
			if p := partitionRow(q, &t, n); q.finds(fmt.Sprintf("%s/%d", p.Topic, p.Partition), p.State) {
				all = append(all, p)
			}
		}
	}
	list := parseListing(q, partitionColumns)
	page := list.of(all)
	page.Now, page.Settings, page.Warnings = b.Now().Mono.Milliseconds(), settings, warnings
	page.Hold = hold
	return page, nil
}

func partitionRow(q *Query, t *wire.TopicDescription, n int) Partition {
	d := &t.Partitions[n]
	row := Partition{
		Topic: t.Name, Partition: d.Partition, State: d.Code.Error(), Leader: d.Leader, Epoch: d.Epoch,
		Start: d.Start, Committed: d.Committed, End: d.End, Bytes: d.Bytes, LastAppend: max(d.LastAppendTime, 0),
		Replicas: t.Replicas[n].Replicas, ISR: t.Replicas[n].ISR,
	}
	id := wire.PartitionID{Topic: t.ID, Partition: d.Partition}
	row.Queued, row.QueuedBytes, row.Directory = q.ops.LocalReplica(id)
	return row
}
