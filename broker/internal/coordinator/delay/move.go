package delay

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// MoveShift is subtracted from a record's serial when it moves to another cluster.
// That keeps it apart from, and ahead of, the records scheduled there.
const MoveShift = 1 << 54

// An export has one record, or stays within both limits.
const (
	maxExportRecords = 1 << 12
	maxExportBytes   = 1 << 20
)

// maxWriterBytes is room for the names of a user and a topic, and the roles of a token.
const maxWriterBytes = 512 + 12<<10

var (
	errSealed    = wire.Errorf(wire.CodeReadOnly, "the topic is sealed (mirror.role=sealed); use the cluster that was promoted")
	errMirrored  = wire.Errorf(wire.CodeReadOnly, "the topic is a mirror; use its source, or run `teralog mirror promote`")
	errRestoring = wire.Errorf(wire.CodeOffline, "the topic is being restored; see `teralog backup status`")
	errNotSealed = wire.Errorf(wire.CodeBusy, "the topic is not sealed")
	errStaged    = wire.Errorf(wire.CodeBusy, "a transaction that scheduled or cancelled records is still open")
	errReleasing = wire.Errorf(wire.CodeBusy, "the outcome of a delivery is not known yet")
)

// A Mirroring is the part that a target plays in mirrors.
type Mirroring struct {
	Role      coord.MirrorRole
	Failback  wire.Epoch // the leader epoch that began the latest one; 0: none
	Restored  wire.Epoch // the first leader epoch after a restore; 0: none
	Void      Void
	Promoting bool // the mirror of a copy may be landing
	Trashed   bool // so its due records wait for an undelete, and are not late
}

// frozen returns why only a move may change a target's records, or nil. Once it is
// not nil, a successor agrees, since it is elected in later metadata.
func (m *machine) frozen(id wire.PartitionID) error {
	switch m.c.config.Mirroring(id).Role {
	case coord.MirrorSealed:
		return errSealed
	case coord.MirrorTarget:
		return errMirrored
	case coord.MirrorRestoring:
		return errRestoring
	}
	return nil
}

// Export deletes the records of a sealed target that have moved, and returns the next.
func (c *Coordinator) Export(req *wire.ExportDelaysRequest, done func(*wire.ExportDelaysResponse, error)) {
	c.shards.DoAt(c.Shard(req.Target), func(m *machine) {
		resp, why := m.export(req)
		m.shard.Confirm(func(err error) { done(&resp, cmp.Or(err, why)) })
	}, func(err error) { done(nil, err) })
}

func (m *machine) export(req *wire.ExportDelaysRequest) (resp wire.ExportDelaysResponse, err error) {
	i, known := m.search(req.Target)
	switch {
	case len(req.Remove) > maxExportRecords:
		return resp, wire.Errorf(wire.CodeInvalidRequest, "%d records to remove; the limit is %d", len(req.Remove), maxExportRecords)
	case m.frozen(req.Target) != errSealed:
		return resp, errNotSealed
	case !known:
		return resp, nil
	}
	t := m.targets[i]
	switch {
	case t.inTxn():
		err = errStaged
	case t.intent != nil && t.intent.acknowledged != nil && t.blocked != nil: // a promotion must not commit itself to this wait
		err = errReleasing
	case req.CountOnly: // the promotion can still be cancelled, and the rules do not move with the records
		m.reviewDenials(t)
		m.findDenials(t)
		if len(t.denials) > 0 {
			err = errDenied
		}
	case t.intent != nil:
		t.intent.recalled, err = true, errReleasing
	case req.RemoveAll:
		for len(t.pages) > 0 {
			m.remove(t.pages[len(t.pages)-1])
			m.write()
		}
	default:
		if len(t.denials) > 0 { // an export goes by rank
			clear(t.denials)
			t.reorder()
		}
		if err = m.removeFirst(t, req.Remove); err == nil {
			resp.Records, err = m.first(t)
		}
	}
	resp.Pending = t.pending
	return resp, err
}

// withdraw makes the records of an intent pending again. Their target is sealed for
// good and does not have them.
func (m *machine) withdraw(t *target) {
	es, err := m.intentEntries(t.intent)
	if err != nil {
		m.retry(t, err)
		return
	}
	var withdrawn byWriter
	for _, s := range t.intent.sources {
		withdrawn.add(m.pages[s.page].writer, es[:s.count]...)
		es = es[s.count:]
	}
	m.clearIntent(t)
	m.log(t.record())
	m.storeAll(t, withdrawn)
}

