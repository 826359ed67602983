package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// An inquiry is the comparison of one doubted partition. It may take many rounds.
type inquiry struct {
	version int64 // of the doubt
	tally   mirrorcheck.Tally
	dueAt   time.Duration // of the next page, by the mirror's rate
}

// resolveDoubts compares the partitions whose copy has passed the doubted offsets, one at a time.
func (r *round) resolveDoubts(co *task.Coro) error {
	q := &r.reconciler.inquiry
	ready := slices.DeleteFunc(meta.DoubtsOf(r.Image(), r.Record), func(d meta.Doubt) bool {
		all := r.progressOf(d.Link.Topic.Name)
		return int(d.Partition) >= len(all) || all[d.Partition].Fatal || all[d.Partition].End < meta.DoubtedUntil(d.Item)
	})
	begun := slices.IndexFunc(ready, func(d meta.Doubt) bool { return d.Item.Version == q.version })
	deadline := r.Now().Mono + manageEvery
	for _, d := range ready[max(begun, 0):] {
		if d.Item.Version != q.version {
			*q = inquiry{version: d.Item.Version, dueAt: q.dueAt}
		}
		final, err := q.compare(co, r, d, deadline)
		if final {
			result := q.tally.Result
			*q = inquiry{dueAt: q.dueAt}
			err = r.concludeDoubt(co, d, result)
		}
		if err != nil || !final {
			return host.About(fmt.Sprintf("the comparison of %s/%d", d.Link.Topic.Name, d.Partition), err)
		}
	}
	return nil
}

// awaitDoubts ends the round of a promotion that began with doubts, since a repair outdates its status.
func (r *round) awaitDoubts(co *task.Coro) error {
	if len(meta.DoubtsOf(r.Image(), r.Record)) == 0 {
		return nil
	}
	return cmp.Or(r.resolveDoubts(co), host.ErrWait)
}

// compare continues the comparison until it has a result, makes no progress, or reaches the deadline.
func (q *inquiry) compare(co *task.Coro, r *round, d meta.Doubt, deadline time.Duration) (final bool, _ error) {
	for from := wire.Offset(-1); !final && from < q.tally.Next && max(r.Now().Mono, q.dueAt) < deadline; {
		if wait := q.dueAt - r.Now().Mono; wait > 0 {
			co.Sleep(wait)
		}
		from = q.tally.Next
		page, fetched, err := verify.ComparePage(co, r.Instance, d.Link, d.Partition, from)
		if err != nil {
			return false, err
		}
		if page.Difference != "" { // Kafka may have lost records, which only the copy still has
			return false, host.Refusef("%s; %s", page.Difference, r.remedy(failures.Other))
		}
		if r.Rate > 0 {
			q.dueAt = r.Now().Mono + time.Duration(fetched)*time.Second/time.Duration(r.Rate)
		}
		page.Gap = ""
		final = q.tally.Decide(*page)
	}
	return final, nil
}

// concludeDoubt drops the doubt. If the copy differs, it also moves the partition's
// records to quarantine, and starts a new version of the record that copies it again.
func (r *round) concludeDoubt(co *task.Coro, d meta.Doubt, result mirrorcheck.Result) error {
	l := d.Link
	drop := coord.Op{Table: coord.DoubtTable, Key: d.Item.Key, Delete: true, Expect: d.Item.Version}
	if result.Difference == "" {
		return r.PutAll(co, r.Submit, []coord.Op{drop})
	}
	source := slices.DeleteFunc(slices.Clone(r.topics), func(t wire.TopicMeta) bool { return t.ID != l.Source })
	starts, err := r.Upstream.Offsets(co, source, wire.Earliest, false)
	if err != nil || int(d.Partition) >= len(starts[l.Source]) {
		return cmp.Or(err, upstream.ErrSourceGone)
	}
	l.Starts = append(l.Starts, make([]wire.Offset, max(len(l.Topic.States)-len(l.Starts), 0))...)
	l.Starts[d.Partition] = starts[l.Source][d.Partition]
	cmd := coord.MirrorTopic{ID: l.Topic.ID, Rewind: slices.Repeat([]wire.Offset{-1}, len(l.Topic.States)),
		If: []coord.Op{r.Record.Op(), l.Update()}, Link: drop}
	cmd.Rewind[d.Partition] = 0
	if err := r.Commit(co, r.Submit, cmd); err != nil {
		return err
	}
	r.Overtaken(r.Name, fmt.Sprintf("%s/%d is copied afresh, since Kafka has compacted it: %s", l.Topic.Name, d.Partition, result.Difference))
	return host.ErrWait
}
