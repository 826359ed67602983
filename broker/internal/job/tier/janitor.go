package tier

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// A janitor checks the store's settings at start, and on the controller purges
// deleted topics. A pointer outlives its topic until the objects are gone.
type janitor struct {
	tier    *Tier
	task    *work.Task
	reached bool           // the store has answered
	seen    *coord.Image   // nil unless this broker is the controller
	orphans []wire.TopicID // are deleted, and may have pointers

	retained atomic.Pointer[error]             // why the bucket keeps objects of a deleted topic; nil if it does not
	retries  map[wire.PartitionID]purgeAttempt // for those

	submitting atomic.Bool // a command of catchUp is in flight
	examined   syncmap.Map // the ids of the topics that need no more of missedChange
	postponed  syncmap.Map // by topic id, the monotonic time at which to repeat a change that failed
}

// A purgeAttempt says when and where the purge of a deleted partition continues.
type purgeAttempt struct {
	at          time.Duration
	heads, data objstore.VersionSweep
}

const purgeEvery = time.Second

func (j *janitor) start(t *Tier) {
	j.tier, j.task = t, t.admin.NewTask(j.run)
	if t.Store != nil {
		j.task.Wake()
	}
}

func (j *janitor) run() {
	t, pause := j.tier, purgeEvery
	if t.Store == nil && !awaitsCatchUp(t.Image()) {
		return
	}
	defer func() { j.task.WakeAt(t.Now().Mono + pause) }()
	err := j.probe()
	if image := t.Image(); err == nil && t.IsController() {
		if err = j.catchUp(); t.Store != nil {
			err = errors.Join(err, j.purgeDeleted(image))
		}
	} else {
		j.seen = nil
	}
	if err != nil {
		pause = maxBackoff
		t.fail(wire.PartitionID{}, err)
	}
}

func (j *janitor) probe() error {
	if j.reached || j.tier.Store == nil {
		return nil
	}
	for _, err := range j.tier.Store.List(j.tier.ctx, j.tier.dataPrefix(wire.PartitionID{})) {
		if err != nil {
			return err
		}
	}
	j.reached = true
	return nil
}

// orphanedPointers returns those of deleted topics.
func (j *janitor) orphanedPointers(image *coord.Image) (items []coord.Item) {
	for key := range image.ChangedKeys(j.seen, table) {
		j.orphans = append(j.orphans, partitionOf(key).Topic)
	}
	for before, after := range image.TopicChanges(j.seen) {
		if after == nil {
			j.orphans = append(j.orphans, before.ID)
		}
	}
	slices.Sort(j.orphans)
	j.orphans = slices.DeleteFunc(slices.Compact(j.orphans), func(id wire.TopicID) bool { return image.TopicByID(id) != nil || !HasObjects(image, id) })
	j.seen = image
	for _, id := range j.orphans {
		items = slices.AppendSeq(items, image.Items(table, fmt.Sprintf("%d-", id)))
	}
	return items
}

func (j *janitor) purgeDeleted(image *coord.Image) (err error) {
	var put coord.Put
	now, waiting := j.tier.Now().Mono, j.retries
	j.retries = map[wire.PartitionID]purgeAttempt{}
	for _, item := range j.orphanedPointers(image) {
		id := partitionOf(item.Key)
		ptr, _ := lookup(image, id)
		attempt := waiting[id]
		if now < attempt.at {
			j.retries[id] = attempt
			continue
		}
		_, restores := image.Imported(id.Topic)
		failure := j.tier.purge(ptr.topic, id, restores, &attempt)
		if errors.Is(failure, objstore.ErrRetained) || errors.Is(failure, objstore.ErrFenced) {
			attempt.at = now + j.tier.PurgeInterval // a lock may last for years, and must not hold up other topics
			j.retries[id] = attempt
			j.retained.Store(&failure)
			continue
		} else if err = failure; err != nil {
			break
		}
		put.Ops = append(put.Ops, coord.Op{Table: table, Key: item.Key, Delete: true, Expect: item.Version})
		if len(put.Ops) == coord.MaxBatch {
			break
		}
	}
	if len(put.Ops) > 0 {
		j.tier.Submit(put, func(coord.Result, error) {}) // the next run repeats it if need be
	} else if err == nil && len(j.retries) == 0 {
		j.retained.Store(nil)
	}
	return err
}

// purge deletes all objects of a partition, the heads first, so that no restore
// finds it half deleted.
func (t *Tier) purge(topic string, id wire.PartitionID, restores int64, attempt *purgeAttempt) error {
	heads, data, all := t.headPrefix(topic, id), t.dataPrefix(id), func(string) bool { return true }
	for _, prefix := range []string{heads, data} {
		if err := t.deleteOwned(prefix, t.fence(topic, id, restores)); err != nil {
			return fmt.Errorf("delete the objects of topic %s: %w", topic, err)
		}
	}
	if !t.deletesVersions() {
		return nil
	}
	err := cmp.Or(t.Store.DeleteVersions(t.ctx, heads, &attempt.heads, all), t.Store.DeleteVersions(t.ctx, data, &attempt.data, all))
	if err != nil {
		return fmt.Errorf("the deleted topic %s: %w", topic, err)
	}
	return nil
}

// deleteOwned deletes everything under prefix, unless a later owner has claimed it.
func (t *Tier) deleteOwned(prefix string, fence objstore.Fence) error {
	for more := true; more; {
		var keys []string
		for o, err := range t.Store.List(t.ctx, prefix) {
			if err != nil {
				return err
			}
			if keys = append(keys, o.Key); len(keys) == sweepObjects {
				break
			}
		}
		if err := fence.Check(t.ctx); err != nil {
			return err
		}
		for _, key := range keys {
			if err := t.delete(key); err != nil {
				return err
			}
		}
		more = len(keys) == sweepObjects
	}
	return t.Store.AbortUploads(t.ctx, prefix, func(string) bool { return true })
}
