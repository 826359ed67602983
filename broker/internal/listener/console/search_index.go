package console

import (
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// firstSkipOffsets is how far a backward search asks the index first.
const firstSkipOffsets = 4096

// indexedParts returns the exact conditions of a search, if the topic's index serves them.
// There is one filter for each stored form of the key.
func (s *search) indexedParts(t *coord.Topic) []wire.Filter {
	filters, _ := s.selector.Delegated(s.decoder, t.Name) // without the registry, the search fails at the first key that needs it
	if !t.Config.KeyIndex().Serves(&filters[0]) {
		return nil
	}
	return filters
}

// skipMisses moves a search past offsets that hold no match. It stops at any error,
// which the following read then meets and reports.
func (s *search) skipMisses(r *ops.Reader, at wire.Offset) wire.Offset {
	if s.exact == nil {
		return at
	}
	s.page.Indexed = true
	// Each filter needs to be tried only up to the nearest match of the others.
	nearest := r.End
	if s.origin.backward() {
		nearest = r.Start
	}
	for _, f := range s.exact {
		if s.origin.backward() {
			nearest = s.skipBackward(r, f, at, nearest)
		} else {
			nearest = s.skipForward(r, f, at, nearest)
		}
	}
	return nearest
}

func (s *search) skipForward(r *ops.Reader, f wire.Filter, at, end wire.Offset) wire.Offset {
	for at < end && !s.done() {
		result, err := r.Search(f, at, end, 1)
		if err != nil || result.Next <= at {
			break
		}
		if first, _, found := matchedRange(result.Data, at, end); found {
			return first
		}
		at = min(result.Next, end)
	}
	return at
}

func (s *search) skipBackward(r *ops.Reader, f wire.Filter, before, start wire.Offset) wire.Offset {
	for span := wire.Offset(firstSkipOffsets); before > start && span >= firstSkipOffsets && !s.done(); {
		from := max(before-span, start)
		result, err := r.Search(f, from, before, readBytes)
		if err != nil || result.Next < before {
			span /= windowGrowth
			continue
		}
		if _, end, found := matchedRange(result.Data, from, before); found {
			return end
		}
		before, span = from, min(2*span, from+firstSkipOffsets)
	}
	return before
}

// matchedRange narrows a range of offsets to the batches in it that have records.
func matchedRange(batches []byte, from, to wire.Offset) (first, end wire.Offset, found bool) {
	first = to
	for b, err := range wire.Batches(batches) {
		if err != nil {
			return from, to, true
		}
		if b.Count() > 0 && b.BaseOffset() < to {
			first, end, found = min(first, b.BaseOffset()), b.NextOffset(), true
		}
	}
	return max(first, from), min(end, to), found
}
