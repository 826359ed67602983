package kafkadump

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// Users has the verifiers of each user, as Kafka stores them. They need not be valid here.
type Users map[string][]wire.Verifier

// Users returns the users at the end of the dumped log, and the last offset of that log.
// Like Kafka, it leaves out a transaction that was aborted or has not ended.
func (d *Dump) Users() (users Users, lastOffset int64, err error) {
	snapshot := new(file)
	var segments []*file
	for _, f := range d.files {
		if !f.snapshot {
			segments = append(segments, f)
		} else if f.covers > snapshot.covers {
			snapshot = f
		}
	}
	log, end, err := logFrom(snapshot.covers, segments)
	if err != nil {
		return nil, 0, err
	}
	users = Users{}
	var staged []record
	inTransaction := false
	for _, r := range slices.Concat(snapshot.records, log) {
		switch r.kind {
		case beginRecord:
			staged, inTransaction = nil, true
		case abortRecord:
			staged, inTransaction = nil, false
		case endRecord:
			inTransaction = false
		default:
			staged = append(staged, r)
		}
		if !inTransaction {
			users.apply(staged)
			staged = nil
		}
	}
	return users, end - 1, nil
}

// logFrom returns the records from an offset on and the log's end, if the segments have them all.
func logFrom(start int64, segments []*file) (records []record, end int64, err error) {
	segments = slices.DeleteFunc(segments, func(f *file) bool { return f.next < start })
	if len(segments) == 0 {
		return nil, 0, fmt.Errorf("the dump lacks the log from offset %d, which may change or delete users; dump the .log files too", start)
	}
	slices.SortFunc(segments, func(a, b *file) int { return cmp.Or(cmp.Compare(a.first, b.first), cmp.Compare(a.next, b.next)) })
	end = min(start, segments[0].first)
	for _, f := range segments {
		switch {
		case f.first > end:
			return nil, 0, fmt.Errorf("the dump lacks offsets %d to %d; dump the newest .checkpoint file and all .log files", end, f.first-1)
		case f.first < end:
			return nil, 0, fmt.Errorf("the dump has offset %d twice; dump each file of one controller once", f.first)
		}
		for _, r := range f.records {
			if r.offset >= start {
				records = append(records, r)
			}
		}
		end = f.next
	}
	return records, end, nil
}

func (u Users) apply(records []record) {
	for _, r := range records {
		kept := slices.DeleteFunc(u[r.user], func(v wire.Verifier) bool { return v.Mechanism == r.verifier.Mechanism })
		if r.kind == setRecord {
			kept = append(kept, r.verifier)
			slices.SortFunc(kept, func(a, b wire.Verifier) int { return cmp.Compare(a.Mechanism, b.Mechanism) })
		}
		u[r.user] = kept
		if len(kept) == 0 {
			delete(u, r.user)
		}
	}
}
