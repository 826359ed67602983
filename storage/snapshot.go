package storage

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A snapshot holds all producers at one offset:
//
//	| topicID u64 | partition u32 | offset i64 | count u32 | for each, the longest idle first:
//	| id i64 | epoch i16 | kept u8 | lastAppend i64 | reserved i64 = -1 |
//	| kept times: baseSequence i32 | lastOffsetDelta i32 | baseOffset i64 | recordsCRC u32 |
const (
	producerSize = 8 + 2 + 1 + 8 + 8
	sentSize     = 4 + 4 + 8 + 4
	noOffset     = -1
)

// 256 MiB is room for two million producers.
var snapshotFile = smallFile{magic: "TLps", version: 1, max: 256 << 20}

func (p *Producers) encode(id wire.PartitionID, at wire.Offset) []byte {
	if len(p.undo) > 0 {
		panic(fmt.Sprintf("BUG: snapshot at offset %d with %d staged batches", at, len(p.undo)))
	}
	b := make([]byte, 0, 24+len(p.byID)*(producerSize+keptBatches*sentSize))
	b = wire.Append64(b, id.Topic)
	b = wire.Append32(b, id.Partition)
	b = wire.Append64(b, at)
	b = wire.Append32(b, uint32(len(p.byID)))
	for x := p.oldest; x != nil; x = x.newer {
		b = wire.Append64(b, x.id)
		b = wire.Append16(b, x.epoch)
		b = wire.Append8(b, x.kept)
		b = wire.Append64(b, x.lastAppend)
		b = wire.Append64(b, int64(noOffset))
		for _, s := range x.batches[:x.kept] {
			b = wire.Append32(b, s.seq)
			b = wire.Append32(b, s.delta)
			b = wire.Append64(b, s.base)
			b = wire.Append32(b, s.sum)
		}
	}
	return p.appendTxns(b)
}

// decodeProducers returns the state in a snapshot, and of what and where it is.
func decodeProducers(b []byte, o Options) (*Producers, wire.PartitionID, wire.Offset, error) {
	r := wire.NewReader(b)
	p := newProducers(o)
	id := readPartition(r)
	at := wire.Offset(r.I64())
	n := r.U32()
	if int64(n)*producerSize > int64(r.Left()) {
		r.Failf("%d producers in %d bytes", n, r.Left())
	}
	for i := uint32(0); i < n && r.Err() == nil; i++ {
		x := &producer{id: wire.ProducerID(r.I64()), epoch: r.I16(), kept: r.U8(), lastAppend: r.I64()}
		r.I64()
		if r.Err() == nil && (x.kept > keptBatches || p.byID[x.id] != nil) {
			r.Failf("producer %d: %d batches, or twice", x.id, x.kept)
		}
		for j := 0; j < int(x.kept) && r.Err() == nil; j++ {
			x.batches[j] = sent{r.I32(), r.I32(), wire.Offset(r.I64()), r.U32()}
		}
		if r.Err() == nil {
			p.insert(x)
		}
	}
	if r.Err() == nil && r.Left() > 0 {
		p.readTxns(r)
	}
	return p, id, at, r.Finish()
}

// appendTxns appends the transaction state. A log that has seen no transaction
// has none, so its snapshots stay readable at feature level 1.
//
//	| count | for each producer with a marker: id i64 | coordinator epoch i32 | number i64 |
//	| count | for each open transaction: producer i64 | epoch i16 | first i64 | since i64 | previous i64 |
//	| count | for each ended one not known to be replicated: first i64 | marker i64 |
//	| floor i64 | count | for each .txnindex file: first marker i64 | last marker i64 | entries u16 |
func (p *Producers) appendTxns(b []byte) []byte {
	var marked []*producer
	for x := p.oldest; x != nil; x = x.newer {
		if x.txn.number > 0 {
			marked = append(marked, x)
		}
	}
	v := p.txns.view
	if len(marked) == 0 && v == noTxns {
		return b
	}
	b = wire.Append32(b, uint32(len(marked)))
	for _, x := range marked {
		b = wire.Append64(wire.Append32(wire.Append64(b, x.id), x.txn.coordinator), x.txn.number)
	}
	b = wire.Append32(b, uint32(len(v.open)))
	for _, o := range v.open {
		b = wire.Append16(wire.Append64(b, o.Producer), o.Epoch)
		b = wire.Append64(wire.Append64(wire.Append64(b, o.First), o.Since), o.Previous)
	}
	b = wire.Append32(b, uint32(len(p.txns.ended)))
	for _, e := range p.txns.ended {
		b = wire.Append64(wire.Append64(b, e.first), e.marker)
	}
	b = wire.Append64(b, v.floor)
	b = wire.Append32(b, uint32((len(v.aborted)+txnIndexEntries-1)/txnIndexEntries))
	for es := range slices.Chunk(v.aborted, txnIndexEntries) {
		c := chunkOf(es)
		b = wire.Append16(wire.Append64(wire.Append64(b, c.first), c.last), uint16(c.count))
	}
	return b
}

