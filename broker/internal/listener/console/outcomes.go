package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/wire"
)

// The values of Record.Transaction.
const (
	txnCommitted   = "committed"
	txnAborted     = "aborted"
	txnUncommitted = "uncommitted" // still open
	txnUnknown     = "unknown"     // its end was not found within the limits of a search
)

// maxMarkerReads bounds the search for the ends of one partition's transactions.
const maxMarkerReads = 8

func readsCommitted(q *Query) bool {
	return q.OneOf("isolation", "read_committed", "read_uncommitted") == "read_committed"
}

func describeOpenTxn(topic string, partition int32, at wire.Offset) string {
	return fmt.Sprintf("%s/%d has an open transaction at offset %d", topic, partition, at)
}

// withholdUncommitted removes the records of transactions that are not known to have committed,
// from index first of the page on. It names one that may yet appear.
func (p *RecordPage) withholdUncommitted(first int) {
	kept := slices.DeleteFunc(p.Records[first:], func(r Record) bool {
		undecided := r.Transaction == txnUncommitted || r.Transaction == txnUnknown
		if undecided && p.Waiting == "" {
			p.Waiting = describeOpenTxn(p.Topic, r.Partition, r.Offset)
		}
		return undecided || r.Transaction == txnAborted
	})
	p.Records = p.Records[:first+len(kept)]
}

func aborted(result *wire.FetchResult, batch wire.Batch) bool {
	return slices.ContainsFunc(result.Aborted, func(a wire.AbortedTxn) bool { return a.Covers(batch) })
}

// markOutcomes finds out what became of the transactions of records in r's partition.
// After an error they stay unknown.
func markOutcomes(r *ops.Reader, records []Record) {
	var open []*Record
	for i := range records {
		if records[i].Transaction == txnUnknown {
			open = append(open, &records[i])
		}
	}
	slices.SortFunc(open, func(a, b *Record) int { return cmp.Compare(a.Offset, b.Offset) })
	for len(open) > 0 {
		result, err := r.Fetch(open[0].Offset, 64<<10, true)
		if err == nil && open[0].Offset >= result.Stable {
			findMarkers(r, open, result.Stable)
		}
		if err != nil || result.Next <= open[0].Offset {
			return
		}
		for ; len(open) > 0 && open[0].Offset < result.Next; open = open[1:] {
			rec := open[0]
			rec.Transaction = txnCommitted
			for _, a := range result.Aborted {
				if a.Producer == rec.producer && a.First <= rec.Offset && rec.Offset <= a.Last {
					rec.Transaction = txnAborted
				}
			}
		}
	}
}

// findMarkers decides records at or beyond the last stable offset, where a fetch does not
// report aborts. The transaction that begins there is open; others may have ended.
func findMarkers(r *ops.Reader, open []*Record, stable wire.Offset) {
	decide := func(producer wire.ProducerID, before wire.Offset, outcome string) {
		for _, rec := range open {
			if rec.Transaction == txnUnknown && rec.producer == producer && rec.Offset < before {
				rec.Transaction = outcome
			}
		}
	}
	visit := func(batches []byte) error {
		for batch, err := range wire.Batches(batches) {
			if err != nil {
				return err
			}
			producer, _, _ := batch.Producer()
			switch m, ok := batch.Marker(); {
			case ok && m.Commit:
				decide(m.Producer, batch.BaseOffset(), txnCommitted)
			case ok:
				decide(m.Producer, batch.BaseOffset(), txnAborted)
			case batch.BaseOffset() == stable:
				decide(producer, r.End, txnUncommitted)
			}
		}
		return nil
	}
	_, _, err := r.Batches(stable, 1, visit)
	at, undecided := open[0].Offset, func(rec *Record) bool { return rec.Transaction == txnUnknown }
	for n := 0; n < maxMarkerReads && err == nil && at < r.End && slices.ContainsFunc(open, undecided); n++ {
		_, at, err = r.Batches(at, readBytes, visit)
	}
	for _, rec := range open {
		if err == nil && at >= r.End && undecided(rec) {
			rec.Transaction = txnUncommitted
		}
	}
}
