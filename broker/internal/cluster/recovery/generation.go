package recovery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Files in the directory that holds the metadata.
const (
	generationFile = "generation"
	supersededFile = "superseded" // says why this broker must not start
)

const (
	magic    = "TLG\x01" // no Raft message begins with it
	idPrefix = "TLGEN\x00"
)

// A Generation is a cluster's history since a recovery. Before the first, all fields
// but Cluster are zero.
type Generation struct {
	Cluster   wire.UUID
	ID        wire.UUID
	Time      int64       // of the recovery, in Unix milliseconds
	Index     raft.Index  // of the recovered snapshot
	Node      wire.NodeID // on which it ran
	Dir       wire.UUID   // that node's metadata directory
	Ancestors []wire.UUID // the ids of the earlier generations, from the zero id on
	Survivors []wire.UUID // the metadata directories that may rejoin
}

// IsGeneration reports whether a peer's greeting names a generation, and not a cluster.
func IsGeneration(id wire.UUID) bool { return bytes.HasPrefix(id[:], []byte(idPrefix)) }

// PeerID returns the id with which the generation's brokers greet each other.
func (g Generation) PeerID() wire.UUID { return cmp.Or(g.ID, g.Cluster) }

func (g Generation) String() string {
	return fmt.Sprintf("the quorum was recovered on node %d at %s", g.Node, formatTime(g.Time))
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }

// interrupted reports whether g was begun on dir, whose log ends at last and was not replaced.
func (g Generation) interrupted(dir wire.UUID, last raft.Index) bool {
	return g.Dir == dir && last < g.Index
}

func (g Generation) descendsFrom(o Generation) bool { return slices.Contains(g.Ancestors, o.ID) }

// supersedes reports whether o's brokers must give way. Between independent recoveries,
// the operator's later decision counts.
func (g Generation) supersedes(o Generation) bool {
	return g.Cluster == o.Cluster && !o.descendsFrom(g) &&
		(g.descendsFrom(o) || cmp.Or(cmp.Compare(g.Time, o.Time), bytes.Compare(g.ID[:], o.ID[:])) > 0)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode returns
//
//	| magic "TLG" 0x01 | cluster UUID | id UUID | time i64 | index u64 | node i32 | directory UUID |
//	| ancestors: count, UUID … | survivors: count, UUID … | CRC u32 of what precedes |
func (g Generation) encode() []byte {
	b := slices.Concat([]byte(magic), g.Cluster[:], g.ID[:])
	b = append(wire.Append32(wire.Append64(wire.Append64(b, g.Time), uint64(g.Index)), g.Node), g.Dir[:]...)
	for _, ids := range [][]wire.UUID{g.Ancestors, g.Survivors} {
		b = wire.AppendCount(b, len(ids))
		for _, id := range ids {
			b = append(b, id[:]...)
		}
	}
	return wire.Append32(b, crc32.Checksum(b, castagnoli))
}

func decode(b []byte) (Generation, error) {
	r := wire.NewReader(b)
	if string(r.Raw(len(magic))) != magic {
		r.Failf("not a generation of a known version")
	}
	g := Generation{Cluster: r.UUID(), ID: r.UUID(), Time: r.I64(), Index: raft.Index(r.U64()), Node: wire.NodeID(r.I32()), Dir: r.UUID()}
	for _, ids := range []*[]wire.UUID{&g.Ancestors, &g.Survivors} {
		for range r.Count(len(wire.UUID{})) {
			*ids = append(*ids, r.UUID())
		}
	}
	if sum := r.U32(); r.Err() == nil && sum != crc32.Checksum(b[:len(b)-4], castagnoli) {
		r.Failf("wrong checksum")
	}
	return g, r.Finish()
}

// load returns the generation of a directory. It fails if that is superseded.
func load(dir *storage.Dir) (Generation, error) {
	g := Generation{Cluster: dir.Cluster()}
	if why, err := readFile(dir.FS(), path.Join(dir.Path(), supersededFile)); !errors.Is(err, fs.ErrNotExist) {
		return g, cmp.Or(err, refusal(strings.TrimSpace(string(why))))
	}
	b, err := readFile(dir.FS(), path.Join(dir.Path(), generationFile))
	if errors.Is(err, fs.ErrNotExist) {
		return g, nil
	}
	if err == nil {
		g, err = decode(b)
	}
	if err != nil {
		return g, exitcode.With(exitcode.IO, fmt.Errorf("read the file %s, which is the same on every broker: %w", generationFile, err))
	}
	return g, nil
}

// store replaces a file of dir.
func store(dir *storage.Dir, name string, content []byte) error {
	return storage.ReplaceFile(dir.FS(), path.Join(dir.Path(), name), content)
}

func readFile(disk vfs.FS, name string) ([]byte, error) {
	f, err := disk.Open(name, vfs.Read)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.NewSectionReader(f, 0, size))
}
