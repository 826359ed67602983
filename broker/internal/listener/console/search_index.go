package console

import (
	"strings"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// firstSkipOffsets is how far a backward search asks the index first.
const firstSkipOffsets = 4096

// indexedPart returns the conditions of a search that have no wildcard, if the topic's index serves them.
func indexedPart(image *coord.Image, topic, key, header string) (f wire.Filter) {
	exact := func(pattern string) bool { return pattern != "" && strings.Trim(pattern, "*") == pattern }
	if exact(key) {
		f.Key = []byte(key)
	}
	if name, value, _ := strings.Cut(header, "="); exact(value) {
		f.Headers = []wire.Header{{Key: []byte(name), Value: []byte(value)}}
	}
	if t := image.Topic(topic); t == nil || !indexed(image, t, &f) {
		return wire.Filter{}
	}
	return f
}

func indexed(image *coord.Image, t *coord.Topic, f *wire.Filter) bool {
	return image.Level() >= feature.Lookups && t.Config.KeyIndex().Serves(f)
}

// skipMisses moves a search past offsets that hold no match. It stops at any error,
// which the following read then meets and reports.
func (s *search) skipMisses(r *ops.Reader, at wire.Offset) wire.Offset {
	if s.exact.IsZero() {
		return at
	}
	s.page.Indexed = true
	if s.origin.backward() {
		return s.skipBackward(r, at)
	}
	for at < r.End && !s.done() {
		result, err := r.Search(s.exact, at, r.End, 1)
		if err != nil || result.Next <= at {
			break
		}
		if first, _, found := matchedRange(result.Data, at, r.End); found {
			return first
		}
		at = min(result.Next, r.End)
	}
	return at
}

func (s *search) skipBackward(r *ops.Reader, before wire.Offset) wire.Offset {
	for span := wire.Offset(firstSkipOffsets); before > r.Start && span >= firstSkipOffsets && !s.done(); {
		from := max(before-span, r.Start)
		result, err := r.Search(s.exact, from, before, readBytes)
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
