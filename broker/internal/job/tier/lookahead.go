package tier

import (
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/wire"
)

// A search downloads at most so many key indexes and candidates ahead of its position.
const aheadObjects, aheadCandidates = 64, 32

// LookAhead starts the next downloads of a search of [from, stop), as far as the caches have room. Call it
// only when the search has to wait. Between Candidates and ReadCandidate it could evict what the latter needs.
func (t *Tier) LookAhead(id wire.PartitionID, f *wire.Filter, from, stop wire.Offset) {
	ptr, _ := lookup(t.Image(), id)
	newQuery(t, id, f).lookAhead(ptr.manifest, from, stop)
}

func (q *query) lookAhead(root ref, from, stop wire.Offset) {
	w := aheadWalk{query: q, from: from, stop: stop}
	w.visit(root)
}

// An aheadWalk is one pass of LookAhead over what is cached of a tree.
type aheadWalk struct {
	*query
	from, stop wire.Offset

	objects, spans int   // visited so far
	bytes          int64 // of those spans
}

func (w *aheadWalk) overlaps(from, to wire.Offset) bool { return max(from, w.from) < min(to, w.stop) }

// children returns none until the node is cached.
func (w *aheadWalk) children(r ref) []ref {
	t := w.tier
	n, err := t.nodes.get(w.id, r, true, func() (*node, error) { return t.getNode(r) })
	if err != nil {
		return nil
	}
	return n.children
}

// visit takes a list or an object, and reports whether the walk goes on.
func (w *aheadWalk) visit(r ref) bool {
	if !w.overlaps(r.base, r.end) {
		return true
	}
	if r.kind == kindObject {
		return w.visitObject(r)
	}
	children := w.children(r)
	for _, child := range children {
		if !w.visit(child) {
			return false
		}
	}
	return len(children) > 0
}

func (w *aheadWalk) visitObject(object ref) bool {
	found, err := w.candidates(object, true)
	if err == errBusy || err == nil && found.End < object.end { // a scan may outlast what is cached beyond it
		return false
	}
	for _, s := range found.Spans {
		if w.overlaps(s.From, s.To) && w.spans < aheadCandidates && w.bytes < w.tier.blockBytes {
			w.visitCandidate(object, s)
		}
	}
	w.objects++
	return w.objects < aheadObjects
}

func (w *aheadWalk) visitCandidate(object ref, s keyindex.Span) {
	w.spans++
	w.bytes += s.Len
	for _, block := range w.children(object) {
		if part := clip(block, s); w.overlaps(part.base, part.end) {
			k, _ := w.tier.block(w.id, part, true)
			k.release()
		}
	}
}
