package ledger

import (
	"fmt"
	"sync"
)

// Accounts is the number of accounts in a Bank.
const Accounts = 6

// A Transfer is named by its place in the input, which also fixes its accounts
// and its amount.
type Transfer struct {
	Partition int32
	Offset    int64
}

// A Posting is one side of a transfer, as one attempt wrote it.
type Posting struct {
	Transfer
	Attempt int
	Account int
	Amount  int64
}

const postingFormat = "transfer %d@%d attempt %d account %d amount %d"

func (p Posting) String() string {
	return fmt.Sprintf(postingFormat, p.Partition, p.Offset, p.Attempt, p.Account, p.Amount)
}

// An Instance is one holder of a transactional id.
type Instance struct{ fenced bool }

// An Attempt is one transaction. Postings is what it must write.
type Attempt struct {
	Postings []Posting

	by                                     *Instance
	committing, zombie, committed, aborted bool
}

// A Bank is the history of a workload that turns each transfer into a debit and
// a credit, in a transaction that also commits the input's offset.
type Bank struct {
	mu       sync.Mutex
	attempts []*Attempt
	seen     []Posting // by a read_committed consumer
}

// Begin starts an attempt at some transfers.
func (b *Bank) Begin(by *Instance, transfers []Transfer) *Attempt {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &Attempt{by: by}
	for _, t := range transfers {
		from, amount := int(t.Offset+int64(t.Partition))%Accounts, 1+t.Offset%97
		to := (from + 1 + int(t.Offset%(Accounts-1))) % Accounts
		a.Postings = append(a.Postings, Posting{t, len(b.attempts), from, -amount}, Posting{t, len(b.attempts), to, amount})
	}
	b.attempts = append(b.attempts, a)
	return a
}

// Fence notes that a successor of the instance has been initialized.
func (b *Bank) Fence(i *Instance) {
	b.mu.Lock()
	defer b.mu.Unlock()
	i.fenced = true
}

// Committing is called once, before the first request to commit.
func (b *Bank) Committing(a *Attempt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a.committing, a.zombie = true, a.by.fenced
}

// Ended notes a definite outcome.
func (b *Bank) Ended(a *Attempt, committed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a.committed, a.aborted = committed, !committed
}

// Read notes a record that the one read_committed consumer has returned.
func (b *Bank) Read(value []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var p Posting
	_, err := fmt.Sscanf(string(value), postingFormat, &p.Partition, &p.Offset, &p.Attempt, &p.Account, &p.Amount)
	if err != nil || p.Attempt < 0 || p.Attempt >= len(b.attempts) {
		return fmt.Errorf("a record that no worker wrote: %q", value)
	}
	b.seen = append(b.seen, p)
	return b.attempts[p.Attempt].checkVisible(p)
}

func (a *Attempt) checkVisible(p Posting) error {
	switch {
	case a.zombie:
		return fmt.Errorf("zombie write: %v was committed by a fenced producer", p)
	case a.aborted:
		return fmt.Errorf("aborted read: %v", p)
	case !a.committing:
		return fmt.Errorf("uncommitted read: %v", p)
	}
	return nil
}

// Reread checks what was read against the outcomes known by now, and forgets it,
// so that a new consumer can start over.
func (b *Bank) Reread() (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := 0; i < len(b.seen) && err == nil; i++ {
		err = b.attempts[b.seen[i].Attempt].checkVisible(b.seen[i])
	}
	b.seen = nil
	return err
}

// Check judges the history once every transaction has ended and all output is
// read. offsets has the committed offset of each input partition.
func (b *Bank) Check(offsets []int64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	visible, applied := make([]int, len(b.attempts)), map[Transfer]int{}
	var total int64
	for _, p := range b.seen {
		if err := b.attempts[p.Attempt].checkVisible(p); err != nil {
			return err
		}
		if p.Offset >= offsets[p.Partition] {
			return fmt.Errorf("partial commit: %v is visible, but the input's offset is %d", p, offsets[p.Partition])
		}
		visible[p.Attempt]++
		applied[p.Transfer]++
		total += p.Amount
	}
	for i, a := range b.attempts {
		if n := visible[i]; n < len(a.Postings) && (n > 0 || a.committed) {
			return fmt.Errorf("partial commit: %d of the %d postings of attempt %d are visible", n, len(a.Postings), i)
		}
	}
	for partition, end := range offsets {
		for offset := range end {
			if n := applied[Transfer{int32(partition), offset}]; n != 2 {
				return fmt.Errorf("not exactly once: transfer %d@%d has %d postings", partition, offset, n)
			}
		}
	}
	if total != 0 {
		return fmt.Errorf("the total of all accounts has changed by %d", total)
	}
	return nil
}
