package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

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
