package standby

import (
	"crypto/subtle"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

// The records of @mirrors. Numbers are varints. The header has no lists, so that a change
// costs little. The entries for copies and for other topics count as parts.
//
//	mirror id         | -1 | time | taken at | number | time ahead | XOR of the parts' hashes | per mark: loss epoch, offset |
//	mirror id, hash   | a part, as package cut encodes it |
//	mirror id, hash   | -1 | topic | copy | time, or 0 for the newest | version |
//	mirror id, hash   | -2 | the half of another topic |
//	mirror id, 's'    | hashes |    strays: parts that may be stored, but are not of the base
//
// Feature level 4 stored those entries in the header. That form is only read:
//
//	mirror id         | time | taken at | number | other topics | XOR of the parts' hashes | per topic: copy, age, version |
const (
	itemizedHeader = -1
	copyEntry      = -1
	otherEntry     = -2
	straysKey      = 's'
)

// An encoding is a base as it is stored.
type encoding struct {
	base *Cut
	sum  cut.Hash // of its parts
}

func xorKeys(sum cut.Hash, parts map[cut.Hash][]byte) cut.Hash {
	for h := range parts {
		subtle.XORBytes(sum[:], sum[:], h[:])
	}
	return sum
}

// parts returns those of some topics, and of some halves of others.
func (e *encoding) parts(topics, others []wire.TopicID) map[cut.Hash][]byte {
	all := map[cut.Hash][]byte{}
	addEntry := func(ns ...int64) {
		b := cut.AppendInts(nil, ns...)
		all[cut.HashOf(b)] = b
	}
	for _, id := range topics {
		t := e.base.Find(id)
		if t == nil {
			continue
		}
		addEntry(copyEntry, int64(id), int64(t.Local), t.time, t.Version)
		for _, p := range t.Parts() {
			all[cut.HeaderOf(p).Hash] = cut.HeaderOf(p).Encoded
		}
	}
	for _, half := range others {
		addEntry(otherEntry, int64(half))
	}
	return all
}

// follow sets e.sum. It returns the parts that only e has, and those that only s has.
func (e *encoding) follow(s *stored) (fresh, unused map[cut.Hash][]byte) {
	if old := s.saved; old.base == nil {
		fresh, unused = e.parts(e.base.Changed(Topics{}), slices.Collect(e.base.Others.All())), maps.Clone(s.parts)
		e.sum = xorKeys(cut.Hash{}, fresh)
	} else {
		topics, others := e.base.Changed(old.base.Topics), e.base.Others.Since(old.base.Others)
		fresh, unused = e.parts(topics, others.Added), old.parts(topics, others.Removed)
		e.sum = xorKeys(xorKeys(old.sum, fresh), unused)
	}
	for h := range fresh {
		if unused[h] != nil {
			delete(fresh, h)
			delete(unused, h)
		}
	}
	return fresh, unused
}

func (e *encoding) header() []byte {
	c := e.base
	b := append(cut.AppendInts(nil, itemizedHeader, c.Time, c.TakenAt, c.Number, c.ahead), e.sum[:]...)
	for _, m := range c.Marks {
		b = cut.AppendInts(b, int64(m.LossEpoch), int64(m.Offset))
	}
	return b
}

func (s *stored) decode() *Cut {
	c, complete := s.decodeParts()
	r := wire.NewReader(s.header)
	var sum cut.Hash
	if first := r.Varint(); first == itemizedHeader {
		c.Time, c.TakenAt, c.Number, c.ahead, sum = r.Varint(), r.Varint(), r.Varint(), r.Varint(), cut.Hash(r.UUID())
		for r.Left() > 0 && r.Err() == nil {
			c.Marks = append(c.Marks, txn.Mark{LossEpoch: wire.Epoch(r.Varint()), Offset: wire.Offset(r.Varint())})
		}
	} else {
		c.Time, c.TakenAt, c.Number = first, r.Varint(), r.Varint()
		c.Others, sum = cut.SetOf(cut.ReadHalves(r.Bytes())...), cut.Hash(r.UUID())
		for t := range c.All() {
			t.Local, t.time, t.Version = wire.TopicID(r.Varint()), c.Time-r.Varint(), r.Varint()
		}
	}
	if r.Err() != nil || !complete || xorKeys(cut.Hash{}, s.parts) != sum {
		return &Cut{Number: c.Number}
	}
	return c
}

// decodeParts returns a cut without what the header says.
func (s *stored) decodeParts() (_ *Cut, complete bool) {
	var parts []cut.Part
	var others []wire.TopicID
	copies := map[wire.TopicID]*wire.Reader{}
	for _, encoded := range s.parts {
		switch r := wire.NewReader(encoded); r.Varint() {
		case copyEntry:
			copies[wire.TopicID(r.Varint())] = r
		case otherEntry:
			others = append(others, wire.TopicID(r.Varint()))
		default:
			p, err := cut.ParsePart(encoded)
			if err != nil {
				return new(Cut), false
			}
			parts = append(parts, p)
		}
	}
	c := &Cut{Others: cut.SetOf(cut.Distinct(others)...)}
	topics, err := cut.States(parts)
	for _, sorted := range topics {
		t := &Topic{State: *sorted}
		if r := copies[t.Topic]; r != nil {
			t.Local, t.time, t.Version = wire.TopicID(r.Varint()), r.Varint(), r.Varint()
		}
		c.Put(t.Topic, t)
	}
	return c, err == nil
}
