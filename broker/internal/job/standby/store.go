package standby

import (
	"bytes"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

// The records of @mirrors, from feature level 4. Numbers are varints.
//
//	mirror id         | time | taken at | number | other topics | XOR of the parts' hashes | per topic: copy, age, version |
//	mirror id, hash   | a part, as package cut encodes it |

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
	header []byte
	parts  map[cut.Hash][]byte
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
	if r.Err() != nil || c.checksum() != want {
		return &Cut{Number: c.Number}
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
		b = wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(b, int64(t.Local)), c.Time-t.Time), t.Version)
	}
	return b
}

// Save replaces a mirror's base. After an error either of the two may be stored.
func (s Store) Save(epoch wire.Epoch, mirror wire.UUID, base *Cut, done func(error)) {
	s.in(epoch, done, func(m *machine) error {
		unused := maps.Clone(m.of(mirror).parts)
		records := []shard.Record{{Key: mirror[:], Value: base.header()}}
		for _, p := range base.Parts() {
			if unused[p.Hash] == nil {
				records = append(records, shard.Record{Key: slices.Concat(mirror[:], p.Hash[:]), Value: p.Encoded})
			}
			delete(unused, p.Hash)
		}
		records = append(records, tombstones(mirror, unused)...)
		size := 0
		for _, r := range records {
			size += r.Size()
		}
		if size > shard.MaxAppendBytes {
			return wire.Errorf(wire.CodeTooLarge, "a cut is too large to store; divide the topics among several mirrors")
		}
		m.write(records...)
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
