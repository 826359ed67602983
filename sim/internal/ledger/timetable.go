package ledger

import (
	"fmt"
	"strconv"
	"sync"
)

// A Promise says what the cluster has acknowledged about a delayed record.
type Promise uint8

// A record is Unsure until its scheduling is acknowledged, and again while a
// cancellation has no answer.
const (
	Unsure Promise = iota
	Scheduled
	Cancelled
)

// A Timetable is the history of a workload of delayed records.
type Timetable struct {
	mu      sync.Mutex
	records []delayed
}

type delayed struct {
	due       int64
	promise   Promise
	delivered bool
}

// Add returns the number of a new record, and its value. due is in ms.
func (t *Timetable) Add(due int64) (n int, value []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records = append(t.records, delayed{due: due})
	return len(t.records) - 1, []byte(strconv.Itoa(len(t.records) - 1))
}

// Set notes what is now promised of record n.
func (t *Timetable) Set(n int, p Promise) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.records[n].promise = p
}

// Read notes a record of the target and when it was appended there.
func (t *Timetable) Read(value []byte, appended int64) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, err := strconv.Atoi(string(value))
	if err != nil || n < 0 || n >= len(t.records) {
		return fmt.Errorf("a record that was never scheduled: %q", value)
	}
	r := &t.records[n]
	if r.delivered {
		return fmt.Errorf("delayed record %d was delivered twice", n)
	}
	if r.delivered = true; appended < r.due {
		return fmt.Errorf("delayed record %d was delivered %d ms early", n, r.due-appended)
	}
	return nil
}

// Check judges the history once nothing is pending and the target is read.
func (t *Timetable) Check() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for n, r := range t.records {
		if r.promise == Scheduled && !r.delivered {
			return fmt.Errorf("delayed record %d was lost", n)
		}
		if r.promise == Cancelled && r.delivered {
			return fmt.Errorf("delayed record %d was delivered although it was cancelled", n)
		}
	}
	return nil
}
