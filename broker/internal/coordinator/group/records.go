package group

import (
	"bytes"
	"errors"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// A key is a record type, the group's name and the fields below. A new layout
// needs a new type. Compaction leaves a group's records in any order.
const (
	groupRecord   uint8 = 1
	memberRecord  uint8 = 2 // member id
	offsetRecord  uint8 = 3 // topic id, partition
	pendingRecord uint8 = 4 // topic id, partition, producer id
	tableRecord   uint8 = 5 // topic id, partition
)

func (g *group) key(kind uint8) []byte {
	return wire.AppendString(append(make([]byte, 0, len(g.name)+24), kind), g.name)
}

func (g *group) memberKey(m member) []byte {
	return wire.AppendString(g.key(memberRecord), m.base().id)
}

func (g *group) offsetKey(kind uint8, id wire.PartitionID) []byte {
	return wire.Append32(wire.Append64(g.key(kind), id.Topic), id.Partition)
}

func (g *group) pendingKey(id wire.PartitionID, producer wire.ProducerID) []byte {
	return wire.Append64(g.offsetKey(pendingRecord, id), producer)
}

// appendAll appends records atomically, or in pieces if they exceed one batch.
// A table stays with the offset that follows it.
func (s *machine) appendAll(records []shard.Record) {
	from, size := 0, 0
	for i, r := range records {
		needed := r.Size()
		if r.Key[0] == tableRecord {
			needed += records[i+1].Size()
		}
		if size+needed > shard.MaxAppendBytes {
			s.Append(records[from:i]...)
			from, size = i, 0
		}
		size += r.Size()
	}
	s.Append(records[from:]...)
}

// create saves the group if it is new.
func (g *group) create() {
	if g.shard.groups[g.name] == nil {
		g.save()
	}
}

func (g *group) save() {
	g.shard.groups[g.name] = g
	g.shard.startTicking()
	g.shard.sampler.wake(g)
	g.shard.noteMembership(g.name)
	g.shard.Append(g.record())
}

func (g *group) saveMember(m member) {
	g.charge(m, m.size())
	g.shard.sampler.wake(g)
	g.shard.Append(g.memberRecord(m))
}

func (g *group) record() shard.Record {
	var leader string
	if classic, ok := g.kind.(*classicGroup); ok {
		leader = classic.leader
	}
	b := wire.Append32(wire.Append8(nil, g.state), g.generation)
	b = appendStrings(b, g.protocolType, g.protocol, leader)
	b = wire.Append64(wire.AppendBool(b, g.temporary), g.lastUsed)
	return shard.Record{Key: g.key(groupRecord), Value: b}
}

func (g *group) decode(r *wire.Reader) {
	g.state, g.generation = wire.GroupState(r.U8()), r.I32()
	g.setProtocolType(r.String())
	g.protocol = r.String()
	leader := r.String()
	if classic, ok := g.kind.(*classicGroup); ok {
		classic.leader = leader
	}
	g.temporary, g.lastUsed = r.Bool(), max(g.lastUsed, r.I64())
}

func appendStrings(b []byte, values ...string) []byte {
	for _, s := range values {
		b = wire.AppendString(b, s)
	}
	return b
}

func appendList(b []byte, list []string) []byte {
	return appendStrings(wire.AppendCount(b, len(list)), list...)
}

func decodeList(r *wire.Reader) (list []string) {
	for range r.Count(1) {
		list = append(list, r.String())
	}
	return list
}

// A storedMember is a member's record, which has one layout for all kinds. Each kind reads only its
// own fields, so a record stays valid while a group converts between the classic and consumer kinds.
type storedMember struct {
	*membership
	subscription
	assignment    []byte
	generation    int32
	complete      bool
	grants        grantSet
	previousEpoch int32
	away          bool
	extended      bool // the record ends with the fields of feature level 3
}

func (g *group) memberRecord(m member) shard.Record {
	return shard.Record{Key: g.memberKey(m), Value: m.stored().encode()}
}

func (m storedMember) encode() []byte {
	b := appendStrings(nil, m.instance, m.client, m.host)
	b = wire.Append64(wire.Append64(b, m.sessionTimeout), m.rebalanceTimeout)
	b = appendList(b, m.topics)
	b = wire.AppendCount(b, len(m.protocols))
	for _, p := range m.protocols {
		b = wire.AppendBytes(wire.AppendString(b, p.Name), p.Metadata)
	}
	b = wire.AppendBool(wire.Append32(wire.AppendBytes(b, m.assignment), m.generation), m.complete)
	topics := m.grants.list(true)
	b = wire.AppendCount(b, len(topics))
	for _, t := range topics {
		b = wire.AppendCount(wire.Append64(wire.AppendString(b, t.Name), t.ID), len(t.Partitions))
		for _, p := range t.Partitions {
			grant := m.grants[wire.PartitionID{Topic: t.ID, Partition: p}]
			b = wire.Append32(wire.Append32(wire.Append32(b, p), grant.since), grant.revoked)
		}
	}
	if m.extended {
		b = wire.AppendBool(wire.Append32(appendStrings(b, m.rack, m.assignor, m.pattern), m.previousEpoch), m.away)
		b = appendList(appendList(b, m.named), m.matched)
	}
	return b
}

func decodeMember(id string, r *wire.Reader) storedMember {
	m := storedMember{membership: &membership{id: id}, grants: grantSet{}}
	m.instance, m.client, m.host = r.String(), r.String(), r.String()
	m.sessionTimeout, m.rebalanceTimeout = time.Duration(r.I64()), time.Duration(r.I64())
	m.topics = decodeList(r)
	for range r.Count(2) {
		m.protocols = append(m.protocols, kafkagroup.Protocol{Name: r.String(), Metadata: bytes.Clone(r.Bytes())})
	}
	m.assignment, m.generation, m.complete = bytes.Clone(r.Bytes()), r.I32(), r.Bool()
	for range r.Count(10) {
		name, topic := r.String(), wire.TopicID(r.U64())
		for range r.Count(12) {
			id := wire.PartitionID{Topic: topic, Partition: r.I32()}
			m.grants[id] = grant{name, r.I32(), r.I32()}
		}
	}
	m.extended = r.Left() > 0
	if m.extended {
		m.rack, m.assignor, m.pattern, m.previousEpoch, m.away = r.String(), r.String(), r.String(), r.I32(), r.Bool()
		m.named, m.matched = decodeList(r), decodeList(r)
	}
	return m
}

func (o offset) encode() []byte { return o.appendOptional(o.position()) }

func (p pendingOffset) encode() []byte {
	return p.appendOptional(wire.Append64(p.position(), p.number))
}

func (o offset) position() []byte {
	b := make([]byte, 0, 48+len(o.metadata))
	return wire.AppendString(wire.Append64(wire.Append32(wire.Append64(b, o.next), o.epoch), o.time), o.metadata)
}

func decodePosition(r *wire.Reader) offset {
	return offset{next: wire.Offset(r.I64()), epoch: wire.Epoch(r.I32()), time: r.I64(), metadata: string(r.Bytes())}
}

// appendOptional ends an offset's record with its order (16 bytes) and asOf (4 bytes),
// each if it has one.
func (o offset) appendOptional(b []byte) []byte {
	if o.order != (wire.CommitOrder{}) {
		b = wire.Append64(wire.Append64(b, o.order.Sender), o.order.Sequence)
	}
	if o.asOf != wire.NoEpoch {
		b = wire.Append32(b, o.asOf)
	}
	return b
}

func (o *offset) decodeOptional(r *wire.Reader) {
	if r.Left() >= 16 {
		o.order.Sender, o.order.Sequence = r.U64(), r.U64()
	}
	o.asOf = wire.NoEpoch
	if r.Left() > 0 {
		o.asOf = wire.Epoch(r.I32())
	}
}

func decodePartitionID(r *wire.Reader) wire.PartitionID {
	return wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
}

// Replay implements shard.Machine.
func (s *machine) Replay(_ wire.Offset, record shard.Record) error {
	key, value := wire.NewReader(record.Key), wire.NewReader(record.Value)
	kind, name := key.U8(), key.String()
	g := s.groups[name]
	if record.Value == nil {
		if g != nil {
			g.replayTombstone(kind, key)
		}
		return key.Err()
	}
	if g == nil {
		g = s.newGroup(name)
		s.groups[name] = g
	}
	switch kind {
	case groupRecord:
		g.decode(value)
	case memberRecord:
		id := key.String()
		if s.loaded[name] == nil {
			s.loaded[name] = map[string]storedMember{}
		}
		s.loaded[name][id] = decodeMember(id, value)
	case offsetRecord:
		o := decodePosition(value)
		o.decodeOptional(value)
		id := decodePartitionID(key)
		if state.TableOf(o.metadata) != "" {
			o.table = g.offsets[id].table
		}
		g.setOffset(id, o)
	case tableRecord: // its offset follows
		id := decodePartitionID(key)
		o := g.offsets[id]
		o.table = string(value.Bytes())
		g.setOffset(id, o)
	case pendingRecord:
		id := decodePartitionID(key)
		p := pendingOffset{decodePosition(value), wire.ProducerID(key.I64()), value.I64()}
		p.decodeOptional(value)
		g.setPending(id, p)
	default:
		key.Failf("unknown group record type %d", kind)
	}
	return errors.Join(key.Finish(), value.Finish())
}

func (g *group) replayTombstone(kind uint8, key *wire.Reader) {
	switch kind {
	case groupRecord:
		// Compaction during the load may have removed the tombstones of these.
		g.deleteOffsets(append(sortedIDs(g.offsets), sortedIDs(g.pending)...))
		delete(g.shard.groups, g.name)
		delete(g.shard.loaded, g.name)
	case memberRecord:
		delete(g.shard.loaded[g.name], key.String())
	case offsetRecord:
		g.unsetOffset(decodePartitionID(key))
	case pendingRecord:
		g.unsetPending(decodePartitionID(key), wire.ProducerID(key.I64()))
	}
}
