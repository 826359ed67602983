package delay

import (
	"container/heap"
	"slices"
	"unique"

	"github.com/teralog/teralog/wire"
)

// A Writer is the party whose rights decide whether records are delivered. It is zero if
// that is unknown.
type Writer struct {
	User string // who scheduled them, or owned Via
	Via  string // the delay topic that they were taken from, if any
}

// A writer is a Writer that pages share.
type writer = unique.Handle[Writer]

var unknownWriter = unique.Make(Writer{})

// errDenied names neither user nor rule, because it needs only describe on the target to see.
var errDenied = wire.Errorf(wire.CodeDenied, "some records wait for a right; see `teralog cluster health`")

// A denial keeps one writer's pages at the end of their target's heap. It is not stored:
// a successor finds it again when the first record is due.
type denial struct {
	why     error
	records int64
}

// A DeniedTarget has records that wait for their writers' rights.
type DeniedTarget struct {
	ID      wire.PartitionID
	Records int64
	Why     error // for one of the writers
}

// Denied lists such targets in the shards that this broker leads.
func (c *Coordinator) Denied() (all []DeniedTarget) {
	for _, targets := range c.denied.Range {
		all = append(all, targets.([]DeniedTarget)...)
	}
	return all
}

// permit reports whether w may write to t now. If not, it sets w's pages aside.
func (m *machine) permit(t *target, w writer) bool {
	why := m.c.config.Authorize(w.Value(), t.id.Topic)
	if why == nil {
		return true
	}
	if t.denials == nil {
		t.denials = map[writer]*denial{}
	}
	t.denials[w] = &denial{why: why}
	t.reorder()
	return false
}

// reviewDenials ends the denials that no longer apply, and sums up the rest.
func (m *machine) reviewDenials(t *target) DeniedTarget {
	sum, before := DeniedTarget{ID: t.id}, len(t.denials)
	for w, d := range t.denials {
		d.why = m.c.config.Authorize(w.Value(), t.id.Topic)
		if d.why == nil || d.records == 0 {
			delete(t.denials, w)
			continue
		}
		sum.Records += d.records
		if sum.Why == nil || d.why.Error() < sum.Why.Error() { // the same one each time
			sum.Why = d.why
		}
	}
	if len(t.denials) < before {
		t.reorder()
	}
	return sum
}

// reorder follows a change of t.denials.
func (t *target) reorder() {
	for _, d := range t.denials {
		d.records = 0
	}
	for _, p := range t.pages {
		t.markDenied(p)
	}
	heap.Init(&t.pages)
}

func (t *target) markDenied(p *page) {
	d := t.denials[p.writer]
	p.denied = d != nil
	if p.denied {
		d.records += int64(p.count)
	}
}

// hasPermitted reports whether t has a page that is not set aside. Its first is then one.
func (t *target) hasPermitted() bool { return len(t.pages) > 0 && !t.pages[0].denied }

// deliverable reports whether t has pending records that are not set aside.
func (t *target) deliverable() bool { return t.intent != nil || t.hasPermitted() }

// checkWriters fails if any of t's records, due or not, could not be delivered now.
func (m *machine) checkWriters(t *target) error {
	refused := func(p *page) bool { return m.c.config.Authorize(p.writer.Value(), t.id.Topic) != nil }
	if i := slices.IndexFunc(t.pages, refused); i >= 0 {
		m.permit(t, t.pages[i].writer) // so that health names it
		return errDenied
	}
	return nil
}
