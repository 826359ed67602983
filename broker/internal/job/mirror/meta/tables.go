package meta

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Tables of the metadata.
const (
	MirrorsTable = "mirrors"       // records by mirror name
	LinksTable   = "mirror.topics" // links by topic name
	HoldsTable   = cut.HoldsTable  // on a source: offsets by "topic id/mirror"
	ACLsTable    = "mirror.acls"   // the rules that mirrors have added, by "mirror/rule"
	splitsTable  = "mirror.splits" // by "topic id/partition": the offsets of batches that may be split
	GapsTable    = "mirror.gaps"   // gaps by "topic id/partition"
)

// AccessTable holds an accessReport in JSON by mirror name.
const AccessTable = "mirror.access"

// StorePartition is that of @mirrors, whose leader runs the checkpointers.
var StorePartition = wire.PartitionID{Topic: coord.MirrorsTopic}

// TopicPrefix begins the keys of a topic's items.
func TopicPrefix(topic wire.TopicID) string { return fmt.Sprint(uint64(topic), "/") }

// SplitKey splits a key of a table whose keys begin with a topic id.
func SplitKey(key string) (wire.TopicID, string) {
	first, rest, _ := strings.Cut(key, "/")
	id, _ := strconv.ParseUint(first, 10, 64) // 0 is no topic
	return wire.TopicID(id), rest
}

// PartitionKey is the key of a partition's item.
func PartitionKey(id wire.PartitionID) string { return fmt.Sprint(TopicPrefix(id.Topic), id.Partition) }

// AppendOffsets appends varints without a count, so they must end the value.
func AppendOffsets(b []byte, offsets []wire.Offset) []byte {
	for _, o := range offsets {
		b = wire.AppendVarint(b, int64(o))
	}
	return b
}

// ReadOffsets reads all that is left of r.
func ReadOffsets(r *wire.Reader) (offsets []wire.Offset) {
	for r.Err() == nil && r.Left() > 0 {
		offsets = append(offsets, wire.Offset(r.Varint()))
	}
	return offsets
}
