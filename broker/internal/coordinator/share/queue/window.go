package queue

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// A record is an unfinished record that the queue tracks.
type record struct {
	offset     wire.Offset
	key        uint64        // 0 if the key is null or not known yet, or if the record is dead and its key does not wait
	holder     state.Holder  // if Locked
	until      time.Duration // end of the lock or the back-off; else since when the record has been available
	deliveries int16
	kind       state.Kind
	blocked    bool // an earlier record of its key is live
	chained    bool // it counts in keyOrder.chains
	restored   bool // its lock is from an earlier leader, which may never have sent the record, or from Resend
	mayBeSeen  bool // a member may have had it, although it has no deliveries
	claimed    bool // a later session of its holder has asked for it, and needs its batch
	stalled    bool // it waits for a record of another queue, or its lock has been renewed
	finished   bool // the next sweep removes it
}

func (r *record) heldBy(h state.Holder) bool { return r.kind == state.Locked && r.holder == h }

// A window holds the tracked records. A pointer to a record is valid until the next add, insert, sort or sweep.
type window struct {
	records  []record               // ascending by offset
	deadline time.Duration          // no lock or back-off ends earlier
	dead     int                    // records that wait for their dead letters
	reasons  map[wire.Offset]string // that workers gave for dead records
	cursor   int                    // the index at which the last span ended, where the next one is likely to begin
	unswept  bool                   // some records are finished
}

func (w *window) len() int { return len(w.records) }

// search returns the index of the first record at or after an offset.
func (w *window) search(offset wire.Offset) int {
	return sort.Search(len(w.records), func(i int) bool { return w.records[i].offset >= offset })
}

// at returns the record with an offset, or nil.
func (w *window) at(offset wire.Offset) *record {
	if i := w.search(offset); i < len(w.records) && w.records[i].offset == offset {
		return &w.records[i]
	}
	return nil
}

// span returns the records from first to last, inclusive, or nil unless the window has each of these offsets.
func (w *window) span(first, last wire.Offset) []record {
	i := w.cursor
	if i >= len(w.records) || w.records[i].offset != first {
		i = w.search(first)
	}
	records := w.records[i:]
	if last-first >= wire.Offset(len(records)) || records[last-first].offset != last {
		return nil
	}
	w.cursor = i + int(last-first) + 1
	return records[:last-first+1]
}

// add appends a record. If its offset is not the highest, the caller must call sort.
func (w *window) add(r record) *record {
	w.records = append(w.records, r)
	return &w.records[len(w.records)-1]
}

func (w *window) sort() {
	slices.SortFunc(w.records, func(a, b record) int { return cmp.Compare(a.offset, b.offset) })
}

func (w *window) insert(r record) *record {
	i := w.search(r.offset)
	w.records = slices.Insert(w.records, i, r)
	return &w.records[i]
}

// contains reports whether a record matches.
func (w *window) contains(matches func(*record) bool) bool {
	for i := range w.records {
		if matches(&w.records[i]) {
			return true
		}
	}
	return false
}

// eachHeld calls f for the picks that h still holds in the same delivery. The picks ascend by offset.
func (w *window) eachHeld(h state.Holder, picks []Pick, f func(*record, Pick)) {
	if len(picks) == 0 {
		return
	}
	i := w.search(picks[0].Ref().Offset)
	for _, p := range picks {
		offset := p.Ref().Offset
		for i < len(w.records) && w.records[i].offset < offset {
			i++
		}
		if i == len(w.records) {
			return
		}
		if r := &w.records[i]; r.offset == offset && r.heldBy(h) && r.deliveries == p.Deliveries {
			f(r, p)
		}
	}
}

// wait sets the end of a record's lock or back-off.
func (w *window) wait(r *record, until time.Duration) {
	r.until = until
	w.deadline = min(w.deadline, until)
}

func (w *window) markDead(r *record, kind state.Kind) {
	r.kind = kind
	w.dead++
}

// noteReason keeps a worker's reason for the dead letter, if the record is dead.
func (w *window) noteReason(r *record, reason string) {
	if reason != "" && r.kind.Dead() {
		w.reasons[r.offset] = reason[:min(len(reason), state.MaxReasonBytes)]
	}
}

func (w *window) markFinished(r *record) {
	if r.kind.Dead() {
		w.dead--
		delete(w.reasons, r.offset)
	}
	r.finished, r.kind = true, state.Available
	w.unswept = true
}

// sweep removes the finished records.
func (w *window) sweep() {
	if !w.unswept {
		return
	}
	kept := w.records[:0]
	for i := range w.records {
		if r := &w.records[i]; !r.finished {
			kept = append(kept, *r)
		}
	}
	w.records, w.unswept = kept, false
}
