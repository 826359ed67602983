package delay

import (
	"cmp"
	"unique"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/wire"
)

// The records of a shard's log, by the first byte of the key:
//
//	p offset i64   | target | producer i64 | number i64 | tier u8 | cursor | last due, serial | min, max serial | entries |
//	c offset i64   | due i64 | serial i64 | position i32 | count i32 | with holes: size i32, since i64, Holes |
//	t target       | producer epoch i16 | sequence i32 | leader epoch i32 | first, last due | per source: page i64, position i32, count i32 |
//	s session id   | sequence i64 | now i64 | first serial i64 |
//	i route        | next offset i64 | leader epoch i32 |
//	x offset i64   | producer i64 | number i64 | per record: target, due i64, serial i64, key hash u32 |
//	k offset i64   | route | append time i64 | partitions i32 | delay topic | per tombstone: time i64, key |
//
// A page with a producer belongs to a transaction, and counts as committed once
// it has a cursor record. One with copyProducer is a mirror's copy.
// If its tier has the bit hasWriter, | user | delay topic | follow
// the entries.
const (
	pageKind    = 'p'
	cursorKind  = 'c'
	targetKind  = 't'
	sessionKind = 's'
	intakeKind  = 'i'
	stagedKind  = 'x' // cancellations that wait for their transaction
	keptKind    = 'k' // tombstones that wait for records

	pageHeaderBytes = 12 + 16 + 1 + 24 + 32
	hasWriter       = 0x80
	foreignWriter   = 0x40 // with hasWriter
)

func (p *page) key(kind byte) []byte {
	return wire.Append64(append(make([]byte, 0, 9), kind), p.offset)
}

func appendPartition(b []byte, id wire.PartitionID) []byte {
	return wire.Append32(wire.Append64(b, id.Topic), id.Partition)
}

func readPartition(r *wire.Reader) wire.PartitionID {
	return wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
}

func appendInts(b []byte, ns ...int64) []byte {
	for _, n := range ns {
		b = wire.Append64(b, n)
	}
	return b
}

func (c cursor) append(b []byte) []byte {
	return wire.Append32(wire.Append32(appendInts(b, c.head.due, c.head.serial), c.position), c.count)
}

func readCursor(r *wire.Reader) cursor { return cursor{rank{r.I64(), r.I64()}, r.I32(), r.I32()} }

func (p *page) record(txn transaction) shard.Record {
	p.setSize(pageHeaderBytes + len(p.entries))
	tier := p.sizeClass() // replay ignores the class
	var trailer []byte
	if p.writer.Value().Foreign {
		tier |= foreignWriter
	}
	if p.writer != unknownWriter {
		tier |= hasWriter
		trailer = wire.AppendString(wire.AppendString(nil, p.writer.Value().User), p.writer.Value().Via)
	}
	b := appendPartition(make([]byte, 0, pageHeaderBytes+len(p.entries)+len(trailer)), p.target.id)
	b = p.cursor.append(append(appendInts(b, int64(txn.producer), txn.number), tier))
	b = append(appendInts(b, p.last.due, p.last.serial, p.minSerial, p.maxSerial), p.entries...)
	p.entries = b[pageHeaderBytes:] // one copy serves both
	p.setSize(len(b) + len(trailer))
	return shard.Record{Key: p.key(pageKind), Value: append(b, trailer...)}
}

func (p *page) cursorRecord() shard.Record {
	p.moved = true
	b := p.cursor.append(make([]byte, 0, 40+len(p.holes)))
	if p.holes != "" {
		b = wire.AppendString(wire.Append64(wire.Append32(b, p.size), p.holedAt), string(p.holes))
	}
	return shard.Record{Key: p.key(cursorKind), Value: b}
}

func (t *target) key() []byte { return appendPartition([]byte{targetKind}, t.id) }

func (t *target) record() shard.Record {
	b := wire.Append32(wire.Append32(wire.Append16(nil, t.epoch), t.sequence), t.leaderEpoch)
	i := cmp.Or(t.intent, &intent{})
	b = appendInts(b, i.firstDue, i.lastDue)
	for _, s := range i.sources {
		b = wire.Append32(wire.Append32(wire.Append64(b, s.page), s.position), s.count)
	}
	return shard.Record{Key: t.key(), Value: b}
}

func sessionKey(id wire.UUID) []byte { return append([]byte{sessionKind}, id[:]...) }

func (m *machine) Replay(_ wire.Offset, rec shard.Record) error {
	key, r := wire.NewReader(rec.Key), wire.NewReader(rec.Value)
	switch kind := key.U8(); kind {
	case pageKind:
		m.replayPage(wire.Offset(key.I64()), r)
	case cursorKind:
		if p := m.pages[wire.Offset(key.I64())]; p != nil && r.Left() > 0 {
			p.cursor, p.moved = readCursor(r), true
			if r.Left() > 0 {
				p.size, p.holedAt, p.holes = r.I32(), r.I64(), Holes(r.String())
			}
		}
	case stagedKind:
		m.cancels.replay(wire.Offset(key.I64()), r)
	case keptKind:
		m.intakes.kept.replay(wire.Offset(key.I64()), r)
	case targetKind:
		m.replayTarget(readPartition(key), r)
	case intakeKind:
		m.intakes.replay(key, r)
	case sessionKind:
		if id := key.UUID(); r.Left() == 0 {
			delete(m.sessions, id)
		} else {
			m.sessions[id] = session{r.I64(), wire.ScheduleResponse{Now: r.I64(), First: r.I64()}, m.shard.Now().Mono}
		}
	default:
		key.Failf("delay record of kind %q", kind)
	}
	return cmp.Or(key.Finish(), r.Err())
}

func (m *machine) replayPage(offset wire.Offset, r *wire.Reader) {
	if p := m.pages[offset]; p != nil {
		m.index.remove(p)
	}
	if r.Left() == 0 {
		delete(m.pages, offset)
		delete(m.replayedTxns, offset)
		return
	}
	stored := r.Left()
	p := &page{offset: offset, target: m.target(readPartition(r)), writer: unknownWriter}
	if txn := (transaction{wire.ProducerID(r.I64()), r.I64()}); txn.producer != 0 {
		m.replayedTxns[offset] = txn
	}
	tier := r.U8()
	p.cursor = readCursor(r)
	p.last, p.minSerial, p.maxSerial = rank{r.I64(), r.I64()}, r.I64(), r.I64()
	for n := p.count; n > 0 && r.Err() == nil; n-- {
		if e := readEntry(r); r.Err() == nil {
			m.index.add(p, e)
		}
	}
	if tier&hasWriter != 0 {
		p.writer = unique.Make(Writer{User: r.String(), Via: r.String(), Foreign: tier&foreignWriter != 0})
	}
	p.setSize(stored)
	m.pages[offset] = p
}

func (m *machine) replayTarget(id wire.PartitionID, r *wire.Reader) {
	t := m.target(id)
	if r.Left() == 0 {
		m.forget(t)
		return
	}
	t.epoch, t.sequence, t.leaderEpoch = r.I16(), r.I32(), wire.Epoch(r.I32())
	if t.intent = (&intent{firstDue: r.I64(), lastDue: r.I64()}); r.Left() == 0 {
		t.intent = nil
	}
	for r.Left() > 0 && r.Err() == nil {
		t.intent.sources = append(t.intent.sources, source{wire.Offset(r.I64()), r.I32(), r.I32()})
	}
}
