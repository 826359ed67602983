package producer

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// A snapshot holds all producers at one offset:
//
//	| topicID u64 | partition u32 | offset i64 | count u32 | for each, the longest idle first:
//	| id i64 | epoch i16 | kept u8 | lastAppend i64 | reserved i64 = -1 |
//	| kept times: baseSequence i32 | lastOffsetDelta i32 | baseOffset i64 | recordsCRC u32 |
const (
	producerSize  = 8 + 2 + 1 + 8 + 8
	batchMetaSize = 4 + 4 + 8 + 4
	noOffset      = -1
)

// Encode returns the body of a snapshot of partition id at an offset. No batch may
// be staged.
func (p *State) Encode(id wire.PartitionID, at wire.Offset) []byte {
	if len(p.undo) > 0 {
		panic(fmt.Sprintf("BUG: snapshot at offset %d with %d staged batches", at, len(p.undo)))
	}
	return p.appendTxns(p.encodeProducers(id, at))
}

func (p *State) encodeProducers(id wire.PartitionID, at wire.Offset) []byte {
	b := make([]byte, 0, 24+len(p.byID)*(producerSize+MaxBatches*batchMetaSize))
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
			b = wire.Append32(b, s.crc)
		}
	}
	return b
}

// Decode reverses Encode. The aborted transactions are missing until LoadAborted.
func Decode(b []byte, limits Limits) (*State, wire.PartitionID, wire.Offset, error) {
	r := wire.NewReader(b)
	p := New(limits)
	id := statefile.ReadPartition(r)
	at := wire.Offset(r.I64())
	n := r.U32()
	if int64(n)*producerSize > int64(r.Left()) {
		r.Failf("%d producers in %d bytes", n, r.Left())
	}
	for i := uint32(0); i < n && r.Err() == nil; i++ {
		x := &producer{id: wire.ProducerID(r.I64()), epoch: r.I16(), kept: r.U8(), lastAppend: r.I64()}
		r.I64()
		if r.Err() == nil && (x.kept > MaxBatches || p.byID[x.id] != nil) {
			r.Failf("producer %d: %d batches, or twice", x.id, x.kept)
		}
		for j := 0; j < int(x.kept) && r.Err() == nil; j++ {
			x.batches[j] = batchMeta{r.I32(), r.I32(), wire.Offset(r.I64()), r.U32()}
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
func (p *State) appendTxns(b []byte) []byte {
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
	b = wire.Append32(b, uint32((len(v.aborted)+ChunkEntries-1)/ChunkEntries))
	for es := range slices.Chunk(v.aborted, ChunkEntries) {
		c := chunkOf(es)
		b = wire.Append16(wire.Append64(wire.Append64(b, c.first), c.last), uint16(c.count))
	}
	return b
}

func (p *State) readTxns(r *wire.Reader) {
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
		if c.count < 1 || c.count > ChunkEntries {
			r.Failf("transaction index of %d entries", c.count)
		}
		t.index.unread = append(t.index.unread, c)
	})
}
