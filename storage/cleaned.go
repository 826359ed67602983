package storage

import (
	"errors"
	"path"
	"slices"

	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// cleanedState is the durable progress of compaction. Losing it is safe: the next
// pass starts over, and tombstones stay longer.
//
//	| topicID u64 | partition u32 | expiring i64 | for each pass: end i64 | time i64 |
type cleanedState struct {
	passes   []cleanedPass // ascending by end
	expiring wire.Offset   // the first tombstone or marker that waits for its removal
}

// A cleanedPass says that the offsets below end had been compacted by time, in ms.
type cleanedPass struct {
	end  wire.Offset
	time int64
}

const (
	cleanedName = "compaction-checkpoint"
	maxPasses   = 32
)

// Cleaned returns the durable offset below which the log holds at most one record
// of each key, and no aborted ones. CompactOptions.Incremental may leave earlier tombstones too.
func (v *View) Cleaned() wire.Offset { return v.cleaned }

func (s cleanedState) end() wire.Offset {
	if len(s.passes) == 0 {
		return 0
	}
	return s.passes[len(s.passes)-1].end
}

// endAt returns how far the log had been compacted at a time.
func (s cleanedState) endAt(time int64) (end wire.Offset) {
	for _, p := range s.passes {
		if p.time <= time {
			end = p.end
		}
	}
	return end
}

// with returns the passes with p added. Of those up to the time expired only the
// last matters. Forgetting any other only delays the removal of its tombstones,
// so the one whose neighbours are closest in time makes room.
func (s cleanedState) with(p cleanedPass, expired int64) []cleanedPass {
	passes := slices.Clone(s.passes)
	if p.end > s.end() {
		passes = append(passes, p)
	}
	for len(passes) > 1 && passes[1].time <= expired {
		passes = passes[1:]
	}
	if len(passes) <= maxPasses {
		return passes
	}
	gap := func(i int) int64 { return passes[i+1].time - passes[i-1].time }
	least := 1
	for i := 2; i < len(passes)-1; i++ {
		if gap(i) < gap(least) {
			least = i
		}
	}
	return slices.Delete(passes, least, least+1)
}

func (l *Log) saveCleaned(s cleanedState) error {
	h := l.home
	b := wire.Append64(wire.Append32(wire.Append64(nil, h.id.Topic), h.id.Partition), s.expiring)
	for _, p := range s.passes {
		b = wire.Append64(wire.Append64(b, p.end), p.time)
	}
	if err := writeState(statefile.CleanedFile, h.fs, path.Join(h.path, cleanedName), b); err != nil {
		return noRoom(err)
	}
	l.cleaned = s
	l.forgetAborted(s.end())
	l.publish()
	return nil
}

func readCleaned(h *home) (cleanedState, error) {
	b, err := readState(statefile.CleanedFile, h.fs, path.Join(h.path, cleanedName))
	if err != nil {
		return cleanedState{}, err
	}
	r := wire.NewReader(b)
	if id := statefile.ReadPartition(r); id != h.id {
		r.Failf("compaction checkpoint of partition %v, not %v", id, h.id)
	}
	s := cleanedState{expiring: wire.Offset(r.I64())}
	for r.Left() > 0 {
		s.passes = append(s.passes, cleanedPass{wire.Offset(r.I64()), r.I64()})
	}
	return s, r.Finish()
}

func (r *recovery) loadCleaned() error {
	if _, ok := r.has[cleanedName]; !ok {
		return nil
	}
	s, err := readCleaned(r.log.home)
	if errors.Is(err, wire.ErrCorrupt) {
		r.log.report.Rebuilt = append(r.log.report.Rebuilt, cleanedName)
		return r.log.dropCleaned()
	}
	if err != nil {
		return err
	}
	r.log.cleaned = s
	r.log.forgetAborted(min(s.end(), r.log.tail.End()))
	return r.log.limitCleaned(r.log.tail.End())
}

// limitCleaned drops the progress if it covers offsets from end on, which are
// about to be written again.
func (l *Log) limitCleaned(end wire.Offset) error {
	if l.cleaned.end() <= end {
		return nil
	}
	return l.dropCleaned()
}

func (l *Log) dropCleaned() error {
	h := l.home
	if err := h.fs.Remove(path.Join(h.path, cleanedName)); err != nil && !notExist(err) {
		return err
	}
	if err := syncDir(h.fs, h.path); err != nil {
		return err
	}
	l.cleaned = cleanedState{}
	return nil
}
