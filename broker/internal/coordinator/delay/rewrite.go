package delay

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	mergeWidth = 64 // pages of one tier
	finalTier  = 3  // the size class of a page that is at least half full
	// A full page of a lower level is read at most once for each of its few due times.
	minMergeLevel = 2
	// Full pages are merged from this long before the window that precedes theirs. Many are cancelled by then.
	mergeLead = 10 * time.Minute

	// rewriteBytes ends a step of a rewriter. A release may have to wait for its commit.
	rewriteBytes      = 256 << 10
	defaultEraseAfter = 10 * time.Minute
)

// A tierKey names pages that can be merged with each other. Small pages are merged by size, which keeps
// them few. Full ones are merged by window: mergeWidth of them cover two windows at most, so most of
// the sorted result falls to lower levels. That bounds the pages that releases read in turn.
type tierKey struct {
	writer writer
	class  uint8
	window window
}

func (p *page) sizeClass() uint8 {
	switch {
	case p.stored < pageBytes/mergeWidth:
		return 0
	case p.stored < pageBytes/2:
		return 1
	}
	return finalTier
}

func (p *page) tier() tierKey {
	key := tierKey{writer: p.writer, class: p.sizeClass()}
	if key.class == finalTier {
		key.window = p.window
	}
	return key
}

func (t *target) addToTier(p *page) {
	key := p.tier()
	if key.class == finalTier && p.window.level < minMergeLevel {
		return
	}
	p.mergeable, t.tiers[key] = true, append(t.tiers[key], p)
	if len(t.tiers[key]) == mergeWidth {
		t.full = append(t.full, key)
	}
}

func (t *target) removeFromTier(p *page) {
	if !p.mergeable {
		return
	}
	key := p.tier()
	pages := t.tiers[key]
	i := slices.Index(pages, p)
	copy(pages[1:], pages[:i]) // the oldest usually go first
	pages[0], p.mergeable, t.tiers[key] = nil, false, pages[1:]
	switch len(pages) {
	case 1:
		delete(t.tiers, key)
	case mergeWidth:
		t.full = slices.DeleteFunc(t.full, func(other tierKey) bool { return other == key })
	}
}

// A rewriter is a machine's part that replaces pages: it merges them, and leaves out cancelled records
// so that compaction erases those. It takes one step for each commit. The tick drives what has to wait.
type rewriter struct {
	m       *machine
	busy    bool
	merging []*target   // each with full tiers, once
	holed   []holedPage // oldest first
}

type holedPage struct {
	offset wire.Offset
	dueAt  time.Duration
}

// merge sees to it that the full tiers of a target are merged.
func (r *rewriter) merge(t *target) {
	if !t.merging && r.dueTier(t) >= 0 {
		t.merging, r.merging = true, append(r.merging, t)
		r.wake()
	}
}

// dueTier returns an index of t.full, or -1.
func (r *rewriter) dueTier(t *target) int {
	if len(t.full) == 0 {
		return -1
	}
	soon := r.m.c.Now().Wall + mergeLead.Milliseconds()
	return slices.IndexFunc(t.full, func(key tierKey) bool { return key.window.number-1 <= soon>>(key.window.level*levelBits) })
}

// eraseLater queues a page to be rewritten without its cancelled records. age is the time since the first of
// them was cancelled, and is deducted from Config.EraseAfter so that a failover does not postpone the erasure.
func (r *rewriter) eraseLater(p *page, age time.Duration) {
	after := cmp.Or(r.m.c.config.EraseAfter, defaultEraseAfter)
	r.holed = append(r.holed, holedPage{p.offset, r.m.shard.Now().Mono + after - min(max(age, 0), after)})
}

// start queues the erasures that a predecessor has left. holed lists the replayed pages that have cancelled records.
func (r *rewriter) start(holed []*page) {
	slices.SortStableFunc(holed, func(a, b *page) int { return cmp.Compare(a.holedAt, b.holedAt) })
	for _, p := range holed {
		r.eraseLater(p, time.Duration(r.m.shard.Now().Wall-p.holedAt)*time.Millisecond)
	}
}

func (r *rewriter) erasureDue() bool {
	return len(r.holed) > 0 && r.holed[0].dueAt <= r.m.shard.Now().Mono
}

func (r *rewriter) wake() {
	if !r.busy && (len(r.merging) > 0 || r.erasureDue()) {
		r.busy = true
		r.m.shard.Post(r.step)
	}
}

func (r *rewriter) step() {
	erased, merged := 0, 0
	for n := len(r.holed); n > 0 && erased < rewriteBytes && r.erasureDue(); n-- {
		erased += r.eraseNext()
	}
	for merged < rewriteBytes && len(r.merging) > 0 {
		merged += r.mergeNext()
	}
	r.m.shard.Commit(func(err error) {
		r.busy = false
		if err == nil && (erased > 0 || len(r.merging) > 0) {
			r.wake()
		}
	})
}

// eraseNext returns the size of the page that it has replaced.
func (r *rewriter) eraseNext() int {
	m := r.m
	p := m.pages[r.holed[0].offset]
	r.holed = r.holed[1:]
	if p == nil || !p.isPending() {
		return 0
	}
	if !r.mayReplace(p) {
		r.eraseLater(p, 0)
		return 0
	}
	return r.replace([]*page{p})
}

// mayReplace loads a pending page, and reports whether it can be replaced now; see Count.Boundary.
func (r *rewriter) mayReplace(p *page) bool {
	part := r.m.c.config.Mirroring(p.target.id)
	return !(p.imported() && (part.Promoting || part.Void != VoidNone)) && r.m.load(p) == nil
}

// mergeNext returns the size of the pages that it has replaced. Targets take turns.
func (r *rewriter) mergeNext() int {
	t := r.merging[0]
	t.merging, r.merging = false, r.merging[1:]
	i := r.dueTier(t)
	if i < 0 || r.m.frozen(t.id) == errMirrored { // see Count.Boundary
		return 0
	}
	defer r.merge(t)
	return r.replace(slices.Clone(t.tiers[t.full[i]][:mergeWidth]))
}

// replace stores the pending records of one writer's pages again.
func (r *rewriter) replace(pages []*page) (size int) {
	m, t := r.m, pages[0].target
	es := make([]entry, 0, len(pages)*int(pages[0].count))
	for _, p := range pages {
		if m.load(p) != nil { // it stays as it is, and is reported when it falls due
			t.removeFromTier(p)
			continue
		}
		es, size = p.pending(es), size+int(p.stored)
		m.remove(p)
	}
	m.store(t, pages[0].writer, es, transaction{})
	r.merge(t)
	return size
}
