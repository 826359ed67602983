package tier

import (
	"fmt"
	"iter"
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// table is the metadata table of pointers, keyed by PartitionID.String.
const table = "tier"

// partitionOf returns the partition of a key of the table.
func partitionOf(key string) wire.PartitionID {
	before, after, _ := strings.Cut(key, "-")
	topic, _ := strconv.ParseUint(before, 10, 64)
	n, _ := strconv.ParseInt(after, 10, 32)
	return wire.PartitionID{Topic: wire.TopicID(topic), Partition: int32(n)}
}

// A pointer is the committed state of a partition's remote data.
type pointer struct {
	topic      string
	generation int64       // counts the manifests
	start      wire.Offset // the log start; a trim may move it past end
	end        wire.Offset // of the uploaded records
	epoch      wire.Epoch  // of the last uploaded batch, if this cluster wrote it
	manifest   ref
	oldest     ref // the summary of the first data object, so that retention reads nothing; it has a key only after a rewrite
}

// next returns the offset at which uploads continue.
func (p pointer) next() wire.Offset { return max(p.start, p.end) }

// adopted reports whether checkHead has taken the manifest of a store that is ahead.
func (p pointer) adopted() bool {
	name, ok := parseKey(p.manifest.key)
	return ok && name.generation > p.generation
}

func (p pointer) remoteRange() wire.RemoteRange {
	return wire.RemoteRange{Start: p.start, End: p.next(), Bytes: p.manifest.bytes}
}

func (p pointer) encode() []byte {
	b := appendVarints(nil, int64(p.start), int64(p.end), p.generation, int64(p.epoch))
	return p.oldest.append(p.manifest.append(wire.AppendString(b, p.topic)))
}

func readPointer(in *wire.Reader) pointer {
	return pointer{start: wire.Offset(in.Varint()), end: wire.Offset(in.Varint()), generation: in.Varint(),
		epoch: wire.Epoch(in.Varint()), topic: in.String(), manifest: readRef(in), oldest: readRef(in)}
}

// Changed yields the partitions whose pointers differ between two images.
func Changed(old, image *coord.Image) iter.Seq[wire.PartitionID] {
	return func(yield func(wire.PartitionID) bool) {
		for key := range image.ChangedKeys(old, table) {
			if !yield(partitionOf(key)) {
				return
			}
		}
	}
}

// lookup returns a partition's pointer and its version, or coord.Absent.
func lookup(image *coord.Image, id wire.PartitionID) (pointer, int64) {
	item, ok := image.Get(table, id.String())
	if !ok {
		return pointer{epoch: wire.NoEpoch}, coord.Absent
	}
	in := wire.NewReader(item.Value)
	p := readPointer(in)
	if err := in.Finish(); err != nil {
		panic(fmt.Sprintf("BUG: tier pointer of partition %v: %v", id, err))
	}
	return p, item.Version
}

// Archived returns the offset up to which the store determines a partition's log,
// and the leader epoch of the batch before it, if known.
func Archived(image *coord.Image, id wire.PartitionID) (wire.Offset, wire.Epoch) {
	p, _ := lookup(image, id)
	if p.start > p.end {
		return p.start, wire.NoEpoch
	}
	return p.end, p.epoch
}

// Unchanged returns the condition that a partition's pointer is still as in image.
func Unchanged(image *coord.Image, id wire.PartitionID) coord.Op {
	_, version := lookup(image, id)
	return coord.Op{Table: table, Key: id.String(), Expect: version}
}

// Stored returns what the store holds of one partition.
func Stored(image *coord.Image, id wire.PartitionID) wire.RemoteRange {
	p, _ := lookup(image, id)
	return p.remoteRange()
}

// Describe returns what the store holds of each partition of a topic.
func Describe(image *coord.Image, t *coord.Topic) []wire.RemoteRange {
	ranges := make([]wire.RemoteRange, len(t.Partitions))
	for n := range ranges {
		ranges[n] = Stored(image, wire.PartitionID{Topic: t.ID, Partition: int32(n)})
	}
	return ranges
}

// dropped reports whether r, which an earlier pointer referred to, has left the tree.
func (p pointer) dropped(r ref) bool {
	name, _ := parseKey(r.key)
	oldest, _ := parseKey(p.oldest.key)
	rewritten := r.base < p.oldest.end && name.generation < oldest.generation
	return r.key != p.manifest.key && (p.manifest.key == "" || rewritten || r.end > p.manifest.end || r.base < p.manifest.base || hasSuffix(r.key, ".manifest"))
}

// HasObjects reports whether the store may hold objects of a topic, which may be a deleted one.
func HasObjects(image *coord.Image, topic wire.TopicID) bool {
	for range image.Items(table, fmt.Sprintf("%d-", topic)) {
		return true
	}
	return false
}

// Metadata lets the node read the partitions' pointers.
type Metadata struct{}

// End implements node.Archive.
func (Metadata) End(image *coord.Image, id wire.PartitionID) (wire.Offset, wire.Epoch) {
	return Archived(image, id)
}

// Start implements node.Archive.
func (Metadata) Start(image *coord.Image, id wire.PartitionID, local wire.Offset) wire.Offset {
	return Start(image, id, local)
}