func (p *Producers) readTxns(r *wire.Reader) {
	each := func(read func()) {
		for n := r.U32(); n > 0 && r.Err() == nil; n-- {
			read()
		}
	}
	offset := func() wire.Offset { return wire.Offset(r.I64()) }
	listed := func() *producer {
		id := wire.ProducerID(r.I64())
		if p.byID[id] == nil {
			r.Failf("transaction of the unlisted producer %d", id)
			return new(producer)
		}
		return p.byID[id]
	}
	t := &p.txns
	v := t.edit()
	each(func() {
		x := listed()
		x.txn.coordinator, x.txn.number = wire.Epoch(r.I32()), r.I64()
	})
	each(func() {
		x := listed()
		o := OpenTxn{x.id, r.I16(), offset(), r.I64(), r.I64()}
		x.txn.open, x.txn.first = true, o.First
		v.open = append(v.open, o)
	})
	each(func() { t.ended = append(t.ended, endedTxn{offset(), offset(), wire.NoProducer}) })
	v.floor = offset()
	each(func() {
		c := indexChunk{offset(), offset(), int(r.U16())}
		if c.count < 1 || c.count > txnIndexEntries {
			r.Failf("transaction index of %d entries", c.count)
		}
		t.index.unread = append(t.index.unread, c)
	})
}

// restoreProducers makes the producer state at the log's end again: from the
// newest snapshot that holds, then from the batches behind it. from is where
// to begin without one.
func (l *Log) restoreProducers(from wire.Offset) error {
	state := newProducers(l.o)
	for _, at := range slices.Backward(l.snapshots) {
		p, err := readProducers(l.home, at, l.o)
		if err == nil {
			state, from = p, at
			break
		}
		if noDescriptors(err) { // the snapshot may be good, and the only record of a producer
			return err
		}
		l.report.Rebuilt = append(l.report.Rebuilt, path.Base(segmentName("", at, snapshotSuffix)))
	}
	l.unsnapped = 0
	if name, err := state.txns.loadIndex(l.home, l.firstBase()); err != nil {
		l.report.Rebuilt = append(l.report.Rebuilt, path.Base(name))
		l.unsnapped = l.o.SnapshotBytes // the next checkpoint writes the index again
		if err := l.rebuildAborted(&state.txns, from); err != nil {
			return err
		}
	}
	err := l.eachBatch(from, func(b wire.Batch) {
		state.replay(b)
		l.unsnapped += int64(b.Len())
	})
	*l.producers = *state
	l.forgetAborted(l.cleaned.end())
	l.publish()
	return err
}

// rebuildAborted finds the aborted transactions below the offset to by reading
// the whole log, and gives them to t.
func (l *Log) rebuildAborted(t *transactions, to wire.Offset) error {
	found := transactions{view: noTxns}
	err := l.eachBatch(l.firstBase(), func(b wire.Batch) {
		if b.Transactional() && b.BaseOffset() < to {
			found.note(b, 0)
			found.ended = found.ended[:0]
		}
	})
	t.edit().aborted = found.view.aborted
	t.index.saved.Store(0)
	return err
}

func readProducers(h *home, at wire.Offset, o Options) (*Producers, error) {
	b, err := snapshotFile.read(h.fs, segmentName(h.path, at, snapshotSuffix))
	if err != nil {
		return nil, err
	}
	p, id, of, err := decodeProducers(b, o)
	if err == nil && (of != at || id != h.id) {
		err = fmt.Errorf("%w: snapshot of partition %v at offset %d under the name of %v at %d", wire.ErrCorrupt, id, of, h.id, at)
	}
	return p, err
}

// eachBatch calls note with the header of each batch at or behind from, and with
// the whole of a control batch.
func (l *Log) eachBatch(from wire.Offset, note func(wire.Batch)) error {
	v := l.View()
	for i := v.holds(from); i <= len(v.sealed); i++ {
		s, x := v.picture(i)
		if x.size == 0 || x.end <= from {
			continue
		}
		if err := l.eachIn(s, x, from, note); err != nil {
			return err
		}
	}
	return nil
}

func (l *Log) eachIn(s *segment, x *tail, from wire.Offset, note func(wire.Batch)) error {
	f, err := l.home.files.take(s)
	if err != nil {
		return err
	}
	defer s.done()
	w, _, err := s.walkFrom(f, x, probe{rel: clamp(int64(from - s.base)), pos: math.MaxUint32})
	if err != nil {
		return err
	}
	w.close()
	var failed error
	err = s.walk(f, w.pos, w.next, x.size, x.end, func(b wire.Batch, pos int64) {
		switch {
		case b.BaseOffset() < from || failed != nil:
		case !b.Control():
			note(b)
		default:
			whole := make(wire.Batch, b.Len())
			if _, failed = f.ReadAt(whole, pos); failed != nil {
				return
			}
			if whole.Verify() != nil {
				l.home.damage.add(b.BaseOffset(), b.NextOffset())
				return
			}
			note(whole)
		}
	})
	return cmp.Or(err, failed)
}
