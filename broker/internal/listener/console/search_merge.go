package console

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxOpenPartitions keeps a cursor short enough for a URL.
const maxOpenPartitions = 256

// A cursor is the progress of a search across partitions. Its text form is
// next,partition:offset,partition:offset.
type cursor struct {
	next int64      // the first partition not yet begun
	open []position // begun and unfinished
}

type position struct {
	partition int64
	offset    wire.Offset // -1: the search's origin
}

func parseCursor(q *Query) (c cursor) {
	parts := strings.Split(cmp.Or(q.Text("resume"), "0"), ",")
	number := func(s string) int64 {
		n, err := strconv.ParseUint(s, 10, 63)
		if err != nil || len(parts) > maxOpenPartitions+1 {
			q.fail("resume must be the value from an earlier response")
		}
		return int64(n)
	}
	c.next = number(parts[0])
	for _, part := range parts[1:] {
		partition, offset, _ := strings.Cut(part, ":")
		c.open = append(c.open, position{number(partition), wire.Offset(number(offset))})
	}
	return c
}

func (c cursor) String() string {
	text := strconv.AppendInt(nil, c.next, 10)
	for _, p := range c.open {
		text = fmt.Appendf(text, ",%d:%d", p.partition, p.offset)
	}
	return string(text)
}

// A merge keeps the matches that come first by time, of all partitions. It takes from each
// partition without a gap, so that one offset says where the next page continues.
type merge struct {
	backward bool
	limit    int
	sources  []*source // the next turn goes to the first that is wanted
	best     []*match
}

// A source is an open partition.
type source struct {
	position
	more    bool     // records follow the position
	beyond  bool     // they belong to a later page
	matches []*match // those in best, in the order of the search
}

type match struct {
	Record
	source *source
	// rank is the time, or that of a later match of the source if that comes first.
	// One record with an odd time thus does not hide the rest of its partition.
	rank int64
}

// order compares two times or offsets in the direction of the search.
func (m *merge) order(a, b int64) int {
	if m.backward {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// add takes the next records of a source, and returns those that do not fit to their sources.
func (m *merge) add(from *source, records []Record) {
	slices.SortFunc(records, func(a, b Record) int { return m.order(int64(a.Offset), int64(b.Offset)) })
	for _, r := range records {
		found := &match{r, from, r.Time}
		for i := len(from.matches) - 1; i >= 0 && m.order(r.Time, from.matches[i].rank) < 0; i-- {
			from.matches[i].rank = r.Time
		}
		from.matches = append(from.matches, found)
		m.best = append(m.best, found)
	}
	slices.SortFunc(m.best, func(a, b *match) int {
		return cmp.Or(m.order(a.rank, b.rank), cmp.Compare(a.Partition, b.Partition), m.order(int64(a.Offset), int64(b.Offset)))
	})
	if len(m.best) < m.limit {
		return
	}
	for _, late := range slices.Backward(m.best[m.limit:]) {
		p := late.source
		p.matches = p.matches[:len(p.matches)-1]
		p.offset, p.more, p.beyond = late.Offset, true, true
		if m.backward {
			p.offset++
		}
	}
	m.best = m.best[:m.limit]
	m.best[m.limit-1].source.beyond = true
}

// nextTurn returns nil if no partition can add to the page. It opens partitions up to n.
func (m *merge) nextTurn(c *cursor, n int64) *source {
	m.sources = slices.DeleteFunc(m.sources, func(p *source) bool { return !p.more && len(p.matches) == 0 })
	p := &source{position: position{c.next, -1}, more: true}
	if c.next < n && len(m.sources) < maxOpenPartitions {
		c.next++
	} else if i := slices.IndexFunc(m.sources, func(p *source) bool { return p.more && !p.beyond }); i >= 0 {
		p = m.sources[i]
		m.sources = slices.Delete(m.sources, i, i+1)
	} else {
		return nil
	}
	m.sources = append(m.sources, p)
	return p
}

// allPartitions searches the partitions in turns, so that a large one does not hide the others.
func (s *search) allPartitions(t *coord.Topic, c cursor) error {
	n := int64(len(t.Partitions))
	if n == 1 {
		return s.onePartition(t, 0)
	}
	m := merge{backward: s.origin.backward(), limit: s.limit}
	for _, p := range c.open {
		m.sources = append(m.sources, &source{position: p, more: true})
	}
	for !s.done() {
		p := m.nextTurn(&c, n)
		if p == nil {
			break
		}
		if err := s.turn(t, p); errors.Is(err, wire.CodeBusy) {
			s.page.Records = nil
			return err
		} else if err != nil {
			p.more = false
			s.page.Offline = append(s.page.Offline, node.OfflineReplica{Topic: t.Name, Partition: int32(p.partition), Why: err.Error()})
		}
		m.add(p, s.page.Records)
		s.page.Records = s.page.Records[:0]
	}
	s.page.finishMerge(&m, c.next, n)
	return nil
}

// turn advances p by its share of a page, or by as much as it has on the page already.
func (s *search) turn(t *coord.Topic, p *source) error {
	r, err := s.ops.OpenReader(t, p.partition)
	if err == nil && p.offset < 0 {
		p.offset, err = s.origin.resolve(r)
	}
	if err != nil {
		return err
	}
	want := min(max(1, s.limit/len(t.Partitions), len(p.matches)), s.limit-len(p.matches))
	p.offset, err = s.scan(r, min(max(p.offset, r.Start), r.End), want, s.bytes+readBytes)
	p.more = s.remains(r, p.offset)
	return err
}

// finishMerge takes the result of a merge that has begun so many of a topic's partitions.
func (page *RecordPage) finishMerge(m *merge, begun, partitions int64) {
	for _, found := range m.best {
		page.Records = append(page.Records, found.Record)
	}
	slices.SortFunc(page.Records, func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	c := cursor{next: begun}
	for _, p := range m.sources {
		if p.more {
			c.open = append(c.open, p.position)
		}
	}
	page.Unsearched = max(partitions-begun, 0)
	page.Stopped = page.Stopped && (page.Unsearched > 0 || len(c.open) > 0)
	if page.Unsearched > 0 || len(c.open) > 0 {
		page.Resume = c.String()
	}
}
