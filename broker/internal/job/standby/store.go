package standby

import (
	"bytes"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// The records of @mirrors, from feature level 4. Numbers are varints.
//
//	mirror id         | time | taken at | number | other topics | XOR of the parts' hashes | per topic: copy, age, version |
//	mirror id, hash   | a part, as package cut encodes it |
//
// From feature.LargeCuts:
//
//	mirror id, 'r'    | number | time | taken at |    renews the base with that number
//	mirror id, 's'    | hashes |                      strays: parts that may be stored, but are not of the base
//
// From feature.PartialCuts, the first record ends with the loss epoch and the offset of each of the base's marks.
const (
	renewalKey = 'r'
	straysKey  = 's'
)

var errTooLarge = wire.Errorf(wire.CodeTooLarge, "a cut is too large to store; divide the topics among several mirrors")

// A Store keeps the base of each mirror. Only the leader of @mirrors can use it. Its methods
// may be called from any goroutine and do not block.
type Store struct{ *shard.Runtime[*machine] }

// NewStore returns a store that loads its log at the first Refresh.
func NewStore(c shard.Config) Store {
	return Store{shard.New(c, func(s *shard.Shard) *machine { return &machine{s, map[wire.UUID]*stored{}} })}
}

type machine struct {
	shard   *shard.Shard
	mirrors map[wire.UUID]*stored
}

type stored struct {
	header, renewal, strays []byte
	parts                   map[cut.Hash][]byte
	saved                   *Cut // has exactly those parts; nil until this machine has saved one
}

func (m *machine) Start()      {}
func (m *machine) Close(error) {}

func (m *machine) of(mirror wire.UUID) *stored {
	if m.mirrors[mirror] == nil {
		m.mirrors[mirror] = &stored{parts: map[cut.Hash][]byte{}}
	}
	return m.mirrors[mirror]
}

func (m *machine) Replay(_ wire.Offset, r shard.Record) error {
	return m.apply(shard.Record{Key: r.Key, Value: bytes.Clone(r.Value)})
}

func (m *machine) apply(r shard.Record) error {
	key := wire.NewReader(r.Key)
	switch s := m.of(key.UUID()); {
	case key.Left() == 0:
		s.header = r.Value
	case key.Left() == 1:
		switch kind := key.U8(); kind {
		case renewalKey:
			s.renewal = r.Value
		case straysKey:
			s.strays = r.Value
		default:
			key.Failf("the kind %d", kind)
		}
	case r.Value == nil:
		delete(s.parts, cut.Hash(key.UUID()))
	default:
		s.parts[cut.Hash(key.UUID())] = r.Value
	}
	return key.Finish()
}

func (m *machine) write(records ...shard.Record) {
	for _, r := range records {
		m.apply(r)
	}
	m.shard.Append(records...)
}

// in runs f in the machine of that leader epoch, and calls done once that has proved to be current.
func (s Store) in(epoch wire.Epoch, done func(error), f func(*machine) error) {
	s.DoAt(0, func(m *machine) {
		if m.shard.Epoch() != epoch {
			done(wire.CodeNotCoordinator)
		} else if err := f(m); err != nil {
			done(err)
		} else {
			m.shard.Confirm(done)
		}
	}, done)
}

// Confirm fails unless this broker still leads in that epoch.
func (s Store) Confirm(epoch wire.Epoch, done func(error)) {
	s.in(epoch, done, func(*machine) error { return nil })
}

// Load returns a mirror's base. It is empty if there is none, or if skipped damage has left it incomplete.
func (s Store) Load(epoch wire.Epoch, mirror wire.UUID, done func(*Cut, error)) {
	var base *Cut
	s.in(epoch, func(err error) { done(base, err) }, func(m *machine) error {
		m.dropStrays(mirror)
		base = m.of(mirror).decode()
		return nil
	})
}

func (s *stored) decode() *Cut {
	r := wire.NewReader(s.header)
	c := &Cut{Time: r.Varint(), TakenAt: r.Varint(), Number: r.Varint(), Others: r.Bytes()}
	want := cut.Hash(r.UUID())
	var parts []*cut.Part
	for _, encoded := range s.parts {
		if p, err := cut.ParsePart(encoded); err == nil {
			parts = append(parts, p)
		}
	}
	c.Topics, _ = Topics(parts) // the checksum tells
	for _, t := range c.Topics {
		t.Local, t.Time, t.Version = wire.TopicID(r.Varint()), c.Time-r.Varint(), r.Varint()
	}
	for r.Left() > 0 && r.Err() == nil {
		c.Marks = append(c.Marks, txn.Mark{LossEpoch: wire.Epoch(r.Varint()), Offset: wire.Offset(r.Varint())})
	}
	if r.Err() != nil || c.checksum() != want {
		return &Cut{Number: c.Number}
	}
	if r := wire.NewReader(s.renewal); s.renewal != nil && r.Varint() == c.Number {
		return c.Renewed(r.Varint(), r.Varint())
	}
	return c
}

func (c *Cut) checksum() (sum cut.Hash) {
	for _, p := range c.Parts() {
		for i := range sum {
			sum[i] ^= p.Hash[i]
		}
	}
	return sum
}

func (c *Cut) header() []byte {
	sum := c.checksum()
	b := wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(nil, c.Time), c.TakenAt), c.Number)
	b = append(wire.AppendBytes(b, c.Others), sum[:]...)
	for _, t := range c.Topics {
		b = wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(b, int64(t.Local)), c.Time-c.TimeOf(t)), t.Version)
	}
	for _, m := range c.Marks {
		b = wire.AppendVarint(wire.AppendVarint(b, int64(m.LossEpoch)), int64(m.Offset))
	}
	return b
}

