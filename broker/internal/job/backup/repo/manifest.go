package repo

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// Limits of one backup, inclusive.
const (
	MaxPartitions    = 200_000
	MaxOffset        = 1 << 44 // a restore fills the offsets below a log's start with empty batches
	maxManifestBytes = 256 << 20
	MaxChunks        = maxManifestBytes / (idBytes + 49) // less what the rest of a manifest takes
)

// A Summary is the part of a manifest that a listing reads.
type Summary struct {
	ID                 string
	Time               int64 // of the cut, ms
	Scheduled          bool
	Topics, Partitions int
	Bytes, NewBytes    int64
	Version2, Version3 bool
	Holes              bool // a chunk is Lost
}

// A Manifest describes a backup.
type Manifest struct {
	Version2  bool // the format is at least 2
	Version3  bool // it is at least 3, as that of every new backup
	ID        string
	Time      int64
	Scheduled bool
	Cluster   wire.UUID
	TierURL   string
	Brokers   []wire.NodeID // that took part in the cut
	Defaults  []wire.Setting
	Items     []Item
	Topics    []*Topic
}

// An Item is an entry of a metadata table, such as a user.
type Item struct {
	Table, Key string
	Value      []byte
}

// A Topic is a topic at the cut.
type Topic struct {
	Name        string
	ID          wire.TopicID
	Created     int64
	Replication int16
	Compacted   bool
	Volatile    bool // compacted, or trimmed as it is read
	Settings    []wire.Setting
	Growths     []wire.Growth
	Partitions  []*Partition
}

// A Position is the state of a partition's leader at the cut.
type Position struct {
	ID                 wire.PartitionID
	Start, Stable, End wire.Offset
	Epoch              wire.Epoch
	Lineage            uint64
}

// A Partition is the offsets [Start, End) of a log.
type Partition struct {
	Position
	Topic  *Topic
	Chunks []Chunk
}

func (p *Partition) String() string { return fmt.Sprintf("%s/%d", p.Topic.Name, p.ID.Partition) }

// Partitions returns the partitions of all topics.
func (m *Manifest) Partitions() (all []*Partition) {
	for _, t := range m.Topics {
		all = append(all, t.Partitions...)
	}
	return all
}

// Summary returns the manifest's totals.
func (m *Manifest) Summary() Summary {
	s := Summary{ID: m.ID, Time: m.Time, Scheduled: m.Scheduled, Version2: m.Version2, Version3: m.Version3}
	for _, t := range m.Topics {
		if t.ID >= wire.FirstUserTopic {
			s.Topics, s.Partitions = s.Topics+1, s.Partitions+len(t.Partitions)
		}
	}
	for _, p := range m.Partitions() {
		for _, c := range p.Chunks {
			s.Holes = s.Holes || c.Kind == Lost
			if s.Bytes += c.Size; c.Backup == m.ID {
				s.NewBytes += c.Size
			}
		}
	}
	return s
}

// check returns why m is not a plan or, with whole, a manifest.
func (m *Manifest) check(whole bool) error {
	if n := len(m.Partitions()); !ValidID(m.ID) || n > MaxPartitions {
		return fmt.Errorf("backup %.60q has %d partitions; the limit is %d", m.ID, n, MaxPartitions)
	}
	names, ids := map[string]bool{}, map[wire.TopicID]bool{}
	for _, t := range m.Topics {
		name, internal := strings.CutPrefix(t.Name, "@")
		if !wire.ValidName(name) || internal != (t.ID < wire.FirstUserTopic) || names[t.Name] || ids[t.ID] || len(t.Partitions) == 0 {
			return fmt.Errorf("topic %.60q is malformed or repeated", t.Name)
		}
		names[t.Name], ids[t.ID] = true, true
		for n, p := range t.Partitions {
			if p.ID != (wire.PartitionID{Topic: t.ID, Partition: int32(n)}) || p.Start < 0 || p.Start > min(p.End, MaxOffset) || p.End > 1<<62 || p.Epoch < 0 {
				return fmt.Errorf("%v is misplaced, or its offsets %d to %d are out of bounds", p, p.Start, p.End)
			}
			if slices.ContainsFunc(p.Chunks, func(c Chunk) bool { return !c.valid() || Series(c.Backup) != Series(m.ID) }) {
				return fmt.Errorf("%v has a malformed chunk", p)
			}
			if chain, from, _ := p.Chain(p.Chunks, p.Start); whole && (from != p.End || len(chain) != len(p.Chunks)) {
				return fmt.Errorf("the chunks of %v break off at offset %d", p, from)
			}
		}
	}
	return nil
}

var idPattern = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{16}$`)

const idBytes = 33

// NewID returns the id of the n-th backup of a series of 12 hex digits. Ids sort by time.
func NewID(series string, n int, wall int64) string {
	return fmt.Sprintf("%s-%s%04x", time.UnixMilli(wall).UTC().Format("20060102T150405Z"), series, uint16(n))
}

// ValidID reports whether id has the form of a backup's id.
func ValidID(id string) bool { return idPattern.MatchString(id) }

// Series returns the series of a valid id.
func Series(id string) string { return id[17:29] }
