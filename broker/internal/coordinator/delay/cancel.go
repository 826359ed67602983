package delay

import (
	"cmp"
	"container/heap"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxRoundTrips bounds how often a record can leave and return and keep its id.
const maxRoundTrips = 16

// A cancellation removes pending records in one append. Its owner must call write, also after an error.
type cancellation struct {
	m       *machine
	records int64
	changed []*page // perhaps repeatedly
	stored  []*page // in place of changed ones that can have no holes
}

// drop removes the entries of a cancellable page that match, and reports whether there were any.
// Unless key is nil, match need not see the entries that lack it.
func (c *cancellation) drop(p *page, key []byte, match func(position int32, e entry) bool) (bool, error) {
	m, t := c.m, p.target
	entries, err := m.view(p)
	if err != nil {
		return false, err
	}
	var positions []int32
	var rest cursor
	var last, freed int32
	for next := p.position; rest.count+int32(len(positions)) < p.count; {
		position := next
		var body []byte
		body, next = bodyAt(entries, position)
		if p.holes.has(position) {
			continue
		}
		last = position
		if key != nil && rest.count > 0 && !hasKey(body, key) {
			rest.count++
			continue
		}
		switch e := readEntry(wire.NewReader(entries[position:])); {
		case match(position, e):
			positions, freed = append(positions, position), freed+int32(len(e.body))+wire.HeaderSize
		case rest.count == 0:
			rest = cursor{e.rank, position, 1}
		default:
			rest.count++
		}
	}
	n := int64(len(positions))
	if n == 0 {
		return false, nil
	}
	c.records, c.changed = c.records+n, append(c.changed, p)
	holes := p.holes
	if holes == "" {
		holes = noHoles(entries, last)
	}
	holes = holes.with(positions)
	if rest.count == 0 || p.producer != 0 { // a cursor record would commit a staged page
		c.replace(p, (&page{cursor: rest, holes: holes, entries: entries}).pending(nil))
		return true, nil
	}
	if p.holes == "" {
		p.holedAt = m.shard.Now().Wall
		m.rewriter.eraseLater(p, 0)
	}
	if p.denied {
		t.denials[p.writer].records -= n
	}
	p.cursor, p.holes, p.size = rest, holes, p.size-freed
	heap.Fix(&t.pages, p.index)
	m.count(t, -n)
	m.sizes.add(t.id.Topic, -freed)
	return true, nil
}

// cancellable holds for staged pages too, since a commit is acknowledged before it reaches the shard.
func (p *page) cancellable() bool {
	return p.isPending() || p.producer != 0 && p.producer != copyProducer
}

// replace stores the other entries of a page in its place.
func (c *cancellation) replace(p *page, others []entry) {
	m, txn := c.m, transaction{}
	if p.producer == 0 {
		m.remove(p)
	} else {
		staged := m.staged[p.producer]
		i := slices.IndexFunc(staged, func(s stagedPage) bool { return s.page == p })
		txn = transaction{p.producer, staged[i].number}
		m.staged[p.producer] = slices.Delete(staged, i, i+1)
		if len(staged) == 1 {
			delete(m.staged, p.producer)
		}
		p.target.staged -= int64(p.count)
		m.erase(p)
	}
	c.stored = append(c.stored, m.logPages(p.target, p.writer, others, txn)...)
}

// write appends the changes with whatever was logged.
func (c *cancellation) write() {
	m := c.m
	slices.SortFunc(c.changed, func(a, b *page) int { return cmp.Compare(a.offset, b.offset) })
	for _, p := range slices.Compact(c.changed) {
		if p.isPending() && !mem.Mutant("cancellation not stored") {
			m.log(p.cursorRecord())
		}
		m.unblock(p.target, errCancelling)
	}
	m.writePages(c.stored)
	m.c.cancelled.Add(c.records)
}

// dropRecord removes one record or returns errUnknown.
func (c *cancellation) dropRecord(t *target, want rank) error {
	for _, p := range t.windows.candidates(want) {
		if found, err := c.drop(p, nil, func(_ int32, e entry) bool { return e.rank == want }); found || err != nil {
			return err
		}
	}
	return errUnknown
}

// dropID also finds a record that has been to another cluster and back.
func (c *cancellation) dropID(id wire.DelayID) error {
	i, ok := c.m.search(id.Target)
	if !ok {
		return errUnknown
	}
	t, want := c.m.targets[i], rank{id.Due, id.Serial}
	for trips := 0; ; trips++ {
		err := c.dropRecord(t, want)
		if err != errUnknown || trips == maxRoundTrips || c.m.c.config.Mirroring(id.Target).Failback == 0 {
			return err
		}
		want.serial -= 2 * MoveShift
	}
}

func (m *machine) cancel(req wire.CancelDelayRequest, done func(error)) {
	if !m.admit(req.Session, func(_ wire.ScheduleResponse, err error) { done(err) }) {
		return
	}
	c, why := cancellation{m: m}, m.frozen(req.ID.Target)
	if why == nil {
		why = c.dropID(req.ID)
	}
	if why == errUnknown {
		m.c.missed.Add(1)
	}
	if why != nil {
		m.shard.Confirm(func(err error) { done(cmp.Or(err, why)) })
		return
	}
	m.logSession(req.Session, wire.ScheduleResponse{})
	c.write()
	m.shard.Commit(done)
}

var (
	errCancelling   = wire.Errorf(wire.CodeBusy, "an open transaction cancels the next record")
	errBehind       = wire.Errorf(wire.CodeBusy, "a delay topic is still being read, and may cancel the next record")
	errOthersBehind = wire.Errorf(wire.CodeBusy, "another partition of a delay topic may cancel the next record")
)

// awaitCancellations returns why the next record of p, which is due, must not be released yet: an open transaction
// cancels it, or a delay topic may hold a tombstone for it that was written in time. It returns nil otherwise.
func (m *machine) awaitCancellations(p *page, grown feed) error {
	t := p.target
	if len(t.cancelling[p.head]) > 0 && !mem.Mutant("release overtakes a transaction's cancellation") {
		return errCancelling
	}
	for _, in := range t.behind {
		if m.intakes.mayCancel(in, p) {
			return errBehind
		}
	}
	if m.intakes.awaitsOthers(grown, p) {
		return errOthersBehind
	}
	return nil
}

// unblock has t try again if it waits for that reason.
func (m *machine) unblock(t *target, why error) {
	if t.blocked == why {
		t.blocked = nil
		m.arm(t)
	}
}
