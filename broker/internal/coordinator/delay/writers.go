package delay

import (
	"container/heap"
	"strings"
	"unique"

	"github.com/teralog/teralog/wire"
)

// A Writer is the party whose rights decide whether records are delivered. It is zero if
// that is unknown.
type Writer struct {
	User string // the identity that scheduled them, or the owner of Via
	Via  string // the delay topic that they were taken from, if any
	// Foreign says that a promotion brought the records to a cluster where User had no right
	// to write them. Users are not mirrored, so only a denial stops such records.
	Foreign bool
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

// CountOfUser counts the records of one shard that will be delivered with a user's rights, staged ones included.
func (c *Coordinator) CountOfUser(shard int32, user string, done func(records int64, err error)) {
	c.doCaughtUp(shard, 0, func(m *machine) {
		var records int64
		for _, p := range m.pages {
			if name, _, _ := strings.Cut(p.writer.Value().User, "\x00"); name == user { // a token's attributes follow the 0
				records += int64(p.count)
			}
		}
		m.shard.Commit(func(err error) { done(records, err) })
	}, func(err error) { done(0, err) })
}

// findDenials sets aside the pages, due or not, of all writers that may not write to t now.
// It ends no denial, since an intent that is being built must stay in order.
func (m *machine) findDenials(t *target) {
	m.watch.add(t)
	if t.denials == nil {
		t.denials = map[writer]*denial{}
	}
	checked := map[writer]bool{}
	for _, p := range t.pages {
		if checked[p.writer] {
			continue
		}
		checked[p.writer] = true
		if why := m.c.config.Authorize(p.writer.Value(), t.id.Topic); why != nil {
			t.denials[p.writer] = &denial{why: why}
		}
	}
	t.reorder()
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

// earliestDue is nextDue, but includes the records that are set aside.
func (t *target) earliestDue() int64 {
	due := t.nextDue()
	for i := 0; len(t.denials) > 0 && i < len(t.pages); i++ {
		due = min(due, t.pages[i].head.due)
	}
	return due
}

// byWriter groups entries, and keeps the writers in the order of their first.
type byWriter struct {
	writers []writer
	entries map[writer][]entry
}

func (g *byWriter) add(w writer, es ...entry) {
	if g.entries == nil {
		g.entries = map[writer][]entry{}
	}
	if g.entries[w] == nil {
		g.writers = append(g.writers, w)
	}
	g.entries[w] = append(g.entries[w], es...)
}

// storeAll writes the entries of all writers, and whatever was logged, in one append.
func (m *machine) storeAll(t *target, g byWriter) {
	var pages []*page
	for _, w := range g.writers {
		pages = append(pages, m.logPages(t, w, g.entries[w], transaction{})...)
	}
	m.writePages(pages)
}
