package fetch

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// storeGap precedes the append of f's batches.
func storeGap(r *Fetcher, f fetched, done func(error)) {
	g := meta.Gap{From: max(f.end, f.sourceStart), End: max(f.from, f.result.LogStart)}
	if g.From >= g.End || mem.Mutant("gap in a copy of Kafka not reported") {
		done(nil)
		return
	}
	old := meta.GapOf(r.Image(), f.ID)
	if g.End <= old.End { // an earlier append failed
		done(nil)
		return
	}
	skipped := g.End - max(g.From, old.End)
	if old.End > 0 {
		g.From = old.From
	}
	op := coord.Op{Table: meta.GapsTable, Key: meta.PartitionKey(f.ID), Value: meta.AppendOffsets(nil, []wire.Offset{g.From, g.End})}
	r.GoCommit(r.Submit, coord.Put{Ops: []coord.Op{op}}, host.OnSuccess(done, func() {
		if r.skipped += int64(skipped); old.End == 0 {
			r.Overtaken(r.Name, fmt.Sprintf("%s/%d: %v", f.Topic, f.ID.Partition, g))
		}
		done(nil)
	}))
}

// reportDropped follows the append of f's batches.
func reportDropped(r *Fetcher, f fetched) {
	for _, span := range f.dropped {
		if from, to := max(span.From, f.end), min(span.To, f.next.end); from < to {
			const format = "%s/%d: offsets %d to %d cannot be stored, and were left out as accepted"
			r.skipped += int64(to - from)
			r.Overtaken(r.Name, fmt.Sprintf(format, f.Topic, f.ID.Partition, from, to-1))
		}
	}
}

// Kafka keeps no tombstones for a mirror. Where its cleaner has removed offsets before they
// were copied, one of them may have deleted a key that the copy holds. So the leader stores a
// doubt before it passes such offsets. The controller then compares the partition with Kafka,
// and has it copied afresh if they differ. A planned promotion waits for that.

// storeDoubt precedes the append of f's batches. One doubt covers all that Kafka has now.
func storeDoubt(r *Fetcher, f fetched, done func(error)) {
	image := r.Image()
	item, _ := image.Get(coord.DoubtTable, meta.PartitionKey(f.ID))
	t := image.TopicByID(f.ID.Topic)
	if t == nil || !t.Config.Cleanup.Compacts() || f.end <= f.sourceStart ||
		f.next.end <= meta.DoubtedUntil(item) || !hasHoles(f.data) {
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
	op := coord.Op{Table: coord.DoubtTable, Key: meta.PartitionKey(f.ID), Value: until}
	r.GoCommit(r.Submit, coord.Put{Ops: []coord.Op{op}, Fence: f.ID, FenceEpoch: f.epoch}, done)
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
