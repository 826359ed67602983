package storage

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Rules adjust the checks of one write. The zero value is a native write
// outside a transaction, or within one that is already open in the partition.
type Rules struct {
	// AnySequence lets a producer with no known batch start at any sequence, as
	// Kafka does. A retry older than the producer retention is then appended again.
	AnySequence bool
	// Unsequenced skips sequence checks and duplicate detection, for
	// transactional batches that a coordinator writes on a producer's behalf.
	Unsequenced bool
	// StaleRouting refuses the batch with STALE_ROUTING unless it is a duplicate.
	StaleRouting bool
	// Conditional appends the batch only at Offset; elsewhere it gets a *Conflict.
	Conditional bool
	// Offset is also, for a marker with number 0, the first offset of the
	// transaction to end. The marker has no effect on any other.
	Offset wire.Offset
	// Txn is the number of the transaction that, according to its coordinator,
	// includes this partition. Only such a write may open a transaction, and only
	// until the marker with that number is in the log.
	Txn int64
}

// A Conflict refuses a conditional append. It wraps wire.CodeConflict.
type Conflict struct{ Expected, End wire.Offset }

func (c *Conflict) Error() string { return c.Unwrap().Error() }

// Unwrap returns the conflict as a *wire.Error.
func (c *Conflict) Unwrap() error {
	return &wire.Error{Code: wire.CodeConflict, Message: fmt.Sprintf("the partition ends at offset %d, not %d", c.End, c.Expected)}
}

var (
	errNotInTxn  = &wire.Error{Code: wire.CodeInvalidTxnState, Message: "the producer has no open transaction that includes this partition"}
	errInTxn     = &wire.Error{Code: wire.CodeInvalidTxnState, Message: "a producer with an open transaction must send transactional batches"}
	errUnended   = &wire.Error{Code: wire.CodeConcurrentTxn, Message: "an earlier transaction of the producer is still open in this partition"}
	errBadMarker = &wire.Error{Code: wire.CodeInvalidBatch, Message: "the control batch is not a transaction marker"}
)

// producerTxn is the transactional part of a producer's state.
type producerTxn struct {
	open        bool
	coordinator wire.Epoch  // the highest in any marker
	number      int64       // the highest in any marker
	first       wire.Offset // of the open transaction
}

// checkTxn returns why the data batch b may not follow what x has written.
func (x *producer) checkTxn(b wire.Batch, r Rules) error {
	_, epoch, _ := b.Producer()
	switch {
	case x.txn.open && !b.Transactional():
		return errInTxn
	case x.txn.open && epoch != x.epoch:
		return errUnended // its marker was lost; going on would merge two transactions
	case !x.txn.open && b.Transactional() && r.Txn <= x.txn.number:
		return errNotInTxn
	}
	return nil
}

// checkMarker returns whether the marker in b has nothing left to do, or why it
// is refused.
func (x *producer) checkMarker(b wire.Batch, r Rules) (repeated bool, err error) {
	m, ok := b.Marker()
	switch {
	case !ok:
		return false, errBadMarker
	case m.Number == 0:
		return !x.txn.open || x.txn.first != r.Offset, nil
	case mem.Mutant("stale marker accepted"):
	case m.CoordinatorEpoch < x.txn.coordinator:
		return false, wire.CodeFencedCoordinator
	case m.Number <= x.txn.number:
		return true, nil
	case m.Epoch < x.epoch:
		return false, wire.CodeFencedProducer
	case x.txn.open && m.Epoch-1 > x.epoch:
		return false, errUnended
	}
	return false, nil
}

// takeMarker closes the producer's transaction. Sequences restart only if the
// marker raises the epoch.
func (x *producer) takeMarker(m wire.Marker) {
	if m.Epoch > x.epoch {
		x.epoch, x.kept = m.Epoch, 0
	}
	x.txn = producerTxn{coordinator: max(x.txn.coordinator, m.CoordinatorEpoch), number: max(x.txn.number, m.Number)}
}

// An OpenTxn is a transaction with records in the log but no marker.
type OpenTxn struct {
	Producer wire.ProducerID
	Epoch    int16
	First    wire.Offset
	Since    int64 // append time of its first batch, ms
	// Previous is the number of the producer's last marker in this log, 0 if none.
	Previous int64
}

// An endedTxn is a transaction whose marker may not be replicated yet.
type endedTxn struct {
	first, marker wire.Offset
	producer      wire.ProducerID // NoProducer if read from a snapshot
}

// transactions follows the batches that are in the log; unlike producerTxn it
// never reflects staged ones. It belongs to the log's owner.
type transactions struct {
	view  *txnView   // never nil; replaced on change, since views share it
	ended []endedTxn // ascending by marker
	index indexProgress
}

// A txnView is the immutable part of transactions that readers see.
type txnView struct {
	open    []OpenTxn      // ascending by First
	aborted []abortedEntry // ascending by Last; only ever appended to in place
	floor   wire.Offset    // aborted entries with a marker below it are void
}

// noTxns is shared by all logs that have never held a transaction.
var noTxns = &txnView{}

