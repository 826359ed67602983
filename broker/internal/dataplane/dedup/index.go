package dedup

import (
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// An index reads up to stepBytes of its log in a turn, in pieces of readBytes.
	readBytes = 256 << 10
	stepBytes = 4 << 20
	// marksPerWindow is in how many steps the ids of a window expire.
	marksPerWindow = 32
)

var (
	errBehind    error = &wire.Error{Code: wire.CodeBusy, RetryAfter: 100 * time.Millisecond, Message: "the leader is reading the ids of dedup.window"}
	errRepairing error = &wire.Error{Code: wire.CodeBusy, RetryAfter: 100 * time.Millisecond, Message: "records within dedup.window are being repaired"}
)

// A rule is a topic's settings.
type rule struct {
	header string // "": the topic has none
	window time.Duration
}

// An index knows where the ids of a replica's window may lie. It belongs to the replica's gate.
//
// A record is in byID if no other in the window had its id, and otherwise in byContent. So an id
// that a producer uses for many records gives few candidates.
type index struct {
	rule
	log             Log
	replica         *repl.Partition
	byID, byContent table

	started bool
	next    wire.Offset // it has all ids of the window below
	marks   []mark      // ascending
	term    wire.Epoch  // the leader epoch in which it has reached next
	// Offsets from settled on may be truncated when the leader changes. Earlier ones go only
	// in a loss, which settledEpoch reveals: it is that of the record before.
	settled      wire.Offset
	settledEpoch wire.Epoch

	offsets []wire.Offset // scratch
}

// A mark says that the records below an offset were appended by a time, in Unix milliseconds.
type mark struct {
	below        wire.Offset
	since, until int64 // the append times of its own records
}

// reset empties the index, which then starts again under a rule.
func (x *index) reset(r rule) {
	x.byID.clear()
	x.byContent.clear()
	empty := table{memory: x.byID.memory}
	*x = index{rule: r, log: x.log, replica: x.replica, byID: empty, byContent: empty}
}

// appendCandidates appends the offsets at which the original of a record may lie.
func (x *index) appendCandidates(dst []wire.Offset, f fingerprint) []wire.Offset {
	return x.byContent.appendOffsets(x.byID.appendOffsets(dst, f.id), f.content)
}

// add takes the batch at next, with the fingerprints of its records. After an error it may be repeated.
func (x *index) add(first, next wire.Offset, appendTime int64, records []fingerprint) error {
	for _, f := range records {
		offset, into, hash := first+wire.Offset(f.delta), &x.byID, f.id
		x.offsets = x.byID.appendOffsets(x.offsets[:0], f.id)
		if len(x.offsets) > 0 {
			into, hash = &x.byContent, f.content
			x.offsets = into.appendOffsets(x.offsets, hash)
		}
		if !slices.Contains(x.offsets, offset) && !into.add(hash, offset) {
			return errMemory
		}
	}
	if n := len(x.marks); n == 0 || appendTime-x.marks[n-1].since > x.window.Milliseconds()/marksPerWindow {
		x.marks = append(x.marks, mark{since: appendTime})
	}
	last := &x.marks[len(x.marks)-1]
	last.below, last.until = max(last.below, next), max(last.until, appendTime)
	x.next = next
	return nil
}

// expires reports whether expire has work.
func (x *index) expires(now mem.Now) bool {
	return len(x.marks) > 0 && x.marks[0].until < now.Cutoff(x.window)
}

// expire forgets the records that have left the window. It keeps the offsets that may get other records.
func (x *index) expire(now mem.Now) {
	var floor wire.Offset
	for x.expires(now) {
		floor, x.marks = x.marks[0].below, x.marks[1:]
	}
	floor = min(floor, x.settled)
	x.byID.expire(floor)
	x.byContent.expire(floor)
}

// hasWork reports whether catchUp may have to read the log or to go through the tables.
func (x *index) hasWork(v *repl.View, now mem.Now) bool {
	return !x.started || !v.Leading || x.term != v.Epoch || x.next != v.End || x.lost(v) || x.expires(now)
}

