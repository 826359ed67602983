package clustersim

import (
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// maxFlushChecks bounds the calls of checkFlushed in a run, for each kind of flush.
const maxFlushChecks = 3

// A writePath says how the records of a run reach the disks.
type writePath struct {
	mergesFlushes  bool // a few background flushes are enough to share a syncfs
	kafkaProducers bool // some producers and tellers use the Kafka listener
}

func (p *writePath) choose(c *cluster) {
	p.mergesFlushes = c.OneIn("plan merged flushes", 2)
	if p.mergesFlushes {
		// In a manual broker, so few flushers also lower the number of logs that start the merging.
		flushers := []int{1, 1, 1, 2, 5}[c.Rand("plan merged flushes").IntN(5)]
		c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.Flushers = flushers })
	}
	p.kafkaProducers = c.OneIn("plan Kafka producers", 2)
	if p.kafkaProducers {
		c.listenForKafka()
	}
}

// prolongFlushes makes each flush of a broker, for a while, last until its partition has more work.
func (inj *injector) prolongFlushes(n *node) bool {
	n.prolongedUntil = inj.c.Now.Mono + inj.c.Between("long flushes", 10*time.Millisecond, 200*time.Millisecond)
	return true
}

// prolongMerged is prolongFlushes from the next background flush on, since those are rare.
func (inj *injector) prolongMerged(n *node) bool {
	n.prolongsNext = inj.c.writePath.mergesFlushes
	return n.prolongsNext
}

// startsBackgroundFlush guesses by the age of the unflushed records.
func (p *process) startsBackgroundFlush(s broker.Step) bool {
	if !startsFlush(s) {
		return false
	}
	v := p.view(s.Set.ID)
	return v != nil && p.now().Mono-v.Oldest > 250*time.Millisecond
}

// failSyncfs lets the next syncfs report the error of another program's file.
func (inj *injector) failSyncfs(n *node) bool {
	n.fs.Fail(vfs.OpSyncVolume, 1, vfs.ErrElsewhere)
	return true
}

func startsFlush(s broker.Step) bool {
	return s.Kind == broker.StepSet && s.Set.Kind == repl.StepFlushStart
}

func turnOf(id wire.PartitionID) broker.Step {
	return broker.Step{Kind: broker.StepSet, Set: repl.Step{Kind: repl.StepTurn, ID: id}}
}

// stepWithHook takes a step on a healthy disk, and calls afterSync before its first sync returns.
func (p *process) stepWithHook(s broker.Step, afterSync func(vfs.Op)) {
	p.afterSync = afterSync
	p.b.Step(s)
	p.afterSync = nil
}

// appendInsideFlush starts a prolonged flush whose partition has work, and reports whether
// there was one. The event loop iterates after the disk has synced, and before that call returns.
//
// The flush holds locks for which the undoing of a failed append would wait, so the disk must be healthy.
func (p *process) appendInsideFlush(steps []broker.Step) bool {
	c := p.c
	if p.prolongsNext && slices.ContainsFunc(steps, p.startsBackgroundFlush) {
		p.prolongsNext = false
		c.faults.prolongFlushes(p.node)
	}
	if c.Now.Mono >= p.prolongedUntil || c.Now.Mono < p.stalledUntil || p.diskFaulty {
		return false
	}
	i := slices.IndexFunc(steps, func(s broker.Step) bool {
		return startsFlush(s) && slices.Contains(steps, turnOf(s.Set.ID)) && p.view(s.Set.ID) != nil
	})
	if i < 0 || p.diskNearlyFull() {
		return false
	}
	id := steps[i].Set.ID
	event := "prolonged flush without a sync"
	p.stepWithHook(steps[i], func(op vfs.Op) {
		event = ""
		replica := p.b.Set().Replica(id)
		end := replica.View().End
		p.b.Step(turnOf(id))
		if replica.View().End > end {
			event = "append inside a " + flushKind(op)
		}
	})
	if event == "" {
		return true
	}
	c.Count(event)
	if c.Seen[event] <= maxFlushChecks {
		c.After(2*time.Millisecond, func() { p.checkFlushed(id) })
	}
	return true
}

func (n *node) diskNearlyFull() bool {
	_, free, err := n.fs.Space(dataDir)
	return err != nil || free < 1<<20
}

func flushKind(sync vfs.Op) string {
	switch {
	case sync.Kind == vfs.OpSyncVolume:
		return "merged flush"
	case strings.Contains(sync.Name, "/journal-"):
		return "journal round"
	}
	return "single flush"
}

// checkFlushed verifies that a power cut would now leave what a replica reports as flushed.
// After a real one, the other replicas would hide the loss.
func (p *process) checkFlushed(id wire.PartitionID) {
	c, v := p.c, p.view(id)
	if p.dead || v == nil || p.diskFaulty || p.node == c.faults.rotten {
		return
	}
	end, found := p.recoveredEnd(p.fs.Crash(vfs.CrashNone), id)
	if !found {
		return
	}
	c.Count("flushed offset checked")
	if end >= v.Flushed {
		return
	}
	// The view lags behind a truncation.
	if written, _ := p.recoveredEnd(p.fs.Clone(), id); written > end {
		c.Violate("%s: node %d reports the offsets below %d as flushed, but a power cut leaves %d", c.name(id), p.id, v.Flushed, end)
	}
}

// recoveredEnd recovers a replica in the first data directory of a copy of the disk.
func (p *process) recoveredEnd(fs *vfs.MemFS, id wire.PartitionID) (end wire.Offset, found bool) {
	fs.SetCapacity(0)
	dir, err := storage.OpenDir(fs, dataDir, storage.DirOptions{Node: p.id, Reserve: -1})
	if err != nil {
		p.c.Violate("node %d could not start after a power cut: %v", p.id, err)
		return 0, false
	}
	defer dir.Abandon()
	i := slices.IndexFunc(dir.Partitions(), func(f storage.FoundPartition) bool { return f.ID == id })
	if i < 0 {
		return 0, false
	}
	log, err := dir.OpenReplica(dir.Partitions()[i].Topic, id, storage.Options{}, false, p.now())
	if err != nil {
		p.c.Violate("%s: node %d could not recover it after a power cut: %v", p.c.name(id), p.id, err)
		return 0, false
	}
	return log.View().End(), true
}
