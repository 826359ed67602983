package admin

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// maxHeaderReads bounds the work of one request. A batch may take three reads: its
// own, that of a marker after it, and that of an older batch which does not count.
const maxHeaderReads = 3 * wire.MaxRecentBatches

// RecentBatches lists the newest batches of a topic in the partitions that this broker leads.
// It reads their headers from the logs, so that appends keep no statistics for it.
func (l *Logs) RecentBatches(_ *admission.Caller, req *wire.RecentBatchesRequest, reply func(wire.Message, error)) {
	read := func() { reply(&wire.RecentBatchesResponse{Batches: newestBatches(l.ledTails(req.Topic))}, nil) }
	if !l.Reads.Submit(read, func() { reply(nil, wire.CodeInternal) }) {
		reply(nil, wire.CodeBusy)
	}
}

// ledTails returns a cursor at the high watermark of each partition of a topic that is led here and has records.
func (l *Logs) ledTails(topic string) (tails []tail) {
	t := l.Node.Image().Topic(topic)
	if t == nil {
		return nil
	}
	for _, id := range appendPartitionIDs(nil, t) {
		p := l.Node.Set().Replica(id)
		if p == nil {
			continue
		}
		if v := p.View(); v.Leading && v.Err == nil && v.Committed > v.Start {
			tails = append(tails, tail{log: v.Log, start: v.Start, end: v.Committed, appendTime: v.Log.LastAppendTime()})
		}
	}
	return tails
}

// A tail is a cursor that moves backward through the batches of a log.
type tail struct {
	log        *storage.View
	start, end wire.Offset // the offsets that it has yet to visit; end is exclusive

	// These describe the batch at end. Before the first step, appendTime is that of the whole log.
	// Either way, no batch below end is newer.
	appendTime int64 // ms since the epoch
	records    int32 // 0 for a marker, and before the first step
}

// step moves to the previous batch. It returns false at the start of the log, at a gap that
// compaction has left, and if the read fails. The batches so far are still a sample then.
func (t *tail) step() bool {
	if t.end <= t.start {
		return false
	}
	r, err := t.log.Find(t.end-1, t.end, 1)
	if err != nil || r.Len == 0 {
		return false
	}
	defer r.Done()
	header := make(wire.Batch, wire.HeaderSize)
	if _, err := r.R.ReadAt(header, r.Off); err != nil {
		return false
	}
	t.end, t.appendTime, t.records = r.First, header.AppendTime(), int32(header.Count())
	if header.Control() {
		t.records = 0
	}
	return true
}

// newestBatches merges the tails by append time, newest first. A busy partition thus weighs
// more than an idle one, and the number of reads does not grow with the partitions.
func newestBatches(tails []tail) (batches []wire.RecentBatch) {
	byTime := func(a, b tail) int { return cmp.Compare(a.appendTime, b.appendTime) }
	slices.SortStableFunc(tails, byTime)
	for range maxHeaderReads {
		if len(tails) == 0 || len(batches) == wire.MaxRecentBatches {
			break
		}
		newest := tails[len(tails)-1]
		tails = tails[:len(tails)-1]
		if newest.records > 0 {
			batches = append(batches, wire.RecentBatch{AppendTime: newest.appendTime, Records: newest.records})
		}
		if newest.step() {
			// It goes after the tails of the same time, which would otherwise all be read before its batch counts.
			at, _ := slices.BinarySearchFunc(tails, tail{appendTime: newest.appendTime + 1}, byTime)
			tails = slices.Insert(tails, at, newest)
		}
	}
	return batches
}
