package cut

import (
	"crypto/sha256"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Hash identifies a part by its bytes.
type Hash [16]byte

// HashOf returns the hash of an encoded part.
func HashOf(encoded []byte) Hash {
	sum := sha256.Sum256(encoded)
	return Hash(sum[:])
}

// A Part is the unit in which a cut is sent, compared and stored: a pointer to one of the six
// types below. Once decoded it is immutable.
type Part interface{ header() *Header }

// A Header is what all parts have. Only ParsePart sets Hash and Encoded.
type Header struct {
	Topic   wire.TopicID // in the source
	Hash    Hash
	Encoded []byte
}

func (h *Header) header() *Header { return h }

// HeaderOf returns the header of a part.
func HeaderOf(p Part) *Header { return p.header() }

// A TopicPart describes a topic. Each topic of a cut has exactly one.
type TopicPart struct {
	Header
	Name       string
	Partitions int32 // 0 in the cut of a source below feature level 5
	Lineage    int64 // changes when offsets of the topic may come to hold other records
	Routes     int32 // a checksum of the ids of its delay topics

	Volatile    bool // compaction or a handler removes records that a cut may need
	Hidden      bool // the topic has delayed records that the caller may not read
	Sealed      bool // since before the cut, so its delayed records were frozen
	Routed      bool // it is the target of a delay topic
	Undrainable bool // the caller may not seal such a delay topic
}

// An EndsPart has the ends of some of a topic's partitions.
type EndsPart struct {
	Header
	Ends []End
}

// An End is a partition at a cut.
type End struct {
	Partition          int32
	Start, Stable, End wire.Offset
	Released           bool // the log has the Releasing of the partition's PendingPart
	Final              bool // it is sealed, and its transactions have ended
}

// A GroupPart has one group's offsets in a topic.
type GroupPart struct {
	Header
	Group   string
	Offsets []wire.GroupOffset
}

// A PendingPart locates the delayed records that wait for a partition in the pages of a shard of @delays.
type PendingPart struct {
	Header
	Partition, Shard int32
	Lineage          int64 // changes when offsets of the shard may come to hold other pages
	Staged           bool  // open transactions have scheduled more
	Spans            []delay.Span
	Releasing        []delay.Span // being delivered; see End.Released
}

// CopyNumber returns the number under which a standby keeps the page of one of p's spans.
func (p *PendingPart) CopyNumber(s delay.Span) int64 { return p.Lineage ^ int64(s.Page) }

// Count returns the number of records in some spans.
func Count(spans []delay.Span) (n int64) {
	for _, s := range spans {
		n += int64(s.Count)
	}
	return n
}

// An UntakenPart has the records for a partition that were still in a delay topic.
type UntakenPart struct {
	Header
	Partition int32
	Records   []wire.MovedDelay
}

// A CancelPart has the tombstones from a partition of a delay topic that the source had not applied yet.
type CancelPart struct {
	Header
	Request peer.CancelInShardRequest // its Keys, Via, Partition, Below and Grown
	Keeper  int32                     // the shard that keeps forwarded tombstones; it only tells their parts apart
}
