package delay

import (
	"cmp"
	"maps"
	"slices"
	"unique"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A standby keeps copies of its source's pages. They are stored like the pages of a transaction
// of copyProducer, with the PageID's number, and become pending only through Activate.
const copyProducer = wire.ReleaseProducer

// maxRewriteBytes bounds the records that one request reads and writes again.
const maxRewriteBytes = 4 << 20

var (
	errNoCopy  = wire.Errorf(wire.CodeBusy, "the topic is not a mirror's copy")
	errBadPage = wire.Errorf(wire.CodeInvalidRequest, "a copied page of delayed records is malformed")
	errNotVoid = wire.Errorf(wire.CodeBusy, "the topic's own delayed records are still being quarantined")
)

// forMirror runs f in a shard unless fence fails. Once done gets no error, every later
// coordinator has the changes, and metadata at least as new as fence saw.
func (c *Coordinator) forMirror(n int32, fence func() error, f func(*machine) error, done func(error)) {
	c.shards.DoAt(n, func(m *machine) {
		err := fence()
		if err == nil {
			err = f(m)
		}
		if err != nil {
			done(err)
			return
		}
		m.shard.Confirm(done)
	}, done)
}

// A CopyChange changes and lists the copied pages of one shard. It may be repeated.
type CopyChange struct {
	Shard int32
	Add   []PageID       `json:",omitempty"`
	Drop  []PageID       `json:",omitempty"`
	List  []wire.TopicID `json:",omitempty"`
}

// A CopyList names the copied pages of a target.
type CopyList struct {
	Target  wire.PartitionID
	Numbers []int64
}

// ChangeCopies applies a change. pages holds what ReadPages has returned for each of its Add.
func (c *Coordinator) ChangeCopies(change CopyChange, pages [][]byte, fence func() error, done func([]CopyList, error)) {
	var lists []CopyList
	c.forMirror(change.Shard, fence, func(m *machine) error {
		if len(pages) != len(change.Add) {
			return errBadPage
		}
		for _, id := range change.Drop {
			if i, ok := m.search(id.Target); ok {
				m.dropCopy(m.targets[i], id.Number)
			}
		}
		for i, id := range change.Add {
			if err := m.addCopy(id, pages[i]); err != nil {
				return err
			}
		}
		for _, t := range m.targets {
			if len(t.copies) > 0 && slices.Contains(change.List, t.id.Topic) {
				lists = append(lists, CopyList{t.id, slices.Sorted(maps.Keys(t.copies))})
			}
		}
		return nil
	}, func(err error) { done(lists, err) })
}

func (m *machine) addCopy(id PageID, stored []byte) error {
	es, w, err := parsePage(stored)
	switch {
	case err != nil:
		return err
	case m.frozen(id.Target) != errMirrored:
		return errNoCopy
	case len(m.pages) >= maxPages:
		return errFull
	}
	if t := m.target(id.Target); t.copies[id.Number] == nil {
		m.store(t, m.localWriter(w, t, false), es, transaction{copyProducer, id.Number})
		m.added(t)
	}
	return nil
}

// parsePage checks another cluster's page as strictly as a client's records. Stored again, its
// entries make one page and keep their positions.
func parsePage(stored []byte) (es []entry, w Writer, _ error) {
	r := wire.NewReader(stored)
	readPartition(r)
	_, _, tier := r.I64(), r.I64(), r.U8()
	count := readCursor(r).count
	if len(stored) < pageHeaderBytes {
		return nil, w, errBadPage
	}
	r = wire.NewReader(stored[pageHeaderBytes:])
	var rec wire.Record
	for range count {
		e := readEntry(r)
		e.serial -= MoveShift
		if r.Err() != nil || e.check(&rec) != nil || len(es) > 0 && es[len(es)-1].compare(e.rank) > 0 {
			return nil, w, errBadPage
		}
		es = append(es, e)
	}
	if tier&hasWriter != 0 {
		w = Writer{User: r.String(), Via: r.String()}
	}
	if r.Err() != nil || len(es) == 0 || newPage(es).count != count || len(w.User)+len(w.Via) > maxWriterBytes {
		return nil, w, errBadPage
	}
	return es, w, nil
}

// localWriter returns the writer of records that come from another cluster. If they were
// denied there, they wait for a right here too.
func (m *machine) localWriter(w Writer, t *target, denied bool) writer {
	w.Foreign = false
	w.Foreign = w.User != "" && !denied && m.c.config.Authorize(w, t.id.Topic) != nil
	return unique.Make(w)
}

func (m *machine) dropCopy(t *target, number int64) {
	if p := t.copies[number]; p != nil {
		delete(t.copies, number)
		m.erase(p)
		m.write()
	}
}

// dropUnusedCopies deletes the copies that are left when a topic is no longer mirrored or being restored.
func (m *machine) dropUnusedCopies(t *target) {
	if len(t.copies) == 0 {
		return
	}
	if role := m.c.config.Mirroring(t.id).Role; role != coord.MirrorTarget && role != coord.MirrorRestoring {
		for _, number := range slices.Sorted(maps.Keys(t.copies)) {
			m.dropCopy(t, number)
		}
	}
}

// Activate makes records of copied pages pending. The spans name the pages by their numbers, and
// must include all that is wanted of each. The caller repeats it while done reports more.
// boundary is that of the Count before the landing.
func (c *Coordinator) Activate(id wire.PartitionID, spans []Span, boundary wire.Offset, fence func() error, done func(more bool, err error)) {
	more := false
	c.forMirror(c.Shard(id), fence, func(m *machine) error {
		if c.config.Mirroring(id).Void != VoidNone {
			return errNotVoid
		}
		t, byPage := m.target(id), map[int64][]Span{}
		defer m.added(t)
		for _, s := range spans {
			byPage[int64(s.Page)] = append(byPage[int64(s.Page)], s)
		}
		rewritten := 0
		for _, number := range slices.Sorted(maps.Keys(byPage)) {
			n, err := m.activateCopy(t, number, byPage[number], boundary)
			rewritten += n
			if more = rewritten >= maxRewriteBytes; more || err != nil {
				return err
			}
		}
		return nil
	}, func(err error) { done(more, err) })
}

// CancelCopied applies the tombstones that the source had not taken at its cut, in the shard of one
// target. req has the source's serial. The caller repeats it while done reports more.
func (c *Coordinator) CancelCopied(id wire.PartitionID, req peer.CancelInShardRequest, fence func() error, done func(more bool, err error)) {
	req.Topic, req.Below = id.Topic, req.Below-MoveShift
	more := false
	c.forMirror(c.Shard(id), fence, func(m *machine) error {
		k := newKeyCancellation(m, &req)
		err := k.run()
		k.write()
		more = k.resp.More
		return err
	}, func(err error) { done(more, err) })
}

// A Count describes the pending records of a copy.
type Count struct {
	Pending int64
	// The topic's pending pages in Shard that came from another cluster lie below Boundary. None of them
	// is replaced during a promotion, and Activate leaves all that the mirror has copied at or above it.
	Shard    int32
	Boundary wire.Offset
}

// imported reports whether the page has records from another cluster; see MoveShift.
func (p *page) imported() bool { return p.minSerial < 0 }

// CountPending returns how many records of a copy are pending. Only a promotion changes that.
func (c *Coordinator) CountPending(id wire.PartitionID, fence func() error, done func(Count, error)) {
	n := Count{Shard: c.Shard(id)}
	c.forMirror(n.Shard, fence, func(m *machine) error {
		if c.config.Mirroring(id).Void != VoidNone {
			return errNotVoid
		}
		if i, ok := m.search(id); ok {
			n.Pending = m.targets[i].pending
		}
		n.Boundary = m.importedEnd(id.Topic)
		return nil
	}, func(err error) { done(n, err) })
}

func (m *machine) importedEnd(topic wire.TopicID) (end wire.Offset) {
	for _, t := range m.targets {
		if t.id.Topic != topic {
			continue
		}
		for _, p := range t.pages {
			if p.imported() {
				end = max(end, p.offset+1)
			}
		}
	}
	return end
}

// activateCopy writes a page again only if it is below the boundary, or another writer is wanted, or a part that cannot be marked.
func (m *machine) activateCopy(t *target, number int64, spans []Span, boundary wire.Offset) (rewritten int, _ error) {
	p := t.copies[number]
	if p == nil {
		return 0, nil // an earlier attempt has done it, or the page is lost; CountPending tells
	}
	w := m.localWriter(p.writer.Value(), t, spans[0].Denied)
	stays := w == p.writer && p.offset >= boundary
	if stays && spans[0].Count == p.count {
		delete(t.copies, number)
		m.log(p.cursorRecord())
		m.place(p, transaction{})
		m.write()
		return 0, nil
	}
	if err := m.load(p); err != nil {
		return 0, err
	}
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Compare(a.Position, b.Position) })
	var es []entry
	wanted := map[int32]bool{}
	for reader := (page{cursor: p.cursor, entries: p.entries}); reader.count > 0 && len(spans) > 0; {
		e, next := reader.peek()
		if reader.position >= spans[0].Position && (!spans[0].Holes.has(reader.position) || mem.Mutant("promotion ignores holes")) {
			es, wanted[reader.position] = append(es, e), true
			if spans[0].Count--; spans[0].Count <= 0 {
				spans = spans[1:]
			}
		}
		reader.cursor = next
	}
	rewritten = len(p.entries)
	delete(t.copies, number)
	if stays && len(es) < int(p.count) { // most pages may have holes, and clients are waiting
		m.place(p, transaction{})
		c := cancellation{m: m}
		_, err := c.drop(p, nil, func(position int32, _ entry) bool { return !wanted[position] })
		c.records = 0 // the source has counted them
		c.write()
		return rewritten, err
	}
	m.erase(p)
	m.store(t, w, es, transaction{})
	return rewritten, nil
}
