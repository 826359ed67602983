package statefile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

// A Manifest identifies the partition in a folder; the folder's name decides
// nothing. It is written last, so a partition exists exactly if its manifest does.
type Manifest struct {
	Topic   string
	ID      wire.PartitionID
	Created int64 // ms since the Unix epoch
}

// Encode returns
//
//	| topicID u64 | partition u32 | created i64 | name length uvarint | name |
func (m Manifest) Encode() []byte {
	b := wire.Append64(nil, uint64(m.ID.Topic))
	b = wire.Append32(b, m.ID.Partition)
	b = wire.Append64(b, m.Created)
	return wire.AppendString(b, m.Topic)
}

// DecodeManifest reverses Manifest.Encode and rejects invalid topic names.
func DecodeManifest(b []byte) (Manifest, error) {
	var m Manifest
	r := wire.NewReader(b)
	m.ID = ReadPartition(r)
	m.Created = r.I64()
	m.Topic = r.String()
	if m.ID.Topic == wire.MetadataTopic {
		return m, r.Finish() // its name is fixed and need not be a valid topic name
	}
	if r.Err() == nil && !wire.ValidName(m.Topic) && !IsInternal(m.Topic, m.ID.Topic) {
		r.Failf("topic name %q", m.Topic)
	}
	return m, r.Finish()
}

// IsInternal reports whether a topic is one of the broker's own: it has a reserved
// id, and a name that no user can choose.
func IsInternal(topic string, id wire.TopicID) bool {
	name, marked := strings.CutPrefix(topic, "@")
	return marked && wire.ValidName(name) && id < wire.FirstUserTopic
}

// An Inventory lists the logs of a directory that may have taken records. It
// distinguishes a log whose creation a crash interrupted from one whose files
// were lost. Without the file, every missing log counts as lost.
type Inventory map[wire.PartitionID]bool

// Encode returns | topicID u64 | partition u32 | for each log, sorted.
func (v Inventory) Encode() []byte { return PatchInventory(nil, v) }

// DecodeInventory reverses Inventory.Encode.
func DecodeInventory(b []byte) (Inventory, error) {
	v, r := Inventory{}, wire.NewReader(b)
	for r.Left() > 0 && r.Err() == nil {
		v[ReadPartition(r)] = true
	}
	return v, r.Finish()
}

// ReadPartition reads | topicID u64 | partition u32 |.
func ReadPartition(r *wire.Reader) wire.PartitionID {
	id := wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
	if r.Err() == nil && (id.Topic == 0 || id.Partition < 0) {
		r.Failf("partition %v", id)
	}
	return id
}

// SortedPartitions returns the keys of a map by topic, then partition.
func SortedPartitions[V any](of map[wire.PartitionID]V) []wire.PartitionID {
	ids := make([]wire.PartitionID, 0, len(of))
	for id := range of {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, byPartition)
	return ids
}

func byPartition(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
