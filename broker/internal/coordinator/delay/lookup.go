package delay

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

const (
	// Releases wait while a look-up runs, so one request examines at most this much.
	lookupPages = 128
	lookupBytes = lookupPages * pageBytes

	maxWholeBytes     = 1 << 20 // of the matches in a response, unless they are of one page
	matchedFieldBytes = 1 << 10
	maxHistoryHeaders = 16
)

// An undelivered is consecutive entries of a page that have not reached their target.
type undelivered struct {
	source
	staged bool
}

// lookup searches pages in the order of the log. Merges and cancellations move records only
// to its end, so a search that continues from an offset misses none, also after a failover.
func (m *machine) lookup(req wire.ListDelaysRequest) *wire.ListDelaysResponse {
	resp := &wire.ListDelaysResponse{End: m.nextOffset(), Whole: req.Whole}
	var parts []undelivered
	parts, resp.Next = m.undeliveredFrom(req.Topic, req.Search.Key, req.From)
	size, wholeBytes := 0, 0
	for i, part := range parts {
		isNewPage := i > 0 && part.page != parts[i-1].page
		if isNewPage && (size >= lookupBytes || len(resp.Matches) >= max(int(req.Limit), 1)) {
			resp.Next = part.page
			break
		}
		p := m.pages[part.page]
		var entries []byte
		if p != nil {
			entries, _ = m.view(p) // damage is counted below
		}
		if isNewPage && wholeBytes > 0 && wholeBytes+len(entries) > maxWholeBytes {
			resp.Next = part.page
			break
		}
		size += len(entries)
		if entries == nil {
			resp.Unreadable += int64(part.count)
			continue
		}
		var rec wire.Record
		for _, e := range p.holes.scan(entries, part.position, part.count) {
			e.decode(&rec)
			if !req.Search.Matches(&rec) {
				continue
			}
			match := newMatch(wire.DelayID{Target: p.target.id, Due: e.due, Serial: e.serial}, part.staged, &rec)
			if req.Whole {
				wholeBytes += makeWhole(&match, &rec)
			}
			resp.Matches = append(resp.Matches, match)
		}
	}
	return resp
}

// undeliveredFrom returns all that a topic has in the pages from one offset up to next, in their order.
// It may leave out the pages that lack key, unless that is nil.
func (m *machine) undeliveredFrom(topic wire.TopicID, key []byte, from wire.Offset) (parts []undelivered, next wire.Offset) {
	next = m.nextOffset()
	keepFirst := func() {
		slices.SortFunc(parts, func(a, b undelivered) int {
			return cmp.Or(cmp.Compare(a.page, b.page), cmp.Compare(a.position, b.position))
		})
		if len(parts) > lookupPages {
			next = parts[lookupPages].page
			parts = slices.DeleteFunc(parts, func(u undelivered) bool { return u.page >= next })
		}
	}
	add := func(s source, staged bool) {
		if from <= s.page && s.page < next {
			parts = append(parts, undelivered{s, staged})
		}
		if len(parts) > 2*lookupPages {
			keepFirst()
		}
	}
	addPending := func(pages []*page) {
		for _, p := range pages {
			if p.target.id.Topic == topic && p.isPending() {
				add(source{p.offset, p.position, p.count}, false)
			}
		}
	}
	if key != nil {
		addPending(m.index.find(hashKey(topic, key)))
	}
	for _, t := range m.targets {
		if t.id.Topic != topic {
			continue
		}
		if key == nil {
			addPending(t.pages)
		}
		for i := 0; t.intent != nil && i < len(t.intent.sources); i++ {
			add(t.intent.sources[i], false)
		}
	}
	for _, pages := range m.staged {
		for _, p := range pages {
			if p.target.id.Topic == topic {
				add(source{p.offset, p.position, p.count}, true)
			}
		}
	}
	keepFirst()
	return parts, next
}

func newMatch(id wire.DelayID, staged bool, r *wire.Record) wire.DelayMatch {
	head := func(b []byte) []byte { return bytes.Clone(b[:min(len(b), matchedFieldBytes)]) }
	size := func(b []byte) int32 {
		if b == nil {
			return -1
		}
		return int32(len(b))
	}
	match := wire.DelayMatch{ID: id, Staged: staged, Key: head(r.Key), Value: head(r.Value), KeyBytes: size(r.Key), ValueBytes: size(r.Value)}
	for _, h := range r.Headers[max(len(r.Headers)-maxHistoryHeaders, 0):] {
		if bytes.HasPrefix(h.Key, []byte("teralog.")) {
			match.History = append(match.History, wire.Header{Key: head(h.Key), Value: head(h.Value)})
		}
	}
	return match
}

// makeWhole gives a match all of its record, and returns about how many bytes that is.
func makeWhole(match *wire.DelayMatch, r *wire.Record) (size int) {
	match.Key, match.Value, match.History = bytes.Clone(r.Key), bytes.Clone(r.Value), nil
	for _, h := range r.Headers {
		match.Headers = append(match.Headers, wire.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)})
		size += len(h.Key) + len(h.Value)
	}
	return size + len(r.Key) + len(r.Value)
}
