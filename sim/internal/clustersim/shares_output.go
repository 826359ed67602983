package clustersim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	outputTopic      = "emitted"
	outputPartitions = 2
)

// A shareOutput is the topic to which the workers of all groups emit, and what it must hold.
type shareOutput struct {
	w         *shares
	topic     wire.TopicID  // 0 until it exists
	downUntil time.Duration // the producers cannot reach it before

	records map[string]*emittedRecord // by value
}

func newShareOutput(w *shares) *shareOutput {
	return &shareOutput{w: w, records: map[string]*emittedRecord{}}
}

// start creates the topic late, so that the first writes have to wait for it.
func (out *shareOutput) start() {
	c := out.w.c
	c.After(c.Between("plan emits", 0, time.Second), func() {
		c.createTopic(outputTopic, outputPartitions, c.durableSettings(), func(id wire.TopicID) { out.topic = id })
	})
	c.every("emit outages", 4*time.Second, func() { out.downUntil = c.Now.Mono + c.Between("emit outages", 0, 2*time.Second) })
}

// draw returns the records of a run: up to four, of which the first three have the job's key.
func (out *shareOutput) draw(run *handlerRun) []*emittedRecord {
	w := out.w
	mayFail := !w.c.healed && !w.sent[run.value].flood
	for n := range int(routeKey(run.value, 5)) {
		r := &emittedRecord{run: run, n: n, key: run.key, value: fmt.Sprintf("%s/%d#%d", run.value, n, len(out.records))}
		if n == 3 {
			r.key = "other"
		}
		r.invalid = mayFail && w.c.OneIn("emits", 60)
		run.records, run.refused, out.records[r.value] = append(run.records, r), run.refused || r.invalid, r
	}
	return run.records
}

// checkOutage keeps the writes of some new jobs pending for longer than their locks last. The
// cluster is healthy, so none of them may be handed out anew or become a dead letter.
func (out *shareOutput) checkOutage() {
	w, c := out.w, out.w.c
	const outage = 4 * time.Second
	first := len(w.sent)
	out.downUntil = c.Now.Mono + outage
	w.writeLate()
	last := len(w.sent)
	c.Run(out.downUntil)
	w.await(w.undrained)
	for _, g := range w.groups {
		for n := first; n < last; n++ {
			value := fmt.Sprint("job-", n)
			deliveries, _ := g.deliveries(job{value: value})
			for i, d := range deliveries {
				if d.session.member.worker == nil || d.session.member.ended || d.tried(ackGiveBack) != nil {
					continue
				}
				if a := d.confirmed(ackAccept); a != nil && a.sentAt-d.sentAt > g.lock {
					c.Count("emitted records outlasted a lock")
				}
				if i+1 < len(deliveries) && !deliveries[i+1].reclaimed || i+1 == len(deliveries) && d.tried(ackAccept) == nil {
					c.Violate("%s: %s has lost its lock while its emitted records waited: %v", g.name, value, deliveries)
				}
			}
		}
	}
}

// check compares the topic with the runs of a group that has drained.
func (out *shareOutput) check(g *shareGroup, o *shareOutcome) {
	w, c := out.w, out.w.c
	offsets := map[*emittedRecord]wire.Offset{}
	byJob := map[string][]*emittedRecord{} // in the order of their first copies in each partition
	for n := range int32(outputPartitions) {
		id := wire.PartitionID{Topic: out.topic, Partition: n}
		c.logs.eachStable(id, false, func(_ wire.Batch, stored *wire.Record) {
			r := out.records[string(stored.Value)]
			if _, repeat := offsets[r]; repeat || r.run.emitter.k.group != g {
				return
			}
			if r.run.failed {
				c.Violate("%s: %s is stored, although its handler has failed", g.name, r.value)
			}
			offsets[r], byJob[r.run.value] = stored.Offset, append(byJob[r.run.value], r)
		})
	}
	type chain struct {
		partition int32
		key       string
	}
	jobs := slices.Clone(o.jobs)
	if g.strict {
		slices.SortStableFunc(jobs, func(a, b job) int { return cmp.Compare(w.sent[a.value].routing, w.sent[b.value].routing) })
	}
	latest := map[chain]*emittedRecord{} // of the finished jobs, the record whose first copy came last
	for _, j := range jobs {
		for _, run := range g.acceptedRuns[j.value] {
			for _, r := range run.records {
				if _, stored := offsets[r]; !stored {
					c.Violate("%s has accepted %v, and its emitted record %s is lost", g.name, j, r.value)
				}
				c.Count("emitted record checked")
				if g.strict && g.filtered {
					c.Count("emitted records in a strict queue with a filter")
				}
			}
		}
		out.checkRuns(g, byJob[j.value], offsets)
		if !g.byKey || j.key == "" || w.sent[j.value].redriven || w.lossy(j.partition) {
			continue
		}
		at := chain{j.partition, j.key}
		if g.strict {
			at.partition = 0
		}
		// A worker whose lock has ended may write late, so only the first copy of each record has an order.
		var firsts []*emittedRecord
		for _, r := range byJob[j.value] {
			if r.key == j.key && !slices.ContainsFunc(firsts, func(first *emittedRecord) bool { return first.n == r.n }) {
				firsts = append(firsts, r)
			}
		}
		if len(firsts) == 0 {
			continue
		}
		if before := latest[at]; before != nil {
			c.Count("order of emitted records checked")
			if offsets[firsts[0]] < offsets[before] {
				c.Violate("%s: %s was stored before %s, which an earlier record of the key %q has emitted", g.name, firsts[0].value, before.value, j.key)
			}
		}
		if g.finishedByWorker(j, o) {
			latest[at] = firsts[len(firsts)-1]
		}
	}
}

// checkRuns checks that each of a job's stored records follows those that its run has emitted earlier with the same key.
func (out *shareOutput) checkRuns(g *shareGroup, stored []*emittedRecord, offsets map[*emittedRecord]wire.Offset) {
	for _, r := range stored {
		for _, earlier := range r.run.records[:r.n] {
			if offset, found := offsets[earlier]; r.key != "" && r.key == earlier.key && (!found || offset > offsets[r]) {
				out.w.c.Violate("%s: %s was stored before %s, which was emitted first", g.name, r.value, earlier.value)
			}
		}
	}
}

// finishedByWorker reports whether only a worker's acceptance can have ended a job. Otherwise its key may
// have gone on while a worker that had lost the lock was still writing.
func (g *shareGroup) finishedByWorker(j job, o *shareOutcome) bool {
	byOther := func(d *delivery) bool { return d.session.member.worker == nil && d.tried(ackAccept) != nil }
	return o.letters[j.value] == nil && !slices.ContainsFunc(g.history[j.value], byOther)
}
