package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Limits on the work of one search.
const (
	maxSearchBytes  = 64 << 20 // uncompressed
	maxSearchTime   = 2 * time.Second
	maxSearchErrors = 100 // damaged ranges and offline partitions
	readBytes       = 1 << 20
	// maxOpenPartitions keeps a cursor short enough for a URL.
	maxOpenPartitions = 256
)

// errEnough stops a visit of records.
var errEnough = errors.New("enough")

// A search collects matching records.
type search struct {
	ops       *ops.Call
	now       func() mem.Now
	ctx       context.Context
	deadline  time.Duration
	selector  *recordfilter.Selector
	exact     []wire.Filter // the index serves these, and the selector implies one of them; nil: no index
	decoder   *schemaregistry.Decoder
	origin    origin
	limit     int
	committed bool

	bytes  int // examined so far
	window window
	record recordfilter.Record // the one that selector has seen last
	page   RecordPage
}

// done reports whether the search must end, and records whether it ends early.
func (s *search) done() bool {
	if len(s.page.Records) >= s.limit || s.ctx.Err() != nil {
		return true
	}
	s.page.Stopped = s.bytes+s.decoder.Written() >= maxSearchBytes || s.now().Mono > s.deadline || len(s.page.Damaged)+len(s.page.Offline) >= maxSearchErrors
	return s.page.Stopped
}

func (s *search) onePartition(t *coord.Topic, partition int64) error {
	r, err := s.ops.OpenReader(t, partition)
	if err != nil {
		return err
	}
	from, err := s.origin.resolve(r)
	if err != nil {
		return err
	}
	if from < r.Start || from > r.End {
		return outOfRange(r, from)
	}
	to, err := s.scan(r, from, s.limit, maxSearchBytes)
	p := &s.page
	p.Partition, p.Start, p.Committed, p.From, p.To = r.ID.Partition, r.Start, r.End, min(from, to), max(from, to)
	slices.SortFunc(p.Records, func(a, b Record) int { return cmp.Compare(a.Offset, b.Offset) })
	return err
}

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

// allPartitions searches the partitions in turns, so that a large one does not
// hide the others.
func (s *search) allPartitions(t *coord.Topic, c cursor) error {
	n := int64(len(t.Partitions))
	if n == 1 {
		return s.onePartition(t, 0)
	}
	for c.next < n || len(c.open) > 0 {
		if s.done() {
			s.page.Resume = c.String()
			break
		}
		p := position{c.next, -1}
		if c.next < n && len(c.open) < maxOpenPartitions {
			c.next++
		} else {
			p, c.open = c.open[0], c.open[1:]
		}
		switch more, err := s.turn(t, &p); {
		case errors.Is(err, wire.CodeBusy):
			return err
		case err != nil:
			offline := node.OfflineReplica{Topic: t.Name, Partition: int32(p.partition), Why: err.Error()}
			s.page.Offline = append(s.page.Offline, offline)
		case more:
			c.open = append(c.open, p)
		}
	}
	slices.SortFunc(s.page.Records, func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return nil
}

// turn advances p by one partition's share of the search.
func (s *search) turn(t *coord.Topic, p *position) (more bool, err error) {
	r, err := s.ops.OpenReader(t, p.partition)
	if err == nil && p.offset < 0 {
		p.offset, err = s.origin.resolve(r)
	}
	if err != nil {
		return false, err
	}
	share := max(1, s.limit/len(t.Partitions))
	p.offset, err = s.scan(r, min(max(p.offset, r.Start), r.End), min(s.limit, len(s.page.Records)+share), s.bytes+readBytes)
	return s.remains(r, p.offset), err
}

func (s *search) remains(r *ops.Reader, at wire.Offset) bool {
	if s.origin.backward() {
		return at > r.Start
	}
	return at < r.End
}

// scan goes from at until the search's totals reach the given records or bytes,
// and returns where it stopped.
func (s *search) scan(r *ops.Reader, at wire.Offset, records, bytes int) (_ wire.Offset, err error) {
	step, found := s.forward, len(s.page.Records)
	if s.origin.backward() {
		step = s.backward
	}
	for err == nil && s.remains(r, at) && !s.done() && len(s.page.Records) < records && s.bytes < bytes {
		if at = s.skipMisses(r, at); s.remains(r, at) {
			at, err = step(r, at, records-len(s.page.Records))
		}
	}
	markOutcomes(r, s.page.Records[found:])
	if s.committed {
		s.page.withholdUncommitted(found)
	}
	return at, err
}

// forward adds up to want matches from one read.
func (s *search) forward(r *ops.Reader, from wire.Offset, want int) (wire.Offset, error) {
	at := from
	_, next, err := s.read(r, at, readBytes, func(batch wire.Batch, rec *wire.Record) error {
		if rec.Offset < at || rec.Offset >= r.End {
			return nil
		}
		at = rec.Offset + 1
		s.page.Looked++
		selected, err := s.selects(r, rec)
		if selected {
			s.page.Records = append(s.page.Records, newRecord(s.decoder, s.page.Topic, r.ID.Partition, rec).in(batch))
			if want--; want == 0 {
				return errEnough
			}
		}
		return err
	})
	switch {
	case err == errEnough:
		return at, nil
	case err != nil:
		_, next, err = s.skip(r, at, err)
	case next <= from:
		err = wire.Errorf(wire.CodeOffsetNotAvailable, "offset %d cannot be read yet", from)
	}
	return min(next, r.End), err
}

func (s *search) selects(r *ops.Reader, rec *wire.Record) (bool, error) {
	s.record = recordfilter.Record{Record: *rec, Topic: s.page.Topic, Partition: r.ID.Partition}
	selected, err := s.selector.Selects(&s.record)
	return selected, Unavailable(err)
}

func (s *search) read(r *ops.Reader, at wire.Offset, maxBytes int, visit func(wire.Batch, *wire.Record) error) (first, next wire.Offset, err error) {
	return r.Batches(at, maxBytes, func(batches []byte) error {
		s.bytes += len(batches)
		return eachRecord(batches, visit)
	})
}

// skip records the unreadable range around at and returns it. If cause is not
// about the stored bytes, skip returns cause.
func (s *search) skip(r *ops.Reader, at wire.Offset, cause error) (from, to wire.Offset, _ error) {
	if bad, ok := errors.AsType[*storage.CorruptRange](cause); ok {
		from, to = bad.From, bad.To
	} else if errors.Is(cause, wire.CodeTooLarge) || errors.Is(cause, wire.ErrCorrupt) {
		from, to, _ = r.Batches(at, 1, func([]byte) error { return nil })
	} else {
		return at, at, cause
	}
	from, to = min(from, at), max(to, at+1)
	s.page.Damaged = append(s.page.Damaged, Unreadable{r.ID.Partition, max(from, r.Start), to, cause.Error()})
	return from, to, nil
}
