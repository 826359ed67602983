package statefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// ErrNewer means that a file has a version that this binary does not know.
var ErrNewer = errors.New("written by a newer version")

// A Format is one kind of state file. All kinds share this envelope:
//
//	| magic 4 | version u16 | 0 u16 | length u32 | CRC u32 | body |
//	                                               \_ over all other bytes
type Format struct {
	magic   string // 4 bytes
	version uint16 // the version written; 1 to version are read
	max     int64  // size limit in bytes, header included
}

const headerSize = 16

// MaxLevel is the newest feature level. A directory's level is the version of
// its identity file.
const MaxLevel = feature.MaxLevel

// The files of a data directory. 64 MiB holds about 600,000 recovery points.
var (
	IdentityFile  = Format{"TLid", MaxLevel, 4 << 10}
	SiblingsFile  = Format{"TLsi", 1, 64 << 10}
	OriginFile    = Format{"TLor", 1, 64}
	RunningFile   = Format{"TLru", 1, 4 << 10}
	FailedFile    = Format{"TLfa", 1, 64 << 10}
	CleanFile     = Format{"TLcl", 1, 64 << 20}
	PointsFile    = Format{"TLrp", 1, 64 << 20}
	InventoryFile = Format{"TLin", 1, 64 << 20}
	ScrubFile     = Format{"TLsc", 1, 4 << 10}
)

// The files of a partition. 256 MiB holds two million producers.
var (
	ManifestFile = Format{"TLpm", 1, 4 << 10}
	EpochsFile   = Format{"TLle", 1, 16 << 20}
	CleanedFile  = Format{"TLcc", 1, 4 << 10}
	LogStartFile = Format{"TLls", 1, 64}
	SnapshotFile = Format{"TLps", 1, 256 << 20}
	TxnIndexFile = Format{"TLtx", 1, 1 << 20}
	RestartFile  = Format{"TLre", 1, SnapshotFile.max + 8}
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// MaxBytes returns the size limit of a file, inclusive.
func (k Format) MaxBytes() int64 { return k.max }

// FileBytes returns the size of the file that holds body.
func FileBytes(body []byte) int64 { return int64(headerSize + len(body)) }

// Version returns the version of a file that Decode has accepted.
func Version(file []byte) uint16 { return binary.LittleEndian.Uint16(file[4:]) }

// WithVersion returns the same kind of file in an older version.
func (k Format) WithVersion(version uint16) Format {
	k.version = version
	return k
}

// Encode returns the whole file for body.
func (k Format) Encode(body []byte) []byte {
	b := make([]byte, 0, headerSize+len(body))
	b = append(b, k.magic...)
	b = wire.Append16(b, k.version)
	b = wire.Append16(b, uint16(0))
	b = wire.Append32(b, uint32(len(body)))
	sum := crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, body)
	return append(wire.Append32(b, sum), body...)
}

// Decode checks the envelope and returns the body, which aliases b.
func (k Format) Decode(b []byte) ([]byte, error) {
	if len(b) < headerSize || string(b[:4]) != k.magic {
		return nil, fmt.Errorf("%w: no %q header in %d bytes", wire.ErrCorrupt, k.magic, len(b))
	}
	head, body := b[:12], b[headerSize:]
	if n := binary.LittleEndian.Uint32(b[8:]); int64(n) != int64(len(body)) {
		return nil, fmt.Errorf("%w: %q says %d bytes follow its header, %d do", wire.ErrCorrupt, k.magic, n, len(body))
	}
	sum := crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, body)
	if want := binary.LittleEndian.Uint32(b[12:]); sum != want {
		return nil, fmt.Errorf("%w: %q has CRC %08x, computed %08x", wire.ErrCorrupt, k.magic, want, sum)
	}
	if v := binary.LittleEndian.Uint16(b[4:]); v < 1 || v > k.version {
		return nil, fmt.Errorf("%q has version %d, this binary supports %d: %w", k.magic, v, k.version, ErrNewer)
	}
	return body, nil
}
