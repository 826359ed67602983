package standby

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Beyond either limit, the cuts in a queue are thinned out.
const (
	maxQueued      = 256
	maxQueuedBytes = 32 << 20 // as encoded
)

// middleMillis is for how long a queue of only three cuts keeps the second.
const middleMillis = 30_000

// Progress is how far a partition has been copied.
type Progress struct {
	End    wire.Offset // committed below
	Stable wire.Offset // no transaction is open below
	// IntactFrom is an offset from which the copy has every record that the source ever had.
	IntactFrom wire.Offset
}

// Copies is a view of a mirror's topics.
type Copies struct {
	Local    map[wire.TopicID]wire.TopicID // by the ids in the source
	Progress map[wire.PartitionID]Progress // by the local ids; it lacks unknown ones
}

// A Queue holds the cuts that the copy has not reached, oldest first. The zero value is empty.
type Queue struct {
	// Waiting says what kept the oldest cut, at the last Advance.
	Waiting string
	cuts    []*queued
	serial  int64                  // of the last cut added
	ahead   map[wire.TopicID]int64 // the serial of the cut to which AdvanceTopics has taken a topic
	holds   []Hold
	holdsOf int64 // the serial of their cut
}

type queued struct {
	*Cut
	needs    []need
	bytes    int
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
	if q.ahead == nil {
		q.ahead = map[wire.TopicID]int64{}
	}
	q.serial++
	x := &queued{Cut: c, serial: q.serial, void: map[wire.TopicID]Hold{}}
	for id, name := range c.Unavailable {
		x.void[id] = Hold{id, name, "in the source, a partition of it or of its delay topic is offline or not replicated"}
	}
	for _, tie := range c.Ties {
		x.bytes += 8*len(tie.Topics) + cut.PartOverhead
	}
	for t, p := range c.Parts() {
		x.bytes += len(p.Encoded) + cut.PartOverhead
		for _, e := range p.Ends {
			if have := before.Progress[t.Copy(e.Partition)].End; have < e.End {
				x.needs = append(x.needs, need{t, e.Partition, max(have, e.Start), e.End})
			}
		}
	}
	lost := func(n need) bool { // the copy would reach that end with other records
		t := c.Find(n.topic.Topic)
		return t != nil && t.Lineage != n.topic.Lineage
	}
	q.cuts = append(slices.DeleteFunc(q.cuts, func(old *queued) bool { return slices.ContainsFunc(old.needs, lost) }), x)
	for len(q.cuts) > maxQueued || len(q.cuts) > 3 && q.bytes() > maxQueuedBytes {
		q.thin()
	}
}

func (q *Queue) bytes() (n int) {
	for _, x := range q.cuts {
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
	x.passed = map[wire.TopicID]bool{}
	for id, serial := range q.ahead {
		if serial > x.serial {
			x.passed[id] = true
		} else {
			delete(q.ahead, id)
		}
	}
	for _, later := range q.cuts {
		later.examined = false // fewer ties count
	}
	return x.Cut
}

// advance drops the needs that are met or never will be, and returns one of the latter. Compaction or a handler
// may have removed records because of later ones, which a promotion would not keep.
func (x *queued) advance(now Copies) (lost *need) {
	for _, t := range x.Topics {
		if t.Local == 0 && now.Local[t.Topic] != 0 {
			t.Local, x.examined = now.Local[t.Topic], false
		}
	}
	before := len(x.needs)
	x.needs = slices.DeleteFunc(x.needs, func(n need) bool {
		have := now.Progress[n.topic.Copy(n.partition)]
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
