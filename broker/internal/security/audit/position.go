package audit

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// positionTable has, under NODE/STREAM, the numbers of the next batch and line to commit. They
// change in the same entry as the records, so no retry, restart or copy repeats one.
const positionTable = "audit.positions"

// maxStreams is how many positions are kept for a node.
const maxStreams = 64

// A position is how far a stream is committed in one image.
type position struct {
	number    int64
	line      int32
	forgotten bool       // the stream is older than all that are remembered
	ops       []coord.Op // the first moves the position, and fails if the image is out of date
}

func positionOf(image *coord.Image, id copyID) position {
	prefix := fmt.Sprint(id.origin, "/")
	move := coord.Op{Table: positionTable, Key: prefix + id.stream, Expect: coord.Absent}
	if item, ok := image.Get(positionTable, move.Key); ok {
		move.Expect = item.Version
		in := wire.NewReader(item.Value)
		return position{number: in.I64(), line: in.I32(), ops: []coord.Op{move}}
	}
	streams := slices.Collect(image.Items(positionTable, prefix))
	if len(streams) < maxStreams {
		return position{ops: []coord.Op{move}}
	}
	oldest := streams[0].Key
	return position{forgotten: move.Key < oldest, ops: []coord.Op{move, {Table: positionTable, Key: oldest, Delete: true}}}
}

// passed reports whether a batch is committed. If another process wrote it, and its stream
// is forgotten, it comes from an old copy of the disk.
func (p position) passed(number int64, otherProcess bool) bool {
	return p.number > number || p.forgotten && otherProcess
}

// submitLines commits as many of a batch's remaining lines as one command takes. There may be none.
func (t *Trail) submitLines(at position, number int64, lines []line, done func(error)) {
	if backlogIsFull(t.Image()) {
		done(wire.CodeBusy)
		return
	}
	next := position{number: number + 1}
	var text []byte
	var last int32
	for _, l := range lines {
		if at.number == number && l.number < at.line {
			continue
		}
		if len(text) > 0 && len(text)+len(l.text) > coord.MaxValueBytes {
			next = position{number: number, line: last + 1}
			break
		}
		text, last = append(text, l.text...), l.number
	}
	at.ops[0].Value = wire.Append32(wire.Append64(nil, next.number), next.line)
	cmd := coord.As{Principal: Broker, Audit: text, Command: coord.Put{Ops: at.ops}}
	t.Submit(cmd, func(_ coord.Result, err error) { done(err) })
}

func backlogIsFull(image *coord.Image) bool {
	items, size := 0, 0
	for item := range image.Items(coord.AuditTable, "") {
		if items, size = items+1, size+len(item.Value); items == maxBacklog || size >= maxBacklogBytes {
			return true
		}
	}
	return false
}
