package erasure

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const stepBytes = 1 << 20

// errNotYet says that a replica has begun something that ends by itself.
var errNotYet = errors.New("not yet")

// A replicaWorker takes the local replicas through the stages of the open parts. It belongs to Service.replicaLoop.
type replicaWorker struct {
	*Service
	round   time.Duration   // the last one of the purger that has been seen
	started map[string]bool // the erasures whose rewrites have begun

	oversized map[searchID]searchResult
}

// A job is the parts of one replica that are at the same stage.
type job struct {
	replica *repl.Partition
	stage   erased.Stage
	parts   []erased.Part
	blocked bool        // the replica is of a delay topic that cannot pass its records on, so nothing trims them
	start   wire.Offset // of its log, when the job began

	orphaned bool // the parts are of one erasure, and cannot count on a compaction; see isOrphaned
}

func (w *replicaWorker) pass(co *task.Coro) (again bool) {
	for _, j := range w.jobs(w.Node.Image()) {
		ops, err := w.serve(co, j)
		again = again || err == errNotYet || errors.Is(err, storage.ErrStale)
		_ = w.Put(co, ops) // a later pass finds the same
	}
	_ = w.Put(co, w.checkDeleted(w.Node.Image())) // likewise
	return again
}

// jobs returns what may be done now. An erasure's first rewrite waits for a round, unless it is urgent.
func (w *replicaWorker) jobs(image *coord.Image) (jobs []job) {
	round := w.Purger.Round()
	isNewRound, started := round != w.round && w.started != nil, map[string]bool{}
	byPartition := map[wire.PartitionID]*[erased.Checked + 1][]erased.Part{}
	for p := range erased.Open(image, "") {
		if _, known := started[p.Erasure]; !known {
			h, _ := erased.Find(image, p.Erasure)
			waited := time.Duration(w.Node.Now().Wall-h.Created)*time.Millisecond >= w.Purger.Interval
			started[p.Erasure] = w.started[p.Erasure] || isNewRound || h.Urgent || waited || h.Phase >= erased.Sweeping
		}
		if stage, ok := erased.ProgressOf(image, p).Next(w.Node.ID()); ok && started[p.Erasure] {
			if byPartition[p.Partition] == nil {
				byPartition[p.Partition] = new([erased.Checked + 1][]erased.Part)
			}
			byPartition[p.Partition][stage] = append(byPartition[p.Partition][stage], p)
		}
	}
	w.round, w.started = round, started
	maps.DeleteFunc(w.oversized, func(id searchID, _ searchResult) bool { return !started[id.erasure] })
	for _, id := range slices.SortedFunc(maps.Keys(byPartition), comparePartitions) {
		replica := w.Node.Set().Replica(id)
		if replica == nil {
			continue
		}
		for stage, parts := range byPartition[id] {
			var shared []erased.Part
			orphaned := map[string][]erased.Part{} // apart, since one erasure may have to wait for an operator
			for _, p := range parts {
				if erased.Stage(stage) == erased.Compacted && isOrphaned(image, p) {
					orphaned[p.Erasure] = append(orphaned[p.Erasure], p)
				} else {
					shared = append(shared, p)
				}
			}
			if len(shared) > 0 {
				jobs = append(jobs, job{replica: replica, stage: erased.Stage(stage), parts: shared})
			}
			for _, erasure := range slices.Sorted(maps.Keys(orphaned)) {
				jobs = append(jobs, job{replica: replica, stage: erased.Compacted, parts: orphaned[erasure], orphaned: true})
			}
		}
	}
	return jobs
}

// serve returns the confirmations of a job, or those that say why it has failed.
func (w *replicaWorker) serve(co *task.Coro, j job) (ops []coord.Op, err error) {
	// The stages that the others have confirmed count only if they precede the look at the files.
	image, self := w.Node.Image(), w.Node.ID()
	j.parts = slices.DeleteFunc(j.parts, func(p erased.Part) bool {
		stage, ok := erased.ProgressOf(image, p).Next(self)
		return !ok || stage != j.stage
	})
	if len(j.parts) == 0 {
		return nil, nil
	}
	j.blocked, j.start = isBlocked(image, j.replica.ID()), j.replica.View().Start
	hasRecords := false
	var notes []coord.Op // and other operations that must precede the confirmations
	switch v := j.replica.View(); {
	case v.Err != nil:
		err = v.Err
	case j.stage == erased.Compacted:
		notes, err = w.compact(co, image, j)
	case j.stage == erased.Cleaned:
		err = w.clean(co, j)
	default:
		if hasRecords, err = w.check(co, image, j); err == nil {
			notes, err = w.quarantineNotes(image, j.parts...)
			notes = append(notes, blockedNotes(j)...)
		}
	}
	for _, p := range j.parts {
		x := erased.ProgressOf(image, p)
		switch party := erased.Replica(x.State, self); {
		case hasRecords:
			ops = append(ops, x.ReopenOps(self)...)
		case err == nil:
			ops = append(ops, x.ConfirmOps(party, erased.Confirmation{Stage: j.stage})...)
		case err != errNotYet && !errors.Is(err, storage.ErrStale):
			ops = append(ops, x.ConfirmOps(party, erased.Confirmation{Stage: j.stage - 1, Trouble: err.Error()})...)
		}
	}
	return append(notes, ops...), err
}

