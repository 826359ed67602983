package ledger

import "slices"

// Mark notes what is acknowledged when a backup begins. Once the workload has ended,
// restore fills an empty Bank with the history that the backup must agree with: later
// transactions may be in it, each wholly or not at all.
func (b *Bank) Mark() (restore func(into *Bank)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	committed := map[*Attempt]bool{}
	for _, a := range b.attempts {
		committed[a] = a.committed
	}
	return func(into *Bank) {
		for _, a := range b.attempts {
			copied := *a
			copied.committed = committed[a]
			into.attempts = append(into.attempts, &copied)
		}
	}
}

// Mark is like Bank.Mark. A promise that changed later does not bind the backup.
func (t *Timetable) Mark() (restore func(into *Timetable)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	then := slices.Clone(t.records)
	return func(into *Timetable) {
		for n, r := range t.records {
			if r.delivered = false; n >= len(then) || then[n].promise != r.promise {
				r.promise = Unsure
			}
			into.records = append(into.records, r)
		}
	}
}
