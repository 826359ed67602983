package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/mirrorcheck"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// Kafka keeps no tombstones for a mirror. Where its cleaner has removed offsets before they
// were copied, one of them may have deleted a key that the copy holds. So the leader stores a
// doubt before it passes such offsets. The controller then compares the partition with Kafka,
// and has it copied afresh if they differ. A planned promotion waits for that.

// storeDoubt precedes the append of f's batches. One doubt covers all that Kafka has now.
func storeDoubt(r *runner, f fetched, done func(error)) {
	image := r.Image()
	item, _ := image.Get(coord.DoubtTable, gapKey(f.ID))
	t := image.TopicByID(f.ID.Topic)
	if image.Level() < feature.KafkaCopyChecks || t == nil || !t.Config.Cleanup.Compacts() || f.end <= f.sourceStart ||
		f.next.end <= doubtedUntil(item) || !hasHoles(f.data) {
		done(nil)
		return
	}
	// A tombstone outlasts the records of its key by the retention. Half of it allows for the clocks.
	young := r.Now().Wall-t.Created < t.Config.TombstoneRetention.Milliseconds()/2
	if young && image.FollowsSource(t.ID, "tombstone.retention") {
		done(nil)
		return
	}
	until := wire.AppendVarint(nil, int64(max(f.next.end, f.result.Stable)))
	op := coord.Op{Table: coord.DoubtTable, Key: gapKey(f.ID), Value: until}
	r.goCommit(r.Submit, coord.Put{Ops: []coord.Op{op}, Fence: f.ID, FenceEpoch: f.epoch}, done)
}

func doubtedUntil(item coord.Item) wire.Offset {
	return wire.Offset(wire.NewReader(item.Value).Varint())
}

// hasHoles reports whether converted batches span an offset that Kafka no longer has.
func hasHoles(data []byte) bool {
	for b, err := range wire.Batches(data) {
		if err != nil || b.Count() <= int(b.LastOffsetDelta()) || b.Control() && b.MaxTime() < 0 {
			return true
		}
	}
	return false
}

// A doubt is a partition whose copy may hold keys that Kafka has deleted.
type doubt struct {
	link      link
	partition int32
	item      coord.Item
}

func (d doubt) String() string {
	return fmt.Sprintf("%s/%d may hold keys that Kafka has deleted, until the mirror has compared it with Kafka",
		d.link.topic.Name, d.partition)
}

// doubtsOf returns those in the topics that a promotion of rec would include.
func doubtsOf(image *coord.Image, rec record) (all []doubt) {
	for item := range image.Items(coord.DoubtTable, "") {
		id, number := splitKey(item.Key)
		n, err := strconv.ParseInt(number, 10, 32)
		if t := image.TopicByID(id); t != nil && err == nil && rec.promotes(t.Name) {
			if l, linked := linkOf(image, rec.Name, t.Name); linked && !l.promoted() {
				all = append(all, doubt{l, int32(n), item})
			}
		}
	}
	return all
}

func doubtHealth(r *health.Report, image *coord.Image) {
	for item := range image.Items(mirrorsTable, "") {
		if all := doubtsOf(image, readRecord(item)); len(all) > 0 {
			command := "teralog mirror status " + health.Quote(item.Key)
			r.Warning("mirror_unverified", fmt.Sprintf("mirror %q: %v", item.Key, all[0]), command)
		}
	}
}

// An inquiry is the comparison of one doubted partition. It may take many rounds.
type inquiry struct {
	version int64 // of the doubt
	tally   mirrorcheck.Tally
	dueAt   time.Duration // of the next page, by the mirror's rate
}

// A doubtResolver is one round's work on the doubts.
type doubtResolver struct{ r *round }

