package audit

import (
	"bytes"
	"encoding/json"
	"hash/crc32"
	"iter"
	"path"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/wire"
)

// A file of the spool is a sequence of frames:
//
//	| CRC-32C u32 | length uvarint | body |
//
// The CRC covers the file's name and the body, since a power loss can leave blocks of an older file.
// A body begins with its kind. A file has either tallies and events, or lines.
// A log may end in padding.
const (
	kindTally = 1 // a record as JSON; tallies are numbered from 0
	kindEvent = 2 // varints: tally, count, bytes; id string; to the end, varints: partition, first, last - first
	kindLine  = 3 // its number i32, and a finished record as JSON
	kindStop  = 4 // the last frame of a file of lines, or of a broker that has stopped with no write in progress
)

// padByte is the last byte of no frame. Zeros would hide a block that the disk has lost.
const padByte = 0xff

var padding = bytes.Repeat([]byte{padByte}, 16<<10)

func withoutPadding(file []byte) []byte {
	for len(file) > 0 && file[len(file)-1] == padByte {
		file = file[:len(file)-1]
	}
	return file
}

// isLostPadding reports whether the end of a file may be padding of which a power loss has left zeros.
func isLostPadding(end []byte) bool {
	return len(end) <= len(padding) && !slices.ContainsFunc(end, func(b byte) bool { return b != 0 && b != padByte })
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func nameSum(name string) uint32 { return crc32.Checksum([]byte(path.Base(name)), castagnoli) }

func appendFrame(dst []byte, seed uint32, body []byte) []byte {
	return wire.AppendBytes(wire.Append32(dst, crc32.Update(seed, castagnoli, body)), body)
}

func tallyFrame(r wire.AuditRecord) []byte { return appendLine([]byte{kindTally}, r) }

func eventFrame(tally int, e event) []byte {
	body := append(make([]byte, 0, 32), kindEvent)
	body = wire.AppendString(appendVarints(body, int64(tally), e.count, e.bytes), e.id)
	for _, r := range e.ranges {
		body = appendVarints(body, int64(r.Partition), int64(r.First), int64(r.Last-r.First))
	}
	return body
}

func appendVarints(dst []byte, values ...int64) []byte {
	for _, v := range values {
		dst = wire.AppendVarint(dst, v)
	}
	return dst
}

func encodeLines(seed uint32, lines []line) (file []byte) {
	for _, l := range lines {
		file = appendFrame(file, seed, append(wire.Append32([]byte{kindLine}, l.number), l.text...))
	}
	return appendFrame(file, seed, []byte{kindStop})
}

// frames yields the end and the body of each frame before the first damaged one.
func frames(seed uint32, file []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for in := wire.NewReader(file); in.Left() > 0; {
			sum, body := in.U32(), in.Bytes()
			if len(body) == 0 || sum != crc32.Update(seed, castagnoli, body) || !yield(len(file)-in.Left(), body) {
				return
			}
		}
	}
}

// scanFile returns the size of a file's intact frames, and the kind of the last.
func scanFile(seed uint32, file []byte) (size int64, last byte) {
	for end, body := range frames(seed, file) {
		size, last = int64(end), body[0]
	}
	return size, last
}

// decodeFile returns the records of a file up to its first damaged frame. After a repair,
// a copy of the log follows the intact lines, and supplies the others.
func decodeFile(seed uint32, file []byte) (lines []line, intact bool) {
	var b batch
	size, crashed := 0, true
	for end, body := range frames(seed, file) {
		if body[0] == kindLine && len(body) > 5 {
			in := wire.NewReader(body[1:])
			lines = append(lines, line{in.I32(), body[5:]})
		} else if body[0] == kindStop {
			crashed = false
		} else if !b.replay(body[0], body[1:]) {
			break
		}
		size = end
	}
	intact = size == len(file) && (len(lines) == 0 || !crashed)
	for _, l := range b.lines(crashed) {
		if len(lines) == 0 || l.number > lines[len(lines)-1].number {
			lines = append(lines, l)
		}
	}
	return lines, intact
}

// replay applies a frame of b's log, and reports whether it is valid.
func (b *batch) replay(kind byte, body []byte) bool {
	var r wire.AuditRecord
	if kind == kindTally && json.Unmarshal(body, &r) == nil {
		b.begin(r)
		return true
	}
	in := wire.NewReader(body)
	number := in.Varint()
	e := event{count: in.Varint(), bytes: in.Varint(), id: in.String()}
	for in.Err() == nil && in.Left() > 0 {
		partition, first := int32(in.Varint()), wire.Offset(in.Varint())
		e.ranges = append(e.ranges, dataplane.OffsetRange{Partition: partition, First: first, Last: first + wire.Offset(in.Varint())})
	}
	if kind != kindEvent || in.Err() != nil || number < 0 || number >= int64(len(b.tallies)) {
		return false
	}
	b.add(b.tallies[number], e)
	return true
}
