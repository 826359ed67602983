package standby

import (
	"bytes"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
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
	header, strays []byte
	parts          map[cut.Hash][]byte
	saved          encoding // has exactly those parts; zero until this machine has saved one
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
		if kind := key.U8(); kind != straysKey {
			key.Failf("the kind %d", kind)
		}
		s.strays = r.Value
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

// Save replaces a mirror's base. After an error either of the two may be stored.
func (s Store) Save(epoch wire.Epoch, mirror wire.UUID, base *Cut, done func(error)) {
	s.in(epoch, done, func(m *machine) error {
		m.dropStrays(mirror)
		next := encoding{base: base}
		fresh, unused := next.follow(m.of(mirror))
		var added []shard.Record
		for _, h := range sortedKeys(fresh) {
			added = append(added, shard.Record{Key: slices.Concat(mirror[:], h[:]), Value: fresh[h]})
		}
		header, removed := []shard.Record{{Key: mirror[:], Value: next.header()}}, tombstones(mirror, unused)
		if all := slices.Concat(header, added, removed); fits(all...) {
			m.write(all...)
			m.of(mirror).saved = next
			return nil
		}
		// The log may end after any of these appends.
		begin, commit := straysOf(mirror, added), append(header, straysOf(mirror, removed))
		oversized := func(r shard.Record) bool { return !fits(r) }
		if !fits(begin) || !fits(commit...) || slices.ContainsFunc(added, oversized) {
			return errTooLarge
		}
		m.write(begin)
		for _, r := range added {
			m.write(r)
		}
		m.write(commit...)
		m.dropStrays(mirror)
		m.of(mirror).saved = next
		return nil
	})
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
