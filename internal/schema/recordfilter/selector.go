package recordfilter

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/wire"
)

// A Selector applies a filter to many records, and counts those for which it is undecided.
// It is not safe for concurrent use.
type Selector struct {
	Filter
	Reader
	Undecided Undecided

	counted map[wire.Offset]bool // the positions of SelectsAt that are in Undecided
}

// Undecided counts the records whose own bytes kept a condition or a column from being evaluated.
type Undecided struct {
	Records int64  `json:"records"`
	Why     string `json:"why"` // for the first of them
}

// Selects reports whether the filter selects a record. It returns an error only if the schema registry
// or a budget has failed, so that the same record may be selected later.
func (s *Selector) Selects(r *Record) (bool, error) {
	if len(s.Filter) == 0 {
		return true, nil
	}
	s.Reset(r)
	selected, err := s.Matches(&s.Reader)
	return selected, s.Count(err)
}

// SelectsAt is Selects for a pass over a log that may begin again. It counts the record at a position once.
func (s *Selector) SelectsAt(position wire.Offset, r *Record) (bool, error) {
	before := s.Undecided
	selected, err := s.Selects(r)
	if s.counted[position] {
		s.Undecided = before
	} else if s.Undecided != before {
		if s.counted == nil {
			s.counted = map[wire.Offset]bool{}
		}
		s.counted[position] = true
	}
	return selected, err
}

// Count notes the error of the current record, which may be nil. It returns those that Selects does.
func (s *Selector) Count(err error) error {
	if err == nil || errors.Is(err, schemaregistry.ErrUnavailable) {
		return err
	}
	if s.Undecided.Records++; s.Undecided.Records == 1 {
		r := s.record
		s.Undecided.Why = fmt.Sprintf("%s/%d@%d: %v", r.Topic, r.Partition, r.Offset, err)
		if r.Offset < 0 { // a delayed record
			s.Undecided.Why = err.Error()
		}
	}
	return nil
}

// Err returns nil unless there are such records.
func (u Undecided) Err() error {
	switch u.Records {
	case 0:
		return nil
	case 1:
		return fmt.Errorf("the fields of a record could not be read: %s", u.Why)
	}
	return fmt.Errorf("the fields of %d records could not be read; the first: %s", u.Records, u.Why)
}
