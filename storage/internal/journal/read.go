package journal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/teralog/teralog/wire"
)

// Read returns the entries of all complete live rounds, oldest first, even those that
// follow damage. A missing file is empty. damage wraps wire.ErrCorrupt and means that
// entries which were durable may be absent.
func Read(files [2][]byte) (entries []Entry, damage error) {
	r := reader{firstLive: 1, rounds: map[uint64][]byte{}}
	for i := range files {
		files[i] = r.header(i, files[i])
	}
	for i, file := range files {
		r.scan(i, file)
	}
	due := r.firstLive
	for _, round := range slices.Sorted(maps.Keys(r.rounds)) {
		if round == due {
			due++
		}
		entries = r.appendEntries(entries, round)
	}
	if r.durableBelow > due {
		r.damaged("round %d is missing, although it was durable before a later one began", due)
	}
	return entries, r.damage
}

type reader struct {
	firstLive    uint64
	durableBelow uint64            // the greatest that a valid sector states
	rounds       map[uint64][]byte // the bodies of complete live rounds
	damage       error             // the first that was found
}

func (r *reader) damaged(format string, args ...any) {
	if r.damage == nil {
		r.damage = fmt.Errorf("%w: %s", wire.ErrCorrupt, fmt.Sprintf(format, args...))
	}
}

type sector []byte

func (s sector) round() uint64   { return binary.LittleEndian.Uint64(s[4:]) }
func (s sector) index() int64    { return int64(binary.LittleEndian.Uint32(s[12:]) & (1<<24 - 1)) }
func (s sector) overlap() uint64 { return uint64(s[15]) }
func (s sector) length() int64   { return int64(binary.LittleEndian.Uint32(s[16:])) }

func (s sector) valid() bool {
	return binary.LittleEndian.Uint32(s) == crc32.Checksum(s[4:sectorSize], castagnoli)
}

// header reads a file's header, and returns the file without what an interrupted
// extension may have added.
func (r *reader) header(number int, file []byte) []byte {
	if len(file) < PageSize {
		r.damaged("file %d is missing or has no header", number)
		return nil
	}
	fields := wire.NewReader(file[sectorHeaderSize:sectorSize])
	if s := sector(file); !s.valid() || s.round() != 0 || string(fields.Raw(len(magic))) != magic {
		r.damaged("file %d has a bad header", number)
		return file
	}
	size := fields.U64()
	r.firstLive = max(r.firstLive, fields.U64())
	if size > uint64(len(file)) {
		r.damaged("file %d has %d of %d bytes", number, len(file), size)
		return file
	}
	return file[:size]
}

// scan collects the complete live rounds of a file.
func (r *reader) scan(number int, file []byte) {
	var round uint64
	var body []byte
	for pos := PageSize; pos+sectorSize <= len(file); pos += sectorSize {
		s := sector(file[pos : pos+sectorSize])
		if !s.valid() {
			if [sectorSize]byte(s) != [sectorSize]byte{} {
				r.damaged("file %d has a bad checksum at byte %d", number, pos)
			}
			continue
		}
		r.durableBelow = max(r.durableBelow, s.round()-s.overlap())
		if s.index() == 0 {
			round, body = s.round(), nil
		}
		if round < r.firstLive || s.round() != round || s.index()*sectorBodySize != int64(len(body)) {
			continue
		}
		body = append(body, s[sectorHeaderSize:]...)
		if int64(len(body)) >= s.length() {
			r.rounds[round] = body[:s.length()]
		}
	}
}

func (r *reader) appendEntries(entries []Entry, round uint64) []Entry {
	for fields := wire.NewReader(r.rounds[round]); fields.Left() > 0; {
		e := Entry{
			ID:       wire.PartitionID{Topic: wire.TopicID(fields.U64()), Partition: fields.I32()},
			Base:     wire.Offset(fields.I64()),
			Position: int64(fields.U32()),
			Round:    round,
		}
		e.Data = fields.Raw(int(fields.U32()))
		if fields.Err() != nil || e.Base < 0 {
			r.damaged("round %d has a malformed entry", round)
			break
		}
		entries = append(entries, e)
	}
	return entries
}
