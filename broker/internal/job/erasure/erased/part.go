package erased

import (
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxPartRecords keeps a part within coord.MaxValueBytes.
const maxPartRecords = 1500

// NothingTrimmed is the PurgeTo of a part that only has the replicas name their quarantined files.
const NothingTrimmed wire.Offset = -1

// NoPartition is that of a part which only has every broker name its quarantined files, of deleted topics and of the erasure's.
var NoPartition = wire.PartitionID{Partition: -1}

// A Part is the work of an erasure in one partition. It is immutable.
//
//	| topic u64 | partition i32 | topic's name string | compactTo i64 | purgeTo i64 | stored i32 | flags u8 | nodes []i32 |
//	| for each record, as varint differences from the one before: offset, append time, time, batch |
type Part struct {
	Erasure   string
	Partition wire.PartitionID
	Topic     string      // its name when the part was added
	CompactTo wire.Offset // each replica first compacts the log below this offset
	PurgeTo   wire.Offset // each also removes the bytes of trimmed records below this offset
	Stored    int         // the records that have a place in the log
	Older     bool        // the records are only older values of erased keys, so their copies stay, as after a compaction

	Finished bool
	Nodes    []wire.NodeID // the replicas that had checked it when it was finished
	InStore  bool          // so had the object store

	records []byte
}

// The flags of an encoded part.
const (
	flagInStore = 1 << iota
	flagOlder
)

// NewParts returns like with some records, in as many parts as those need, and at least one.
func NewParts(like Part, records wire.ErasedRecords) (parts []Part) {
	for {
		chunk, p := records[:min(len(records), maxPartRecords)], like
		p.records, p.Stored = nil, len(chunk.Stored())
		var last wire.ErasedRecord
		for _, r := range chunk {
			for _, step := range [...]int64{int64(r.Offset - last.Offset), r.AppendTime - last.AppendTime, r.Time - last.Time, r.Batch - last.Batch} {
				p.records = wire.AppendVarint(p.records, step)
			}
			last = r
		}
		if parts, records = append(parts, p), records[len(chunk):]; len(records) == 0 {
			return parts
		}
	}
}

// Records decodes the part's records.
func (p Part) Records() (all wire.ErasedRecords) {
	var r wire.ErasedRecord
	for in := wire.NewReader(p.records); in.Left() > 0 && in.Err() == nil; all = append(all, r) {
		r.Offset += wire.Offset(in.Varint())
		r.AppendTime += in.Varint()
		r.Time += in.Varint()
		r.Batch += in.Varint()
	}
	return all
}

// RecordsOf returns the stored records of some parts of one partition.
func RecordsOf(parts []Part) wire.ErasedRecords {
	var all []wire.ErasedRecord
	for _, p := range parts {
		all = append(all, p.Records().Stored()...)
	}
	return wire.SortErased(all)
}

// Key returns that of the part's item. It follows from the content, so a part that is added again changes nothing.
func (p Part) Key() string {
	content := wire.Append64(wire.Append64(slices.Clone(p.records), p.CompactTo), p.PurgeTo)
	if p.Older { // the same records may be matches in another part
		content = append(content, flagOlder)
	}
	sum := sha256.Sum256(content)
	return fmt.Sprintf("%s/%v/%x", p.Erasure, p.Partition, sum[:8])
}

// Encode returns the value of the part's item.
func (p Part) Encode() []byte {
	b := wire.Append32(wire.Append64(nil, p.Partition.Topic), p.Partition.Partition)
	b = wire.Append64(wire.Append64(wire.AppendString(b, p.Topic), p.CompactTo), p.PurgeTo)
	var flags byte
	if p.InStore {
		flags |= flagInStore
	}
	if p.Older {
		flags |= flagOlder
	}
	b = wire.AppendCount(append(wire.Append32(b, int32(p.Stored)), flags), len(p.Nodes))
	for _, node := range p.Nodes {
		b = wire.Append32(b, node)
	}
	return append(b, p.records...)
}

// PartOf decodes an item of OpenTable or FinishedTable. The result aliases it, and is not marked as finished.
func PartOf(item coord.Item) Part {
	r := wire.NewReader(item.Value)
	id, _, _ := strings.Cut(item.Key, "/")
	p := Part{Erasure: id, Partition: wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}, Topic: r.String()}
	p.CompactTo, p.PurgeTo, p.Stored = wire.Offset(r.I64()), wire.Offset(r.I64()), int(r.I32())
	flags := r.U8()
	p.InStore, p.Older = flags&flagInStore != 0, flags&flagOlder != 0
	for range r.Count(4) {
		p.Nodes = append(p.Nodes, wire.NodeID(r.I32()))
	}
	p.records = item.Value[len(item.Value)-r.Left():]
	return p
}