// resolve takes the partitions whose copy has passed the doubted offsets, one at a time.
func (x doubtResolver) resolve(co *task.Coro) error {
	r, q := x.r, &x.r.manager.inquiry
	ready := slices.DeleteFunc(doubtsOf(r.Image(), r.record), func(d doubt) bool {
		all := r.progressOf(d.link.topic.Name)
		return int(d.partition) >= len(all) || all[d.partition].Fatal || all[d.partition].End < doubtedUntil(d.item)
	})
	begun := slices.IndexFunc(ready, func(d doubt) bool { return d.item.Version == q.version })
	deadline := r.Now().Mono + manageEvery
	for _, d := range ready[max(begun, 0):] {
		if d.item.Version != q.version {
			*q = inquiry{version: d.item.Version, dueAt: q.dueAt}
		}
		final, err := x.compare(co, d, deadline)
		if final {
			result := q.tally.Result
			*q = inquiry{dueAt: q.dueAt}
			err = x.conclude(co, d, result)
		}
		if err != nil || !final {
			return about(fmt.Sprintf("the comparison of %s/%d", d.link.topic.Name, d.partition), err)
		}
	}
	return nil
}

// await ends the round of a promotion that began with doubts, since a repair outdates its status.
func (x doubtResolver) await(co *task.Coro) error {
	if len(doubtsOf(x.r.Image(), x.r.record)) == 0 {
		return nil
	}
	return cmp.Or(x.resolve(co), errWait)
}

func (x doubtResolver) compare(co *task.Coro, d doubt, deadline time.Duration) (final bool, _ error) {
	r, q := x.r, &x.r.manager.inquiry
	for from := wire.Offset(-1); !final && from < q.tally.Next && max(r.Now().Mono, q.dueAt) < deadline; {
		if wait := q.dueAt - r.Now().Mono; wait > 0 {
			co.Sleep(wait)
		}
		from = q.tally.Next
		page, fetched, err := comparePage(co, r.instance, d.link, d.partition, from)
		if err != nil {
			return false, err
		}
		if page.Difference != "" { // Kafka may have lost records, which only the copy still has
			return false, refusef("%s; %s", page.Difference, remedy(""))
		}
		if r.Rate > 0 {
			q.dueAt = r.Now().Mono + time.Duration(fetched)*time.Second/time.Duration(r.Rate)
		}
		page.Gap = ""
		final = q.tally.Decide(*page)
	}
	return final, nil
}

// conclude drops the doubt. If the copy differs, it also moves the partition's
// records to quarantine, and starts a new version of the record that copies it again.
func (x doubtResolver) conclude(co *task.Coro, d doubt, result mirrorcheck.Result) error {
	r, l := x.r, d.link
	drop := coord.Op{Table: coord.DoubtTable, Key: d.item.Key, Delete: true, Expect: d.item.Version}
	if result.Difference == "" {
		return r.putAll(co, r.Submit, []coord.Op{drop})
	}
	source := slices.DeleteFunc(slices.Clone(r.topics), func(t wire.TopicMeta) bool { return t.ID != l.source })
	starts, err := r.source.offsets(co, source, wire.Earliest, false)
	if err != nil || int(d.partition) >= len(starts[l.source]) {
		return cmp.Or(err, errSourceGone)
	}
	l.starts = append(l.starts, make([]wire.Offset, max(len(l.topic.States)-len(l.starts), 0))...)
	l.starts[d.partition] = starts[l.source][d.partition]
	link := l.op(l.topic.Name)
	stored, _ := r.Image().Get(link.Table, link.Key)
	link.Expect = stored.Version
	cmd := coord.MirrorTopic{ID: l.topic.ID, Rewind: slices.Repeat([]wire.Offset{-1}, len(l.topic.States)),
		If: []coord.Op{r.record.op(), link}, Link: drop}
	cmd.Rewind[d.partition] = 0
	if err := r.commit(co, r.Submit, cmd); err != nil {
		return err
	}
	r.Overtaken(r.Name, fmt.Sprintf("%s/%d is copied afresh, since Kafka has compacted it: %s", l.topic.Name, d.partition, result.Difference))
	return errWait
}