// catchUp takes a step towards the end of a leader's log, or the high watermark of a follower's.
// It returns errBehind if it needs another.
func (x *index) catchUp(v *repl.View, scratch *scratch, now mem.Now) error {
	bound := v.Committed
	if v.Leading {
		bound = v.End
	}
	x.undoTruncated(v)
	if !x.started {
		first, err := x.findFirst(v, now.Cutoff(x.window), bound)
		if err != nil {
			return err
		}
		x.started, x.next = true, first
	}
	x.next = max(x.next, v.Start)
	defer x.settle(v)
	x.expire(now)
	for bytes := 0; x.next < bound; bytes += len(scratch.batches) {
		if bytes >= stepBytes {
			return errBehind
		}
		if err := x.readNext(v, bound, scratch); err != nil {
			return err
		}
	}
	return nil
}

// findFirst returns an offset at or before the first that was appended since a time. That includes
// damage, which reading then awaits or passes.
func (x *index) findFirst(v *repl.View, since int64, bound wire.Offset) (wire.Offset, error) {
	first, err := x.log.FindAppendTime(x.replica, v, since, bound)
	for last := bound + 1; ; last = first {
		if bad, damaged := errors.AsType[*storage.CorruptRange](err); damaged {
			first, err = min(bad.From, last-1), nil
		}
		if err != nil || first <= max(v.Start, v.Log.Start()) {
			return first, err
		}
		// A search by time passes over a segment whose file was lost.
		var before wire.Batch
		if before, _, err = x.log.Read(nil, x.replica, v, first-1, bound, 1); err == nil {
			if len(before) == 0 || before.BaseOffset() >= first || before.AppendTime() < since {
				return first, nil
			}
			first = before.BaseOffset()
		}
	}
}

// undoTruncated goes back to where the log may have other records than the index has seen.
// The tables keep the old ones, which are only wrong candidates.
func (x *index) undoTruncated(v *repl.View) {
	if x.started && x.lost(v) {
		x.reset(x.rule)
	}
	if v.Epoch != x.term {
		x.next = min(x.next, x.settled)
		for i := range x.marks {
			x.marks[i].below = min(x.marks[i].below, x.next)
		}
	}
	x.term = v.Epoch
}

// lost reports whether the log no longer has records that were committed.
func (x *index) lost(v *repl.View) bool {
	return x.settled > v.End || x.settled > v.Log.Start() && v.Log.EpochBefore(x.settled) != x.settledEpoch
}

func (x *index) settle(v *repl.View) {
	x.settled = min(x.next, v.Committed)
	x.settledEpoch = v.Log.EpochBefore(x.settled)
}

func (x *index) readNext(v *repl.View, bound wire.Offset, scratch *scratch) (err error) {
	scratch.batches, _, err = x.log.Read(scratch.batches[:0], x.replica, v, x.next, bound, readBytes)
	if err != nil {
		to, err := x.passDamage(err)
		x.next = max(x.next, to)
		return err
	}
	for b, err := range wire.Batches(scratch.batches) {
		if err != nil {
			return err
		}
		scratch.records, scratch.prints = scratch.records[:0], scratch.prints[:0]
		if !b.Control() && b.Count() > 0 {
			scratch.records, _ = appendRecords(scratch.records, b, &scratch.decoder, x.header) // what no reader can decode is no original
		}
		for i := range scratch.records {
			scratch.prints = append(scratch.prints, scratch.records[i].fingerprint())
		}
		if err := x.add(b.BaseOffset(), b.NextOffset(), b.AppendTime(), scratch.prints); err != nil {
			return err
		}
	}
	return nil
}

// passDamage returns the end of the records that a read has found lost for good, or else the error to report.
func (x *index) passDamage(err error) (wire.Offset, error) {
	bad, damaged := errors.AsType[*storage.CorruptRange](err)
	switch {
	case !damaged:
		return 0, err
	case x.replica.RequestRepair(*bad):
		return 0, errRepairing
	}
	return bad.To, nil
}