// Open yields the parts of an erasure that are not finished, or with "" those of all.
func Open(image *coord.Image, id string) iter.Seq[Part] { return parts(image, id, OpenTable) }

// Parts is like Open, and then yields the finished parts too.
func Parts(image *coord.Image, id string) iter.Seq[Part] {
	return parts(image, id, OpenTable, FinishedTable)
}

func parts(image *coord.Image, prefix string, tables ...string) iter.Seq[Part] {
	if prefix != "" {
		prefix += "/"
	}
	return func(yield func(Part) bool) {
		for _, table := range tables {
			for item := range image.Items(table, prefix) {
				p := PartOf(item)
				if p.Finished = table == FinishedTable; !yield(p) {
					return
				}
			}
		}
	}
}

// AddOps stores those of some parts that the image lacks, as open ones.
func AddOps(image *coord.Image, parts []Part) (ops []coord.Op) {
	for _, p := range parts {
		p.Nodes, p.InStore = nil, false
		key := p.Key()
		_, isOpen := image.Get(OpenTable, key)
		if _, isFinished := image.Get(FinishedTable, key); !isOpen && !isFinished {
			ops = append(ops, coord.Op{Table: OpenTable, Key: key, Value: p.Encode()})
		}
	}
	return ops
}

// FinishOps closes an open part that some replicas have checked. One without records is not kept.
func FinishOps(image *coord.Image, p Part, nodes []wire.NodeID) []coord.Op {
	key := p.Key()
	item, _ := image.Get(OpenTable, key)
	ops := []coord.Op{{Table: OpenTable, Key: key, Delete: true, Expect: item.Version}}
	p.Nodes, p.InStore = nodes, ProgressOf(image, p).Of(Store).Stage == Checked
	if len(p.records) > 0 || p.CompactTo > 0 && p.Partition.Topic >= wire.FirstUserTopic {
		ops = append(ops, coord.Op{Table: FinishedTable, Key: key, Value: p.Encode()})
	}
	for c := range image.Items(ConfirmationsTable, key+"/") {
		ops = append(ops, coord.Op{Table: ConfirmationsTable, Key: c.Key, Delete: true, Expect: c.Version})
	}
	return ops
}

// UnfinishOps undoes FinishOps.
func UnfinishOps(p Part) []coord.Op {
	p.Nodes, p.InStore = nil, false
	return []coord.Op{{Table: OpenTable, Key: p.Key(), Value: p.Encode()}, {Table: FinishedTable, Key: p.Key(), Delete: true}}
}

// Fitting returns as many of the first operations as fit one command.
func Fitting(ops []coord.Op) []coord.Op {
	bytes := 0
	for i, op := range ops {
		if bytes += len(op.Table) + len(op.Key) + len(op.Value) + 16; bytes > coord.MaxPutBytes*7/8 {
			return ops[:i]
		}
	}
	return ops
}

// MayBeCopy reports whether a retry or a letter that arrived at some time can come from a record that did not exist before
// another, both in ms. If not, it comes from an earlier topic of the same name, with the same offset and time.
func MayBeCopy(arrived, notBefore int64) bool {
	const clockMargin = 30_000 // between two leaders
	return arrived+clockMargin >= notBefore
}
