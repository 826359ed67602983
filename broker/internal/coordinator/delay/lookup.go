package delay

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

const (
	// Releases wait while a look-up runs, so one request examines at most this much.
	lookupPages = 128
	lookupBytes = lookupPages * pageBytes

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
	resp := &wire.ListDelaysResponse{End: m.nextOffset()}
	var parts []undelivered
	parts, resp.Next = m.undeliveredFrom(req.Topic, req.From)
	reader := pageReader{shard: m.shard}
	for i, part := range parts {
		if i > 0 && part.page != parts[i-1].page && (reader.bytes >= lookupBytes || len(resp.Matches) >= max(int(req.Limit), 1)) {
			resp.Next = part.page
			break
		}
		p := m.pages[part.page]
		entries := reader.entries(p)
		if entries == nil {
			resp.Unreadable += int64(part.count)
			continue
		}
		var rec wire.Record
		r := wire.NewReader(entries[part.position:])
		for range part.count {
			e := readEntry(r)
			e.decode(&rec)
			if req.Search.Matches(&rec) {
				id := wire.DelayID{Target: p.target.id, Due: e.due, Serial: e.serial}
				resp.Matches = append(resp.Matches, newMatch(id, part.staged, &rec))
			}
		}
	}
	return resp
}

// undeliveredFrom returns all that a topic has in the pages from one offset up to next, in their order.
func (m *machine) undeliveredFrom(topic wire.TopicID, from wire.Offset) (parts []undelivered, next wire.Offset) {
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
	for _, t := range m.targets {
		if t.id.Topic != topic {
			continue
		}
		for _, p := range t.pages {
			add(source{p.offset, p.position, p.count}, false)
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

// A pageReader reads pages in the order of the log. It leaves the cache to those that are due soon.
type pageReader struct {
	shard *shard.Shard
	batch map[wire.Offset][]byte // the values of the last one read
	bytes int                    // read or taken from the cache
}

// entries returns nil if the page is missing or damaged.
func (r *pageReader) entries(p *page) []byte {
	switch {
	case p == nil:
		return nil
	case p.entries != nil:
		r.bytes += len(p.entries)
		return p.entries
	case r.batch[p.offset] == nil:
		r.batch = map[wire.Offset][]byte{}
		_, err := r.shard.Read(p.offset, 1, func(offset wire.Offset, rec shard.Record) bool {
			r.batch[offset] = bytes.Clone(rec.Value)
			r.bytes += len(rec.Value)
			return true
		})
		if err != nil || r.batch[p.offset] == nil {
			return nil
		}
	}
	return r.batch[p.offset][pageHeaderBytes:]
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