// removeFirst deletes those of an earlier export's records that are still pending.
func (m *machine) removeFirst(t *target, records []wire.MovedDelay) (err error) {
	var changed []*page
	for _, r := range records {
		if len(t.pages) == 0 || t.pages[0].head != (rank{r.Due, r.Serial}) {
			continue
		}
		p := t.pages[0]
		if err = m.load(p); err != nil {
			break
		}
		_, next := p.peek()
		if m.advance(p, next); !slices.Contains(changed, p) {
			changed = append(changed, p)
		}
	}
	for _, p := range changed {
		if m.pages[p.offset] == p {
			m.log(p.cursorRecord())
		}
	}
	m.write()
	return err
}

// first returns t's first records and leaves them pending.
func (m *machine) first(t *target) (records []wire.MovedDelay, err error) {
	var readers pageHeap // copies of the pages that may hold the next record
	open := func(i int) {
		if i < len(t.pages) {
			heap.Push(&readers, &page{offset: t.pages[i].offset, cursor: t.pages[i].cursor})
		}
	}
	open(0)
	for size := 0; len(readers) > 0 && len(records) < maxExportRecords; {
		reader := heap.Pop(&readers).(*page)
		p := m.pages[reader.offset]
		if err := m.load(p); err != nil {
			return nil, err
		}
		if reader.cursor == p.cursor { // its children in t's heap begin no earlier
			open(2*p.index + 1)
			open(2*p.index + 2)
		}
		e, next := (&page{cursor: reader.cursor, holes: p.holes, entries: p.entries}).peek()
		w := p.writer.Value()
		if size += len(e.body) + len(w.User) + len(w.Via); size > maxExportBytes && len(records) > 0 {
			break
		}
		records = append(records, wire.MovedDelay{
			Due: e.due, Serial: e.serial, Body: bytes.Clone(e.body), User: w.User, Via: w.Via,
		})
		if reader.cursor = next; next.count > 0 {
			heap.Push(&readers, reader)
		}
	}
	return records, nil
}

// Import stores the records of an export that the target lacks. That is exact only
// while the target is frozen, so fence must fail from before it thaws.
func (c *Coordinator) Import(req *peer.ImportDelaysRequest, fence func() error, done func(error)) {
	c.shards.DoAt(c.Shard(req.Target), func(m *machine) {
		es, err := movedEntries(req.Records)
		if c.config.Mirroring(req.Target).Void != VoidNone {
			err = errNotVoid
		}
		if err = cmp.Or(err, fence()); err == nil {
			err = m.addMissing(m.target(req.Target), es, req.Records)
		}
		if err != nil {
			done(err)
			return
		}
		m.shard.Commit(done)
	}, done)
}

// movedEntries checks another cluster's records as strictly as a client's.
func movedEntries(records []wire.MovedDelay) (es []entry, err error) {
	var rec wire.Record
	size := 0
	for _, r := range records {
		e := entry{rank{r.Due, r.Serial - MoveShift}, r.Body}
		if err := e.check(&rec); err != nil {
			return nil, err
		}
		if len(r.User)+len(r.Via) > maxWriterBytes {
			return nil, wire.Errorf(wire.CodeInvalidRequest, "the name of a moved record's writer is too long")
		}
		es, size = append(es, e), size+len(e.body)+len(r.User)+len(r.Via)
	}
	if len(es) == 0 || len(es) > maxExportRecords || len(es) > 1 && size > maxExportBytes {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "%d records of %d bytes are not one export", len(es), size)
	}
	return es, nil
}

// check refuses an entry that a release could not encode. It overwrites rec.
func (e entry) check(rec *wire.Record) error {
	if e.decode(rec); !bytes.Equal(appendBody(nil, rec), e.body) {
		return wire.Errorf(wire.CodeInvalidRequest, "a moved record is malformed")
	}
	return Schedule{MaxBatchBytes: wire.MaxScheduleBytes + maxExportBytes}.checkSize(rec, len(e.body))
}

// addMissing requires sorted entries, and the records that they were made from.
func (m *machine) addMissing(t *target, es []entry, records []wire.MovedDelay) error {
	stored := map[rank]bool{}
	for _, p := range t.pages {
		if p.last.compare(es[0].rank) < 0 || p.head.compare(es[len(es)-1].rank) > 0 {
			continue
		}
		if err := m.load(p); err != nil {
			return err
		}
		for _, e := range p.pending(nil) {
			if i, ok := slices.BinarySearchFunc(es, e.rank, entry.compare); ok && bytes.Equal(es[i].body, e.body) {
				stored[e.rank] = true
			}
		}
	}
	var missing byWriter
	for i, e := range es {
		if stored[e.rank] {
			continue
		}
		missing.add(m.localWriter(Writer{User: records[i].User, Via: records[i].Via}, t, false), e)
	}
	if len(missing.writers) > 0 && len(m.pages) >= maxPages && m.frozen(t.id) != errRestoring { // nothing leaves before a restore ends
		return errFull
	}
	m.storeAll(t, missing)
	m.added(t)
	return nil
}
