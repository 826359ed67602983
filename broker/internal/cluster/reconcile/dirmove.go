package reconcile

import (
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	moveStepBytes = 8 << 20
	// moveSlack is how far a throttled copy may make up for late timers.
	moveSlack = 100 * time.Millisecond
)

// A movePhase is a stage in the move of a replica between two local directories.
// The metadata decides which copy counts; both are kept until it has.
type movePhase uint8

const (
	copying    movePhase = iota // while the replica serves
	committing                  // the replica is closed, or the copy has failed
	clearing                    // decided: the new copy goes unless it counts
)

type dirMove struct {
	id     wire.PartitionID
	at     place
	to     *disk
	phase  movePhase
	p      *repl.Partition
	copy   *storage.Relocation
	copied atomic.Int64
	closed bool // the move has taken the replica out of service
	err    error
}

// A mover moves one replica at a time.
type mover struct {
	queue     *work.Queue
	timer     *work.Task
	wanted    idSet
	reopened  idSet      // closed by a move or a shortage, and without a role until their trust is settled
	leftovers []*dirMove // copies whose move a restart interrupted
	current   atomic.Pointer[dirMove]
	busy      bool // a job runs for it
	notBefore time.Duration
	sender    sender
	rate      atomic.Int64
}

func (r *Reconciler) initMover() {
	r.mover.queue, r.mover.wanted = r.Work.NewQueue("directory moves", 1, 2), idSet{}
	r.mover.reopened = idSet{}
	r.mover.timer = r.mover.queue.NewTask(r.Wake)
}

// SetMoveRate limits the bytes per second copied between directories; 0 lifts it.
func (r *Reconciler) SetMoveRate(rate int64) { r.mover.rate.Store(rate) }

// Copied returns the bytes of a replica that have reached its next directory.
func (r *Reconciler) Copied(id wire.PartitionID) int64 {
	if m := r.mover.current.Load(); m != nil && m.id == id {
		return m.copied.Load()
	}
	return 0
}

// secondCopy reports whether a folder found on d at startup is left from a move:
// the copy for one that is pending, or the source of one that is complete.
func (r *Reconciler) secondCopy(d *disk, found storage.FoundPartition, state *coord.Partition) bool {
	if found.Err != nil || state == nil {
		return false
	}
	dir, _ := state.Dir(r.self)
	same := func(other storage.FoundPartition) bool { return other.ID == found.ID && other.Err == nil }
	// After an election with loss, it may instead have records that no other has.
	return state.NextDir(r.self) == d.dir.ID() ||
		state.LossEpoch == 0 && r.disk(dir) != nil && slices.ContainsFunc(r.disk(dir).dir.Partitions(), same)
}

// keepSecondCopy keeps a folder until this process has registered. Up to then, the
// previous one's command to switch to it may still commit.
func (r *Reconciler) keepSecondCopy(d *disk, found storage.FoundPartition) {
	at := place{found.Topic, found.ID.Partition}
	d.found[at] = found
	r.mover.leftovers = append(r.mover.leftovers, &dirMove{id: found.ID, at: at, to: d, phase: clearing})
}

func (r *Reconciler) nextDir(id wire.PartitionID) wire.UUID {
	if state := r.image.Partition(id); state != nil {
		return state.NextDir(r.self)
	}
	return wire.UUID{}
}

// advanceMove takes the next step of the current move, or starts one.
func (r *Reconciler) advanceMove() {
	r.checkReopened()
	if r.mover.busy || !r.free(&r.mover.sender) {
		return
	}
	if r.mover.current.Load() == nil {
		r.mover.current.Store(r.nextMove())
	}
	switch m := r.mover.current.Load(); {
	case m == nil:
	case m.phase == committing:
		r.commitMove(m)
	case m.phase == clearing || !r.stillWanted(m):
		r.clearMove(m)
	case r.Now().Mono < r.mover.notBefore:
		r.mover.timer.WakeAt(r.mover.notBefore)
	default:
		r.copyMore(m)
	}
}

func (r *Reconciler) nextMove() *dirMove {
	if rest := r.mover.leftovers; len(rest) > 0 {
		r.mover.leftovers = rest[1:]
		return rest[0]
	}
	for _, id := range sorted(r.mover.wanted) {
		delete(r.mover.wanted, id) // reconcile asks again once the replica is open
		rep, to := r.replicas[id], r.disk(r.nextDir(id))
		if rep == nil || to == nil || rep.p == nil || rep.disk == to {
			continue
		}
		if m := (&dirMove{id: id, at: place{rep.topic.Name, id.Partition}, to: to, p: rep.p}); r.stillWanted(m) {
			m.copy = storage.NewRelocation(rep.disk.dir, to.dir, rep.topic.Name, id)
			return m
		}
	}
	return nil
}