// compact succeeds once the replica has no older values, or with the operations that add those to the erasures.
func (w *replicaWorker) compact(co *task.Coro, image *coord.Image, j job) ([]coord.Op, error) {
	var target wire.Offset
	var newest int64
	for _, p := range j.parts {
		h, _ := erased.Find(image, p.Erasure)
		target, newest = max(target, p.CompactTo), max(newest, h.Created)
	}
	v, t := j.replica.View(), image.TopicByID(j.replica.ID().Topic)
	if target = w.reachable(image, j.replica, target); !t.Config.Cleanup.Compacts() || max(v.Log.Cleaned(), v.Start) >= target {
		return nil, nil
	}
	if lag := t.Config.CompactionLag; time.Duration(w.Node.Now().Wall-newest)*time.Millisecond < lag {
		return nil, fmt.Errorf("older values stay for the topic's compaction.lag of %v", lag)
	}
	waiting := errNotYet
	if j.orphaned && v.Committed >= target {
		if ops, err := w.eraseOlderValues(co, image, j, v); err != errTooManyOlder {
			return ops, err
		}
		waiting = errTooManyOlder // so ask for the compaction, in case the copy follows again
	}
	// After a restore or a loss, another batch may reach across the target. Compaction would stop before that batch.
	if last, err := v.Log.Find(target-1, v.End, 1); err == nil && last.Len > 0 {
		if last.Done(); last.First < target {
			target = max(target, last.Next)
		}
	}
	if w.Compactor.Follow(j.replica, target); v.Leading && v.Stable < min(target, v.Committed) {
		return nil, fmt.Errorf("older values stay while a transaction is open at offset %d", v.Stable)
	}
	return nil, waiting
}

// reachable lowers an offset that was committed once, if the partition has lost its records since.
func (w *replicaWorker) reachable(image *coord.Image, p *repl.Partition, offset wire.Offset) wire.Offset {
	if slices.Contains(image.Partition(p.ID()).ISR, w.Node.ID()) {
		return min(offset, p.View().End)
	}
	return offset
}

func (w *replicaWorker) clean(co *task.Coro, j job) error {
	all := erased.RecordsOf(j.parts)
	for rest := all; ; {
		var err error
		if rest, err = w.find(co, j.replica, rest); err != nil {
			return err
		}
		if len(rest) == 0 {
			return w.awaitFiles(j, all)
		}
		if err := w.rewrite(co, j.replica, rest); err != nil {
			return err
		}
	}
}

// check reports whether a replica has any of the records again.
func (w *replicaWorker) check(co *task.Coro, image *coord.Image, j job) (hasRecords bool, _ error) {
	if w.Appending != nil && w.Appending(image, j.replica.ID()) {
		return false, errNotYet
	}
	all, v := erased.RecordsOf(j.parts), j.replica.View()
	if len(all) > 0 && v.End < w.reachable(image, j.replica, all[len(all)-1].Offset+1) { // a response with them may be on its way
		return false, errors.New("the replica has not caught up")
	}
	if slices.ContainsFunc(v.Log.Damage(), func(d storage.CorruptRange) bool { return d.To > v.Log.Start() }) { // so may a repair
		return false, errors.New("the replica has damage that is not repaired")
	}
	rest, err := w.find(co, j.replica, all)
	if err != nil || len(rest) > 0 {
		return err == nil, err
	}
	return false, w.awaitFiles(j, all)
}

// find returns some records from the first that a replica still has.
func (w *replicaWorker) find(co *task.Coro, p *repl.Partition, records wire.ErasedRecords) (_ wire.ErasedRecords, err error) {
	for found := false; len(records) > 0 && !found; {
		if records, found, err = p.View().Log.FindErased(records, stepBytes); err != nil {
			return nil, err
		}
		if len(records) > 0 && !found {
			w.Purger.Throttle(co, p.Dir(), stepBytes)
		}
	}
	return records, nil
}

// awaitFiles returns nil once no trimmed segment and no journal can hold the records either.
func (w *replicaWorker) awaitFiles(j job, all wire.ErasedRecords) error {
	var purgeTo, end wire.Offset
	for _, p := range j.parts {
		purgeTo = max(purgeTo, p.PurgeTo)
	}
	if j.blocked {
		purgeTo = min(purgeTo, j.start)
	}
	if purgeTo = w.reachable(w.Node.Image(), j.replica, purgeTo); purgeTo > 0 {
		switch r := w.Purger.Local(&wire.PurgeRequest{ID: j.replica.ID(), Before: purgeTo}); {
		case r.Failed:
			return errors.New(r.Pending)
		case r.Pending != "":
			return errNotYet
		}
	}
	if len(all) > 0 {
		end = all[len(all)-1].Offset + 1
	}
	pending, err := j.replica.View().Log.UnlinkPending(end)
	if pending && err == nil {
		return errNotYet
	}
	return err
}

// rewrite replaces the segment that holds the first of some records.
func (w *replicaWorker) rewrite(co *task.Coro, p *repl.Partition, records wire.ErasedRecords) error {
	asOwner := func(f func(*storage.Log) error) error {
		return co.Wait(func(done func(error)) { p.Maintain(func(l *storage.Log, _ mem.Now) error { return f(l) }, done) })
	}
	var purge *storage.Purge
	err := asOwner(func(l *storage.Log) (err error) {
		purge, err = l.PlanErasure(records)
		return err
	})
	if err != nil {
		return err
	}
	if purge == nil {
		return errNotYet
	}
	defer purge.Close()
	for ready := false; !ready && err == nil; {
		ready, err = purge.Step(stepBytes)
		w.Purger.Throttle(co, p.Dir(), 2*stepBytes)
	}
	if err == nil {
		err = co.Wait(w.Node.Barrier) // a hold wins, also one that this broker has not heard of yet
		if t := w.Node.Image().TopicByID(p.ID().Topic); err != nil || t == nil || t.Config.Held() {
			return errNotYet
		}
	}
	stepErr := err
	err = asOwner(func(*storage.Log) error {
		if stepErr != nil {
			return stepErr // it may fail the directory
		}
		return purge.Apply()
	})
	if err == nil {
		w.rewrites.Add(1)
	}
	return err
}