// Save replaces a mirror's base, in a cluster of the given level. After an error either of the two may be stored.
func (s Store) Save(epoch wire.Epoch, level coord.Level, mirror wire.UUID, base *Cut, done func(error)) {
	s.in(epoch, done, func(m *machine) error {
		m.dropStrays(mirror)
		added, unused := m.of(mirror).changesTo(mirror, base)
		header, removed := []shard.Record{{Key: mirror[:], Value: base.header()}}, tombstones(mirror, unused)
		if m.of(mirror).renewal != nil {
			header = append(header, shard.Record{Key: append(mirror[:], renewalKey)})
		}
		if all := slices.Concat(header, added, removed); fits(all...) {
			m.write(all...)
			m.of(mirror).saved = base
			return nil
		}
		// The log may end after any of these appends.
		begin, commit := straysOf(mirror, added), append(header, straysOf(mirror, removed))
		oversized := func(r shard.Record) bool { return !fits(r) }
		if level < feature.LargeCuts || !fits(begin) || !fits(commit...) || slices.ContainsFunc(added, oversized) {
			return errTooLarge
		}
		m.write(begin)
		for _, r := range added {
			m.write(r)
		}
		m.write(commit...)
		m.dropStrays(mirror)
		m.of(mirror).saved = base
		return nil
	})
}

// changesTo returns the parts that only base has, and those that only s has.
func (s *stored) changesTo(mirror wire.UUID, base *Cut) (added []shard.Record, unused map[cut.Hash][]byte) {
	if s.saved == nil {
		unused = maps.Clone(s.parts)
	} else {
		unused = map[cut.Hash][]byte{}
		for _, p := range s.saved.without(base).Parts() {
			unused[p.Hash] = p.Encoded
		}
		base = base.without(s.saved)
	}
	for _, p := range base.Parts() {
		if unused[p.Hash] == nil {
			added = append(added, shard.Record{Key: slices.Concat(mirror[:], p.Hash[:]), Value: p.Encoded})
		}
		delete(unused, p.Hash)
	}
	return added, unused
}

// without returns the topics of c whose parts other does not share.
func (c *Cut) without(other *Cut) *Cut {
	return &Cut{Topics: slices.DeleteFunc(slices.Clone(c.Topics), func(t *Topic) bool {
		same := other.Find(t.Topic)
		return same != nil && slices.Equal(same.Parts, t.Parts)
	})}
}

func fits(records ...shard.Record) bool {
	size := 0
	for _, r := range records {
		size += r.Size()
	}
	return size <= shard.MaxAppendBytes
}

func straysOf(mirror wire.UUID, parts []shard.Record) shard.Record {
	strays := shard.Record{Key: append(mirror[:], straysKey)}
	for _, r := range parts {
		strays.Value = append(strays.Value, r.Key[len(mirror):]...)
	}
	return strays
}

func (m *machine) dropStrays(mirror wire.UUID) {
	s := m.of(mirror)
	if s.strays == nil {
		return
	}
	for r := wire.NewReader(s.strays); r.Left() >= len(cut.Hash{}); {
		if h := cut.Hash(r.UUID()); s.parts[h] != nil {
			m.write(shard.Record{Key: slices.Concat(mirror[:], h[:])})
		}
	}
	m.write(straysOf(mirror, nil))
}

// Renew is Save for a result of the stored base's Renewed. It needs feature.LargeCuts.
func (s Store) Renew(epoch wire.Epoch, mirror wire.UUID, base *Cut, done func(error)) {
	s.in(epoch, done, func(m *machine) error {
		value := wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(nil, base.Number), base.Time), base.TakenAt)
		m.write(shard.Record{Key: append(mirror[:], renewalKey), Value: value})
		return nil
	})
}

func sortedKeys[K ~[16]byte, V any](m map[K]V) []K {
	return slices.SortedFunc(maps.Keys(m), func(a, b K) int { return bytes.Compare(a[:], b[:]) })
}

func tombstones(mirror wire.UUID, parts map[cut.Hash][]byte) (records []shard.Record) {
	for _, h := range sortedKeys(parts) {
		records = append(records, shard.Record{Key: slices.Concat(mirror[:], h[:])})
	}
	return records
}

// Retain deletes the bases of the mirrors that live does not list. It calls live at that moment.
func (s Store) Retain(live func() []wire.UUID, done func(error)) {
	s.DoAt(0, func(m *machine) {
		keep := live()
		for _, mirror := range sortedKeys(m.mirrors) {
			if slices.Contains(keep, mirror) {
				continue
			}
			m.dropStrays(mirror)
			if m.of(mirror).renewal != nil {
				m.write(shard.Record{Key: append(mirror[:], renewalKey)})
			}
			for _, r := range tombstones(mirror, m.of(mirror).parts) {
				m.write(r)
			}
			if m.of(mirror).header != nil {
				m.write(shard.Record{Key: mirror[:]})
			}
			delete(m.mirrors, mirror)
		}
		m.shard.Commit(done)
	}, done)
}
