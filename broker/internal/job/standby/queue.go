package standby

import (
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Beyond either limit, the cuts in a queue are thinned out.
const (
	maxQueued      = 256
	maxQueuedBytes = 32 << 20 // of their differences
)

// middleMillis is for how long a queue of only three cuts keeps the second.
const middleMillis = 30_000

// A Queue holds the cuts that the copy has not reached, oldest first. The zero value is empty.
type Queue struct {
	// Waiting says what kept the oldest cut, at the last Advance.
	Waiting string
	cuts    []*queued
	serial  int64 // of the last cut added
	last    added
	front   front
	left    map[wire.TopicID]int64 // the serial of the last cut that a topic dropped out of, while an older one waits
	holds   []Hold
	holdsOf int64 // the serial of their cut
}

// added is what Add has last seen. The next call looks only at the topics that differ, or were unmet.
type added struct {
	topics Topics
	before Copies
	unmet  []wire.TopicID
}

type queued struct {
	*Cut
	needs    []need
	unlinked []wire.TopicID // its topics without a copy
	bytes    int            // that it does not share with the cut before
	serial   int64
	void     map[wire.TopicID]Hold // the topics that will never reach it
	examined bool                  // by AdvanceTopics, and nothing has changed since
}

// A need is a range of records that the copy lacked before a cut was taken.
type need struct {
	topic     *Topic
	partition int32
	from, to  wire.Offset
}

// Add takes over a cut. before must have been observed before the cut was asked for.
func (q *Queue) Add(c *Cut, before Copies) {
	q.serial++
	x := &queued{Cut: c, serial: q.serial, void: map[wire.TopicID]Hold{}}
	for id, name := range c.Unavailable {
		x.void[id] = Hold{id, name, "in the source, its delay topic has a backlog, or a partition of either is offline or not replicated"}
	}
	for _, h := range c.leftOut {
		x.void[h.Topic] = h
	}
	previous := q.last.topics
	q.findNeeds(x, before)
	x.measure(previous)
	lost := func(n need) bool { // the copy would reach that end with other records
		t := c.Find(n.topic.Topic)
		return t != nil && t.Lineage != n.topic.Lineage
	}
	q.cuts = append(slices.DeleteFunc(q.cuts, func(old *queued) bool { return slices.ContainsFunc(old.needs, lost) }), x)
	for len(q.cuts) > maxQueued || len(q.cuts) > 3 && q.bytes() > maxQueuedBytes {
		q.thin()
	}
}

func (q *Queue) findNeeds(x *queued, before Copies) {
	if q.left == nil {
		q.left = map[wire.TopicID]int64{}
	}
	maps.DeleteFunc(q.left, func(_ wire.TopicID, serial int64) bool { return len(q.cuts) == 0 || serial <= q.cuts[0].serial })
	last := q.last
	q.last = added{topics: x.Topics, before: before}
	for _, id := range cut.Distinct(slices.Concat(x.Changed(last.topics), before.changed(last.before), last.unmet)) {
		t, needs := x.Find(id), len(x.needs)
		if t == nil {
			if last.topics.Find(id) != nil {
				q.left[id] = x.serial
			}
			continue
		}
		for _, e := range t.Ends {
			if have := before.Progress(id, t.Copy(e.Partition)).End; have < e.End {
				x.needs = append(x.needs, need{t, e.Partition, max(have, e.Start), e.End})
			}
		}
		if t.Local == 0 {
			x.unlinked = append(x.unlinked, id)
		}
		if t.Local == 0 || len(x.needs) > needs {
			q.last.unmet = append(q.last.unmet, id)
		}
	}
}

// measure estimates the memory that x takes in addition to the topics of the cut before.
func (x *queued) measure(previous Topics) {
	const entryBytes, chunkEntries, needBytes = 16, 256, 32
	changed := x.Changed(previous)
	x.bytes = entryBytes*min(chunkEntries*len(changed), x.Len()) + needBytes*len(x.needs) + cut.PartOverhead*len(x.void)
	for _, id := range changed {
		if t := x.Find(id); t != nil {
			x.bytes += t.Size()
		}
	}
	for _, tie := range x.Ties {
		x.bytes += 8*len(tie.Topics) + cut.PartOverhead
	}
}

// Awaited returns the topics whose progress the cuts wait for. Some may repeat.
func (q *Queue) Awaited() (sources []wire.TopicID) {
	for _, x := range q.cuts {
		for i, n := range x.needs {
			if i == 0 || n.topic != x.needs[i-1].topic {
				sources = append(sources, n.topic.Topic)
			}
		}
	}
	return sources
}

func (q *Queue) bytes() (n int) {
	for _, x := range q.cuts[1:] {
		n += x.bytes
	}
	return n
}

// thin drops the cut that leaves the smallest gap. The oldest stays, so that a slow copy reaches one.
// So a void one gives way, since reaching it would not advance all topics.
func (q *Queue) thin() {
	if len(q.cuts[0].void) > 0 && len(q.cuts[1].void) == 0 {
		q.cuts = slices.Delete(q.cuts, 0, 1)
		return
	}
	gap := func(i int) int64 { return q.cuts[i+1].Time - q.cuts[i-1].Time }
	best := 1
	for i := 2; i < len(q.cuts)-1; i++ {
		if gap(i) < gap(best) {
			best = i
		}
	}
	if len(q.cuts) == 4 { // the healthy topics need one that stays for a while
		best = 2
		if q.cuts[3].Time-q.cuts[1].Time > middleMillis {
			best = 1
		}
	}
	q.cuts = slices.Delete(q.cuts, best, best+1)
	q.cuts[best].measure(q.cuts[best-1].Topics)
}

// Cuts returns the waiting cuts.
func (q *Queue) Cuts() (all []*Cut) {
	for _, x := range q.cuts {
		all = append(all, x.Cut)
	}
	return all
}

// Floor returns the start and the stable offset below which no waiting cut needs a copy as it is.
// Both are at most limit.
func (q *Queue) Floor(source wire.TopicID, id wire.PartitionID, limit wire.Offset) (start, stable wire.Offset) {
	start, stable = limit, limit
	for _, x := range q.cuts {
		if _, void := x.void[source]; void {
			continue
		}
		t := x.Find(source) // its copy may not be noted yet
		if t == nil {
			t = x.For(source, id.Topic)
		}
		if t != nil {
			start, stable = min(start, t.End(id.Partition).Start), min(stable, t.End(id.Partition).Stable)
		}
	}
	return start, stable
}

// Advance returns the newest cut that the copy has reached in all topics, or nil, and forgets it and the older ones.
func (q *Queue) Advance(now Copies) *Cut {
	q.Waiting = ""
	for _, x := range q.cuts {
		if lost := x.advance(now); lost != nil {
			q.Waiting = fmt.Sprintf("the source removed records of %s/%d before they were copied", lost.topic.Name, lost.partition)
		}
	}
	for i, x := range slices.Backward(q.cuts) {
		if len(x.void) > 0 && !mem.Mutant("cut without an offline topic counts as whole") {
			if i == len(q.cuts)-1 && q.Waiting == "" {
				h := x.void[slices.Min(slices.Collect(maps.Keys(x.void)))]
				q.Waiting = fmt.Sprintf("topic %s: %s", h.Name, h.Why)
			}
			continue
		}
		if len(x.needs) == 0 || mem.Mutant("cut chosen before it is copied") {
			return q.take(i)
		}
		q.Waiting = fmt.Sprintf("the copy of %s/%d is behind", x.needs[0].topic.Name, x.needs[0].partition)
	}
	return nil
}

func (q *Queue) take(i int) *Cut {
	x := q.cuts[i]
	q.cuts, q.Waiting, q.holds, q.holdsOf = slices.Delete(q.cuts, 0, i+1), "", nil, 0
	if q.front.serial > x.serial {
		x.passed = func(id wire.TopicID) bool { return q.front.serialOf(id) > x.serial }
	} else {
		q.front = front{}
	}
	for _, later := range q.cuts {
		later.examined = false // fewer ties count
	}
	return x.Cut
}

// advance drops the needs that are met or never will be, and returns one of the latter. Compaction or a handler
// may have removed records because of later ones, which a promotion would not keep.
func (x *queued) advance(now Copies) (lost *need) {
	x.link(now)
	before := len(x.needs)
	x.needs = slices.DeleteFunc(x.needs, func(n need) bool {
		have := now.Progress(n.topic.Topic, x.Find(n.topic.Topic).Copy(n.partition))
		if n.topic.Volatile && n.from < n.to && have.IntactFrom > n.from {
			lost = &n
			x.void[n.topic.Topic] = Hold{n.topic.Topic, n.topic.Name, "the source removed records before they were copied"}
		}
		_, void := x.void[n.topic.Topic]
		return void || have.End >= n.to
	})
	x.examined = x.examined && len(x.needs) == before
	return lost
}

// link notes the copies that have been created since x was taken.
func (x *queued) link(now Copies) {
	x.Topics = x.Fork()
	x.unlinked = slices.DeleteFunc(x.unlinked, func(id wire.TopicID) bool {
		if now.Local(id) == 0 {
			return false
		}
		linked := *x.Find(id)
		linked.Local, x.examined = now.Local(id), false
		x.Put(id, &linked)
		return true
	})
}
