package mirrorcheck

import "github.com/teralog/teralog/wire"

// The kinds of queries.
const (
	KindPlan      = "plan"      // returns a Plan
	KindTopics    = "topics"    // returns the partition counts of the source's topics, by name
	KindCompare   = "compare"   // returns a Page
	KindScan      = "scan"      // returns a Scan
	KindPromotion = "promotion" // returns the texts of what would block it
	KindTakeover  = "takeover"  // returns a Takeover
)

// A Takeover is the dry run of a forced promotion.
type Takeover struct {
	Losses   []string `json:"losses"`
	Warnings []string `json:"warnings"` // what would not work afterwards
}

// A Query is the question of a request.
type Query struct {
	Kind      string      `json:"kind"`
	Topic     string      `json:"topic,omitempty"`
	Partition int32       `json:"partition,omitempty"`
	From      wire.Offset `json:"from,omitempty"`
}

// A Plan says what a mirror would copy.
type Plan struct {
	Topics []Topic  `json:"topics"`
	Groups []string `json:"groups"` // that have offsets in the topics
	ACLs   []string `json:"acls"`
	Notes  []Note   `json:"notes"`
}

// A Topic is the size of one topic of the source.
type Topic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets"` // records, markers and gaps
	Bytes      int64  `json:"bytes"`   // of one replica, without tiered storage; -1: unknown
	// LargeBatches says that Kafka lets the topic have batches which Teralog cannot store.
	LargeBatches bool `json:"large_batches,omitempty"`
}

// A Scan is the trial conversion of some offsets of a Kafka partition.
type Scan struct {
	Next    wire.Offset `json:"next"`
	End     wire.Offset `json:"end"`     // the last stable offset
	Blocker string      `json:"blocker"` // why a copy would stop at Next
}

// A Note is something in the source that Teralog treats differently.
type Note struct {
	Subject string `json:"subject"`
	Text    string `json:"text"`
	Blocks  bool   `json:"blocks"` // the subject cannot be mirrored
}

// A Page is the comparison of some offsets of a partition.
type Page struct {
	Next       wire.Offset `json:"next"`       // where the next page begins
	SourceEnd  wire.Offset `json:"source_end"` // its last stable offset
	CopyEnd    wire.Offset `json:"copy_end"`   // after a promotion, of the mirrored part
	Promoted   bool        `json:"promoted"`
	Stopped    bool        `json:"stopped"`       // the copy is not going to catch up
	Equal      int64       `json:"equal"`         // records
	Difference string      `json:"difference"`    // the first
	Gap        string      `json:"gap,omitempty"` // what the source deleted before it was copied, which no comparison finds
	// Shared says that the broker shrinks its pages as more are asked for at once.
	Shared bool `json:"shared,omitempty"`
	// Keys has an entry for each record with a key, if the topic is compacted:
	//
	//	| key hash u64 | offset i64 | side u8 |
	Keys []byte `json:"keys,omitempty"`
}

// A Result is the comparison of one partition.
type Result struct {
	Topic      string      `json:"topic"`
	Partition  int32       `json:"partition"`
	Next       wire.Offset `json:"compared_to"` // exclusive
	End        wire.Offset `json:"source_end"`  // up to which it is compared
	Equal      int64       `json:"equal_records"`
	Undecided  int64       `json:"undecided_records"`    // on one side only, possibly through compaction
	Difference string      `json:"difference,omitempty"` // the first
}