func (r *Reconciler) stillWanted(m *dirMove) bool {
	rep := r.replicas[m.id]
	return r.phase != stopping && rep != nil && rep.p == m.p && !rep.busy && r.nextDir(m.id) == m.to.dir.ID()
}

// moveJob runs do on a queue, which has a place for it, and done in a later pass.
func (r *Reconciler) moveJob(q *work.Queue, m *dirMove, do func() error, done func(error)) {
	q.Submit(func() {
		err := r.onDisk(m.to.dir, do)
		r.post(func() {
			r.mover.busy = false
			done(err)
		})
	}, nil)
}

func (r *Reconciler) copyMore(m *dirMove) {
	limit, rate, began := int64(moveStepBytes), r.mover.rate.Load(), r.Now().Mono
	if rate > 0 {
		limit = min(limit, rate/8)
	}
	var copied, left int64
	r.mover.busy = true
	r.moveJob(r.mover.queue, m, func() (err error) {
		v := m.p.View()
		if err = v.Err; err == nil {
			copied, left, err = m.copy.Step(v.Log, limit)
			m.copied.Store(max(v.Log.Bytes()-left, 0))
		}
		return err
	}, func(err error) {
		if m.err = err; err != nil {
			m.phase = committing
			return
		}
		if rate > 0 {
			r.mover.notBefore = max(r.mover.notBefore, began-moveSlack) + time.Duration(copied)*time.Second/time.Duration(rate)
		}
		if left == 0 && r.stillWanted(m) {
			r.closeForMove(m)
		}
	})
}

// closeForMove lets the writes in flight commit, closes the replica and completes
// the copy. Clients retry until it is open again.
func (r *Reconciler) closeForMove(m *dirMove) {
	rep := r.replicas[m.id]
	r.stepDown(rep)
	rep.busy, r.mover.busy, m.closed, m.phase = true, true, true, committing
	m.p.Drain(drainTimeout, func() {
		r.moveJob(m.to.queue, m, func() error { return r.Set.Relocate(m.p, m.copy, r.Now()) }, func(err error) { m.err = err })
	})
}

// commitMove tells the controller the outcome, until the move is no longer
// pending. The replica then opens in the directory that the metadata names.
func (r *Reconciler) commitMove(m *dirMove) {
	cmd := coord.EndDirMove{Node: r.self, Epoch: r.Epoch(), ID: m.id, Dir: m.to.dir.ID(), Failed: m.err != nil}
	if state := r.image.Partition(m.id); state != nil {
		cmd.PartitionEpoch = state.PartitionEpoch
	}
	r.send(&r.mover.sender, cmd, func(err error) {
		if state := r.Coord.Image().Partition(m.id); err != nil || state != nil && state.NextDir(r.self) == cmd.Dir {
			return
		}
		if m.phase = clearing; m.err != nil {
			r.Log.Warn("a replica could not be moved and stays in its directory", "topic", m.at.topic, "part", m.id.Partition, "dir", m.to.dir.Path(), "err", m.err)
		}
		if rep := r.replicas[m.id]; m.closed {
			found := storage.FoundPartition{Topic: m.at.topic, ID: m.id}
			rep.disk.found[m.at], m.to.found[m.at] = found, found
			rep.p, rep.busy, r.dirty[m.id], r.mover.reopened[m.id] = nil, false, true, true
		}
	})
}

func (r *Reconciler) clearMove(m *dirMove) {
	keep := false
	if state := r.image.Partition(m.id); state != nil {
		dir, _ := state.Dir(r.self)
		keep = dir == m.to.dir.ID()
	}
	if !keep && m.to.found[m.at].ID == m.id {
		delete(m.to.found, m.at)
	}
	r.mover.busy = true
	r.moveJob(m.to.queue, m, func() error {
		if err := m.to.dir.ClearRelocation(); err != nil || keep || r.openIn(m) {
			return err
		}
		return m.to.dir.Delete(m.id)
	}, func(err error) {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.Log.Warn("the unused copy of a replica was not removed", "topic", m.at.topic, "part", m.id.Partition, "dir", m.to.dir.Path(), "err", err)
		}
		r.mover.current.Store(nil)
		r.dirty[m.id] = true
	})
}

// openIn reports whether the replica is open in the move's target directory. Its
// removal is then up to reconcile.
func (r *Reconciler) openIn(m *dirMove) bool {
	p := r.Set.Replica(m.id)
	return p != nil && p.Dir() == m.to.dir
}
