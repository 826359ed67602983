package console

import (
	"time"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A storedLetter is a record of a dead-letter topic, with the results of handlertopic.First.
// Its position is never above its offset.
type storedLetter struct {
	*wire.Record
	position wire.Offset
	storedAt int64
}

// A letterScan reads dead-letter topics in the order of their logs, within the limits of one search.
type letterScan struct {
	b        *Broker
	q        *Query
	deadline time.Duration
	bytes    int
	stopped  bool // at a limit
}

func (b *Broker) newLetterScan(q *Query) *letterScan {
	return &letterScan{b: b, q: q, deadline: b.Now().Mono + maxSearchTime}
}

// each visits the committed letters from an offset, and returns the offset at which it has ended.
// visit may end it with errEnough.
func (s *letterScan) each(r *ops.Reader, at wire.Offset, visit func(storedLetter) error) (wire.Offset, error) {
	for at = max(at, r.Start); at < r.End; {
		if s.stopped = s.bytes > 0 && s.spent(); s.stopped {
			break
		}
		result, err := r.Fetch(at, readBytes/4, true)
		if err != nil || result.Next <= at { // a transaction is open
			return at, err
		}
		s.bytes += len(result.Data)
		for batch, err := range wire.Batches(result.Data) {
			if err == nil && !aborted(&result, batch) {
				err = eachRecord(batch, func(_ wire.Batch, rec *wire.Record) error {
					if rec.Offset < at {
						return nil
					}
					at = rec.Offset
					position, storedAt := handlertopic.First(rec, batch.AppendTime())
					return visit(storedLetter{rec, position, storedAt})
				})
			}
			if err == errEnough {
				return at, nil
			} else if err != nil {
				return at, err
			}
		}
		at = result.Next
	}
	return at, nil
}

func (s *letterScan) spent() bool {
	return s.bytes+s.q.decoder.Written() >= maxSearchBytes || s.b.Now().Mono > s.deadline || s.q.Context().Err() != nil
}

// findLetter returns the offset at which the letter with a position is stored now.
func (b *Broker) findLetter(q *Query, r *ops.Reader, position wire.Offset) (wire.Offset, error) {
	s, found := b.newLetterScan(q), false
	at, err := s.each(r, position, func(l storedLetter) error {
		if found = l.position == position; found {
			return errEnough
		}
		return nil
	})
	switch {
	case err != nil || found:
		return at, err
	case s.stopped:
		return at, wire.Errorf(wire.CodeOutOfRange, "letter %d is not among those that one search can read; use `teralog dlq`", position)
	}
	return at, wire.Errorf(wire.CodeOutOfRange, "letter %d is not waiting; it may have been redriven or discarded", position)
}
