package console

import (
	"strings"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// firstSkipOffsets is how far a backward search asks the index first.
const firstSkipOffsets = 4096

// indexedParts returns the conditions of a search that have no wildcard, if the topic's index serves them.
// There is one filter for each stored form of the key.
func (s *search) indexedParts(t *coord.Topic, key, header string) []wire.Filter {
	exact := func(pattern string) bool { return pattern != "" && strings.Trim(pattern, "*") == pattern }
	var f wire.Filter
	if name, value, _ := strings.Cut(header, "="); exact(value) {
		f.Headers = []wire.Header{{Key: []byte(name), Value: []byte(value)}}
	}
	withKey := wire.Filter{Key: []byte(key), Headers: f.Headers}
	if exact(key) && t.Config.KeyIndex().Serves(&withKey) {
		if framed, known := s.framedKeys(t.Name, key); known {
			all := []wire.Filter{withKey}
			for _, key := range framed {
				all = append(all, wire.Filter{Key: key, Headers: f.Headers})
			}
			return all
		}
	}
	if t.Config.KeyIndex().Serves(&f) {
		return []wire.Filter{f}
	}
	return nil
}

// framedKeys returns the stored keys that decode to a text, if they can be known without a scan.
// The keys in a handler's topics have the schemas of other topics.
func (s *search) framedKeys(topic, text string) (keys [][]byte, known bool) {
	if s.decoder != nil && (text[0] == '{' || wire.IsRetryTopic(topic) || wire.IsDeadLetterTopic(topic)) {
		return nil, false
	}
	keys, err := s.decoder.Keys(topic, text)
	return keys, err == nil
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
