package repo

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/wire"
)

// ChunkBytes is the size at which a chunk ends, and MaxChunkBytes what its last batches can make of that.
const (
	ChunkBytes    = 32 << 20
	MaxChunkBytes = ChunkBytes + 2*wire.MaxBatchBytes
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the CRC-32C of b.
func Checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// A Chunk is an object with a partition's offsets [Base, End). The first batch of a
// partition may begin below Base, without its records from there.
type Chunk struct {
	Backup    string // that uploaded it
	Base, End wire.Offset
	Partial   bool       // its first batch begins below Base
	Lineage   uint64     // chunks of one lineage can be combined
	Epoch     wire.Epoch // of the uploader, so that two brokers never write one key
	Size      int64
	CRC       uint32
	Kind      Kind
	KeyID     objstore.KeyID // 0: it is plain
}

// A Kind says what is known of a chunk without reading it. Format version 1 has only AnyBatches.
type Kind uint8

// The kinds.
const (
	AnyBatches Kind = iota
	NoAborts        // no batch is an abort marker, which matters if the object gets damaged
	Lost            // the records were damaged in the cluster; see PutHole
)

var kindSuffixes = [...]string{NoAborts: "-noaborts", Lost: "-lost"}

// KindOf returns the kind of a chunk of verified batches.
func KindOf(data []byte) Kind {
	for b := range wire.Batches(data) {
		if m, ok := b.Marker(); ok && !m.Commit {
			return AnyBatches
		}
	}
	return NoAborts
}

const chunkName = "%020d-%020d-%016x-%d-%d-%08x-%t"

func chunkDir(backup string, id wire.PartitionID) string {
	return fmt.Sprintf("records/%s/%d-%d/", backup, id.Topic, id.Partition)
}

// Key returns the name of the object.
func (c Chunk) Key(id wire.PartitionID) string {
	name := fmt.Sprintf(chunkName, c.Base, c.End, c.Lineage, c.Epoch, c.Size, c.CRC, c.Partial)
	return c.KeyID.Name(chunkDir(c.Backup, id) + name + kindSuffixes[c.Kind])
}

func (c Chunk) valid() bool {
	sized := c.Size <= MaxChunkBytes && (c.Size >= wire.HeaderSize || c.Kind == Lost && c.Size > 0)
	return ValidID(c.Backup) && 0 <= c.Base && c.Base < c.End && c.Epoch >= 0 && c.Kind <= Lost && sized
}

func parseChunk(key string) (id wire.PartitionID, c Chunk, ok bool) {
	plain, keyID := objstore.SplitName(key)
	parts := strings.SplitN(plain, "/", 3)
	if len(parts) < 3 {
		return id, c, false
	}
	c.Backup, c.KeyID = strings.Clone(parts[1]), keyID
	for kind, suffix := range kindSuffixes {
		if strings.HasSuffix(plain, suffix) {
			c.Kind = Kind(kind)
		}
	}
	_, err := fmt.Sscanf(parts[2], "%d-%d/"+chunkName, &id.Topic, &id.Partition, &c.Base, &c.End, &c.Lineage, &c.Epoch, &c.Size, &c.CRC, &c.Partial)
	return id, c, err == nil && c.valid() && c.Key(id) == key
}

// check verifies the content of a chunk of p.
func (c Chunk) check(p *Partition, data []byte) error {
	if c.Kind == Lost {
		return errors.New("its records were damaged before the backup")
	}
	if Checksum(data) != c.CRC {
		return errors.New("its checksum is wrong")
	}
	at := c.Base
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil {
			return err
		}
		if base := b.BaseOffset(); base < 0 || max(base, p.Start) != at || b.NextOffset() <= at || b.Partition() != p.ID.Partition {
			return fmt.Errorf("it has offset %d of partition %d in place of offset %d", base, b.Partition(), at)
		}
		at = b.NextOffset()
	}
	if at != c.End {
		return fmt.Errorf("it ends at offset %d", at)
	}
	return nil
}

// Usable returns the chunks that can be part of p, in the order that Chain needs.
// One that begins below p.Start is left out, since it holds deleted records.
func (p *Partition) Usable(lists ...[]Chunk) []Chunk {
	all := slices.DeleteFunc(slices.Concat(lists...), func(c Chunk) bool {
		return c.Lineage != p.Lineage || c.Base < p.Start || c.End > p.End || c.Partial && c.Base != p.Start
	})
	slices.SortStableFunc(all, func(a, b Chunk) int { return cmp.Or(cmp.Compare(a.Base, b.Base), cmp.Compare(b.End, a.End)) })
	return all
}

// Available is Usable for p's inherited chunks and those that its backup has uploaded.
// The latter replace those that they overlap, which may be damaged.
func (p *Partition) Available(uploaded []Chunk) []Chunk {
	own := p.Usable(uploaded)
	inherited := slices.DeleteFunc(slices.Clone(p.Chunks), func(c Chunk) bool {
		next := sort.Search(len(own), func(i int) bool { return own[i].Base >= c.End })
		return next > 0 && own[next-1].End > c.Base
	})
	return p.Usable(inherited, own)
}

// Chain follows usable chunks from an offset. It returns them and the gap [from, to)
// that comes next, which is empty at the end of the partition.
func (p *Partition) Chain(usable []Chunk, at wire.Offset) (chain []Chunk, from, to wire.Offset) {
	for _, c := range usable {
		if c.Base > at {
			return chain, at, c.Base
		}
		if c.Base == at {
			chain, at = append(chain, c), c.End
		}
	}
	return chain, at, p.End
}