func (t *transactions) edit() *txnView {
	v := *t.view
	t.view = &v
	return t.view
}

// note follows one transactional batch. previous is the number of its
// producer's last marker.
func (t *transactions) note(b wire.Batch, previous int64) {
	id, epoch, _ := b.Producer()
	i := slices.IndexFunc(t.view.open, func(o OpenTxn) bool { return o.Producer == id })
	if b.Control() {
		if m, ok := b.Marker(); ok && i >= 0 {
			t.end(i, b.BaseOffset(), m.Commit)
		}
		return
	}
	if b.Count() == 0 || i >= 0 && t.view.open[i].Epoch == epoch {
		return
	}
	if i >= 0 { // replay has skipped a damaged marker, so the outcome is unknown
		t.end(i, b.BaseOffset()-1, false)
	}
	v := t.edit()
	v.open = append(v.open, OpenTxn{id, epoch, b.BaseOffset(), b.AppendTime(), previous})
}

// end closes the i-th open transaction.
func (t *transactions) end(i int, marker wire.Offset, commit bool) {
	v := t.edit()
	o := v.open[i]
	v.open = slices.Concat(v.open[:i], v.open[i+1:])
	t.ended = append(t.ended, endedTxn{o.First, marker, o.Producer})
	if !commit && !mem.Mutant("abort not indexed") {
		v.aborted = append(v.aborted, abortedEntry{wire.AbortedTxn{Producer: o.Producer, First: o.First, Last: marker}, v.firstOpen(marker + 1)})
	}
}

// inheritMarkers gives p, the state at an earlier offset, the epochs and numbers of
// the replicated markers that current knows. Without them a late copy of a marker
// would end its producer's next transaction.
func (p *Producers) inheritMarkers(current *Producers) {
	for x := current.oldest; x != nil; x = x.newer {
		unreplicated := func(e endedTxn) bool { return e.producer == x.id || e.producer == wire.NoProducer }
		old := p.byID[x.id]
		if old != nil {
			p.remove(old) // and insert it again, to keep the order of last appends
		}
		if x.txn.number > 0 && !slices.ContainsFunc(current.txns.ended, unreplicated) {
			old = cmp.Or(old, &producer{id: x.id, epoch: x.epoch, lastAppend: x.lastAppend})
			old.txn = producerTxn{coordinator: x.txn.coordinator, number: x.txn.number}
		}
		if old != nil {
			p.insert(old)
		}
	}
}

// firstOpen returns where the oldest open transaction begins, at most bound.
func (v *txnView) firstOpen(bound wire.Offset) wire.Offset {
	if len(v.open) == 0 {
		return bound
	}
	return min(v.open[0].First, bound)
}

// Stable returns the last stable offset for the high watermark hw: every
// transaction that begins below it has its marker below hw. The owner calls it
// whenever hw moves, which also frees the record of those transactions.
func (l *Log) Stable(hw wire.Offset) wire.Offset {
	t := &l.producers.txns
	for len(t.ended) > 0 && t.ended[0].marker < hw {
		t.ended = t.ended[1:]
	}
	if mem.Mutant("stable offset ignores open transactions") {
		return hw
	}
	stable := t.view.firstOpen(hw)
	for _, e := range t.ended {
		stable = min(stable, e.first)
	}
	return max(stable, min(l.start, hw))
}

// OpenTxns returns the transactions without a marker, oldest first. The caller
// must not change the slice.
func (v *View) OpenTxns() []OpenTxn { return slices.Clip(cmp.Or(v.txns, noTxns).open) }

// Aborted appends the aborted transactions that overlap the offsets from to to,
// exclusive, in the order of their markers. The list is complete if to is at
// most the last stable offset. It does not read the disk.
func (v *View) Aborted(dst []wire.AbortedTxn, from, to wire.Offset) []wire.AbortedTxn {
	if from >= to {
		return dst
	}
	t := cmp.Or(v.txns, noTxns)
	i, _ := slices.BinarySearchFunc(t.aborted, max(from, t.floor), func(e abortedEntry, at wire.Offset) int { return cmp.Compare(e.Last, at) })
	for _, e := range t.aborted[i:] {
		if e.First < to {
			dst = append(dst, e.AbortedTxn)
		}
		if e.stable >= to {
			break
		}
	}
	return dst
}

// forgetAborted stops reporting the aborted transactions whose markers lie below
// an offset, because their records are gone. A Kafka consumer that was told of
// one and never met its marker would drop the producer's later transactions.
func (l *Log) forgetAborted(below wire.Offset) {
	t := &l.producers.txns
	if len(t.view.aborted) == 0 || below <= t.view.floor {
		return
	}
	v := t.edit()
	v.floor = below
	n := 0
	for chunk := range slices.Chunk(v.aborted, txnIndexEntries) {
		if chunk[len(chunk)-1].Last >= below {
			break
		}
		n += len(chunk)
	}
	if n > 0 {
		v.aborted = slices.Clone(v.aborted[n:])
	}
	l.publish()
}
