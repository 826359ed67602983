package sender

import (
	"github.com/teralog/teralog/wire"
)

// A Callback gets the result of one record.
type Callback interface{ Done(Ack, error) }

// A RunCallback gets the result of rs[from:to] of an EnqueueAll call, which share a
// batch. ack is that of the first.
type RunCallback interface {
	Done(from, to int, ack Ack, err error)
}

// callbacks holds the callbacks of a batch in record order. Any of them may be nil.
type callbacks struct {
	records int32
	singles []Callback // one for each record that is in no run
	runs    []run
	pinned  []int32 // indexes of the records that have a key but were pinned
}

// A run is consecutive records of one call in one batch.
type run struct {
	at, n int32 // the first one's index in the batch, and their number
	from  int   // the first one's index in the call
	done  RunCallback
}

func (r *callbacks) add(done Callback) {
	r.singles = append(r.singles, done)
	r.records++
}

// addRun starts an empty run at index from of a call.
func (r *callbacks) addRun(done RunCallback, from int) {
	r.runs = append(r.runs, run{at: r.records, from: from, done: done})
}

// extend adds n records to the last run, which must end the batch.
func (r *callbacks) extend(n int32) {
	r.runs[len(r.runs)-1].n += n
	r.records += n
}

// report runs the callbacks. ack is that of the first record; an offset of -1 applies to
// all. repeats has the ascending indexes of the records that the topic had already.
func (r *callbacks) report(ack Ack, repeats []int32, err error) {
	at, one := int32(0), 0
	next := func(n int32) {
		at += n
		if ack.Offset >= 0 {
			ack.Offset += wire.Offset(n)
		}
		for len(repeats) > 0 && repeats[0] < at {
			repeats = repeats[1:]
		}
		ack.Repeat = len(repeats) > 0 && repeats[0] == at
	}
	next(0)
	singles := func(until int32) {
		for at < until {
			if done := r.singles[one]; done != nil {
				done.Done(ack, err)
			}
			one++
			next(1)
		}
	}
	for i := range r.runs {
		u := &r.runs[i]
		singles(u.at)
		for end := u.at + u.n; at < end; { // each repeat is a range of its own
			n := end - at
			if len(repeats) > 0 {
				n = min(max(repeats[0]-at, 1), n)
			}
			if from := u.from + int(at-u.at); u.done != nil {
				u.done.Done(from, from+int(n), ack, err)
			}
			next(n)
		}
	}
	singles(r.records)
}

// missing returns the number of records whose callback is nil.
func (r *callbacks) missing() (n int32) {
	for _, done := range r.singles {
		if done == nil {
			n++
		}
	}
	for _, u := range r.runs {
		if u.done == nil {
			n += u.n
		}
	}
	return n
}

// slice returns a copy for the records in [from, to).
func (r *callbacks) slice(from, to int32) callbacks {
	part := callbacks{records: to - from}
	first, last := from, to // in singles
	for _, u := range r.runs {
		first -= min(max(from-u.at, 0), u.n)
		last -= min(max(to-u.at, 0), u.n)
		if lo, hi := max(u.at, from), min(u.at+u.n, to); lo < hi {
			part.runs = append(part.runs, run{at: lo - from, n: hi - lo, from: u.from + int(lo-u.at), done: u.done})
		}
	}
	for _, index := range r.pinned {
		if from <= index && index < to {
			part.pinned = append(part.pinned, index-from)
		}
	}
	part.singles = append(part.singles, r.singles[first:last]...)
	return part
}

// moveNext adds the callback of the record at index to another batch's. It consumes r, so
// it must be called for each index in turn.
func (r *callbacks) moveNext(index int32, to *callbacks) {
	for len(r.runs) > 0 && index >= r.runs[0].at+r.runs[0].n {
		r.runs = r.runs[1:]
	}
	if len(r.runs) > 0 && index >= r.runs[0].at {
		to.addRun(r.runs[0].done, r.runs[0].from+int(index-r.runs[0].at))
		to.extend(1)
		return
	}
	to.add(r.singles[0])
	r.singles = r.singles[1:]
}

// reset empties r and keeps its memory.
func (r *callbacks) reset() {
	clear(r.singles)
	clear(r.runs)
	*r = callbacks{singles: r.singles[:0], runs: r.runs[:0], pinned: r.pinned[:0]}
}
