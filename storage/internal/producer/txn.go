package producer

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// An OpenTxn is a transaction with records in the log but no marker. It converts to
// storage.OpenTxn, which documents the fields.
type OpenTxn struct {
	Producer wire.ProducerID
	Epoch    int16
	First    wire.Offset
	Since    int64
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
	view  *TxnView   // never nil; replaced on change, since views share it
	ended []endedTxn // ascending by marker
	index indexProgress
}

// A TxnView is the immutable part of transactions that readers see.
type TxnView struct {
	open    []OpenTxn      // ascending by First
	aborted []abortedEntry // ascending by Last; only ever appended to in place
	floor   wire.Offset    // aborted entries with a marker below it are void
}

// noTxns is shared by all logs that have never held a transaction.
var noTxns = &TxnView{}

// edit replaces the view by a copy and returns that, for the caller to change.
func (t *transactions) edit() *TxnView {
	v := *t.view
	t.view = &v
	return t.view
}

// apply follows one transactional batch. previous is the number of its
// producer's last marker.
func (t *transactions) apply(b wire.Batch, previous int64) {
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

// ForgetOpenTxns drops the open transactions without an outcome.
func (p *State) ForgetOpenTxns() {
	if len(p.txns.view.open) > 0 {
		p.txns.edit().open = nil
	}
}

// Txns returns the current view of the transactions.
func (p *State) Txns() *TxnView { return p.txns.view }

// Stable returns the last stable offset of a log with the given start and high
// watermark, and forgets the ended transactions whose markers lie below hw.
func (p *State) Stable(start, hw wire.Offset) wire.Offset {
	t := &p.txns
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
	return max(stable, min(start, hw))
}

// firstOpen returns where the oldest open transaction begins, at most bound.
func (v *TxnView) firstOpen(bound wire.Offset) wire.Offset {
	if len(v.open) == 0 {
		return bound
	}
	return min(v.open[0].First, bound)
}

// Open returns the open transactions, oldest first, in a shared slice. v may be nil.
func (v *TxnView) Open() []OpenTxn { return cmp.Or(v, noTxns).open }

// Aborted appends the aborted transactions that overlap [from, to), in the order of
// their markers. v may be nil.
func (v *TxnView) Aborted(dst []wire.AbortedTxn, from, to wire.Offset) []wire.AbortedTxn {
	if from >= to {
		return dst
	}
	t := cmp.Or(v, noTxns)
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

// ForgetAborted stops reporting the aborted transactions whose markers lie below
// an offset, because their records are gone. A Kafka consumer that was told of one
// and never met its marker would drop the producer's later transactions. It reports
// whether the view changed.
func (p *State) ForgetAborted(below wire.Offset) bool {
	t := &p.txns
	if len(t.view.aborted) == 0 || below <= t.view.floor {
		return false
	}
	v := t.edit()
	v.floor = below
	n := 0
	for chunk := range slices.Chunk(v.aborted, ChunkEntries) {
		if chunk[len(chunk)-1].Last >= below {
			break
		}
		n += len(chunk)
	}
	if n > 0 {
		v.aborted = slices.Clone(v.aborted[n:])
	}
	return true
}
