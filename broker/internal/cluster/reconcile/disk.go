package reconcile

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A disk is one data directory with its worker. It runs one batch of jobs at a
// time, removals first, so that a new topic can reuse a deleted topic's name.
// Only the reconciler's task changes its fields.
type disk struct {
	unreported atomic.Bool // see FailureUnreported

	dir       *storage.Dir
	queue     *work.Queue
	found     map[place]storage.FoundPartition // folders that predate this start
	batch     []*job
	running   bool
	deferred  idSet                  // to reconcile after the running batch
	undeleted map[wire.TopicID]error // topics whose files could not be removed

	stall stallWatch
}

// A place identifies a folder by its path, since its manifest may be damaged.
type place struct {
	topic     string
	partition int32
}

type action uint8

const (
	reopen  action = iota // recover an existing log
	create                // make an empty log
	replace               // move what is left of a log to the orphans, then create
	remove                // close a log and delete it
)

// A job belongs to the disk's worker while its batch runs.
type job struct {
	action action
	id     wire.PartitionID
	topic  *coord.Topic
	orphan string // a folder to move to the orphans first
	keep   bool   // see replica
	err    error
}

var errPanic = wire.Errorf(wire.CodeInternal, "internal error; see the broker's log")

func (r *Reconciler) addDisk(d *storage.Dir) {
	r.disks.Add(d, &disk{dir: d, queue: r.Work.NewQueue("replicas", 1, 3), found: map[place]storage.FoundPartition{}})
}

// AddDir offers the controller a new, empty directory that the replica set already has.
func (r *Reconciler) AddDir(d *storage.Dir) {
	r.post(func() {
		r.addDisk(d)
		r.added = append(r.added, coord.BrokerDir{ID: d.ID(), Path: d.Path(), Start: d.Start().Number})
	})
}

func (r *Reconciler) disk(id wire.UUID) *disk {
	for _, d := range r.disks.Values() {
		if d.dir.ID() == id {
			return d
		}
	}
	return nil
}

func (r *Reconciler) enqueue(d *disk, rep *replica, a action) {
	if d.running {
		d.deferred[rep.id] = true
		return
	}
	if a != remove {
		rep.topic = r.image.TopicByID(rep.id.Topic)
	}
	j := &job{action: a, id: rep.id, topic: rep.topic, keep: a == remove && rep.keep}
	if a == remove || a == replace {
		at := place{rep.topic.Name, rep.id.Partition}
		if found := d.found[at]; found.Err != nil || a == replace {
			j.orphan = found.Path
		}
		delete(d.found, at)
	}
	rep.disk, rep.busy = d, true
	d.batch = append(d.batch, j)
}

func (r *Reconciler) startBatch(d *disk) {
	if d.running || len(d.batch) == 0 {
		return
	}
	d.running, d.deferred = true, idSet{}
	batch, level := d.batch, r.image.Level()
	d.queue.Submit(func() { // never full: it holds one batch, one sweep and one move at most
		r.removeLogs(d.dir, batch)
		r.parallel(len(batch), func(i int) {
			if j := batch[i]; j.action != remove && j.err == nil {
				j.err = r.onDisk(d.dir, func() error { return r.openLog(d.dir, j, level) })
			}
		})
		r.saveInventory(d.dir, batch)
		r.post(func() { r.finishBatch(d) })
	}, nil)
}

// saveInventory records the logs that a batch has opened, before they get a role.
// Until the registration, the old inventory is still needed to tell which are lost.
func (r *Reconciler) saveInventory(dir *storage.Dir, batch []*job) {
	opened := slices.DeleteFunc(slices.Clone(batch), func(j *job) bool { return j.action == remove || j.err != nil })
	if len(opened) == 0 || r.Epoch() == 0 {
		return
	}
	err := r.onDisk(dir, func() error { return r.Set.SaveInventory(dir) })
	for _, j := range opened {
		j.err = err
	}
}

func (r *Reconciler) finishBatch(d *disk) {
	for _, j := range d.batch {
		rep := r.replicas[j.id]
		rep.busy, r.dirty[j.id] = false, true
		if j.action != remove {
			r.opened(rep, j.err)
			continue
		}
		*rep = replica{id: j.id, topic: j.topic}
		if j.err != nil {
			if d.undeleted == nil {
				d.undeleted = map[wire.TopicID]error{}
			}
			d.undeleted[j.id.Topic] = j.err
		} else if storage.Shortage(d.undeleted[j.id.Topic]) {
			delete(d.undeleted, j.id.Topic)
		}
		if storage.Shortage(j.err) && r.image.TopicByID(j.id.Topic) == nil {
			rep.disk, rep.err = d, j.err // the next sweep tries again
			delete(r.dirty, j.id)
		}
	}
	maps.Copy(r.dirty, d.deferred)
	d.batch, d.deferred, d.running = nil, nil, false
}

// onDisk runs f, but gives up if the directory fails meanwhile. A panic fails
// only this operation.
func (r *Reconciler) onDisk(dir *storage.Dir, f func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			r.Log.Error("panic in the opening or removal of a partition", "err", fmt.Errorf("panic: %v", v), "stack", string(debug.Stack()))
			err = errPanic
		}
	}()
	return r.Set.OrFailed(dir, f)
}

func (r *Reconciler) openLog(dir *storage.Dir, j *job, level coord.Level) error {
	if r.Set.Replica(j.id) != nil {
		r.Set.Drop(j.id) // an interrupted replica, whose error is already reported
	}
	if err := r.MayOpen(); err != nil {
		return err
	}
	t := j.topic
	if err := dir.RaiseLevel(int(level)); err != nil {
		return err
	}
	return r.Set.Open(t.Name, j.id, dir, r.Settings(t), j.action != reopen, r.Now())
}

// removeLogs clears the folders of a batch's remove and replace jobs. Readers
// keep the files they have open; the directory's janitor unlinks the rest.
func (r *Reconciler) removeLogs(dir *storage.Dir, batch []*job) {
	jobs := slices.DeleteFunc(slices.Clone(batch), func(j *job) bool { return j.action != remove && j.action != replace })
	if len(jobs) == 0 {
		return
	}
	r.parallel(len(jobs), func(i int) {
		if j := jobs[i]; r.Set.Replica(j.id) != nil {
			if err := r.Set.Drop(j.id); err != nil {
				r.Log.Warn("a removed replica did not close cleanly", "topic", j.topic.Name, "part", j.id.Partition, "err", err)
			}
		}
	})
	err := r.onDisk(dir, func() error {
		var ids []wire.PartitionID
		for _, j := range jobs {
			if j.orphan != "" {
				if err := dir.Orphan(j.orphan); err != nil {
					return err
				}
			} else if j.keep {
				if err := r.quarantine(dir, j.topic.Name, j.id); err != nil {
					return err
				}
			}
			ids = append(ids, j.id)
		}
		if err := dir.Delete(ids...); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	for _, j := range jobs {
		j.err = err
	}
}

// unhealthy reports whether the directory has failed or is stalled.
func (d *disk) unhealthy(now time.Duration) bool {
	oldest, completed := d.dir.Waiting()
	return d.stall.observe(oldest, completed, now) || d.dir.Failed() != nil
}
