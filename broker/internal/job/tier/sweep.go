package tier

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	sweepEvery = 2 * time.Second
	// sweepObjects bounds the deletions between two uploads.
	sweepObjects = 256
	// lateWrites is for how long after a write to the store a leader may learn that its epoch had ended.
	// One that is cut off for longer fails its commits.
	lateWrites = time.Minute
	// maxLateSweeps bounds the attempts of a deposed leader.
	maxLateSweeps = 16
)

// A sweepState says when a partition's unreferenced objects are deleted next.
type sweepState struct {
	due    bool
	full   bool // a failed upload may have left objects at any offset
	failed bool
	next   time.Duration
	late   int // attempts since the epoch has ended
}

// sweepWaits puts a sweep of all objects in line, unless a purge or the end of a failure depends on it.
func (a *archiver) sweepWaits(ptr pointer, now mem.Now) bool {
	s := &a.sweeping
	if !s.due || !s.full || s.failed || now.Mono < s.next {
		return false
	}
	return int64(min(a.PurgeDue(a.id), ptr.start)) <= a.purging.before.Load() && !a.mayScan()
}

// sweep deletes what ptr, whose head is written, no longer needs. A failure does
// not hold up the uploads. epoch is the partition's leader epoch in the image of ptr.
func (a *archiver) sweep(ptr pointer, epoch wire.Epoch, now mem.Now) {
	s := &a.sweeping
	if !s.due || now.Mono < s.next {
		return
	}
	// A later owner that has not claimed the partition yet will start from this head.
	var more, undecided bool
	err := a.fence(ptr.topic, a.id, a.restores).Check(a.ctx)
	if err == nil {
		more, undecided, err = a.sweepData(ptr, epoch)
	}
	if err == nil {
		err = a.deleteAll(a.headPrefix(ptr.topic, a.id), func(key string) bool { return hasSuffix(key, headSuffix) && key < a.headKey }, s.full)
	}
	switch {
	case err != nil && epoch > a.epoch: // the successor may have deleted ptr's manifest
	case err != nil:
		s.failed, s.next = true, now.Mono+maxBackoff
		a.failure.Store(&err)
		a.failing.Store(true)
		a.fail(a.id, fmt.Errorf("delete old objects: %w", err))
	case !more:
		*s = sweepState{full: undecided, next: now.Mono + sweepEvery}
	}
}

// sweepAfterEpoch deletes what a deposed leader may have written after its successor's sweep.
func (a *archiver) sweepAfterEpoch() {
	s, image, now := &a.sweeping, a.Image(), a.Now()
	p := image.Partition(a.id)
	_, restores := image.Imported(a.id.Topic)
	s.full = s.full || a.unflushed.edit != nil
	s.due = s.due || s.full || now.Mono < s.next+lateWrites
	if !s.due || !a.checked || p == nil || restores != a.restores || a.ctx.Err() != nil || s.full && !a.mayScan() {
		return
	}
	ptr, _ := lookup(image, a.id)
	newest, err := a.newestHead(ptr.topic, a.id)
	written := a.keyOfHead(ptr.topic, ptr.generation, 0) <= newest.Key && newest.Key < a.keyOfHead(ptr.topic, ptr.generation+1, 0)
	if err == nil && written && p.LeaderEpoch > a.epoch {
		a.headKey = newest.Key
		a.sweep(ptr, p.LeaderEpoch, now)
	}
	s.late++
	if s.due && s.late < maxLateSweeps {
		a.task.WakeAt(now.Mono + time.Duration(s.late)*sweepEvery)
	}
}

// sweepData deletes the data objects that neither ptr nor any later pointer refers
// to. An object enters the tree with the generation in its name or never, and only
// during the epoch in its name. So this is safe even on a deposed leader.
func (a *archiver) sweepData(ptr pointer, epoch wire.Epoch) (more, undecided bool, err error) {
	decided := func(key string) bool {
		n, ok := parseKey(key)
		open := ok && n.generation > ptr.generation && n.epoch >= epoch
		undecided = undecided || open
		return ok && !open
	}
	tree, deleted := referenceCheck{Tier: a.Tier, root: ptr.manifest}, 0
	for o, err := range a.Store.List(a.ctx, a.dataPrefix(a.id)) {
		if err != nil {
			return false, false, err
		}
		if n, _ := parseKey(o.Key); n.base > ptr.start && !a.sweeping.full {
			break
		}
		if !decided(o.Key) {
			continue
		}
		used, err := tree.refersTo(o.Key)
		if err == nil && !used {
			err = a.delete(o.Key)
			deleted++
		}
		if err != nil || deleted == sweepObjects {
			return true, false, err
		}
	}
	if a.sweeping.full {
		err = a.Store.AbortUploads(a.ctx, a.dataPrefix(a.id), decided)
	}
	return false, undecided, err
}

// A referenceCheck looks up keys in a tree. It keeps the last node of each level,
// so ascending keys read each page once.
type referenceCheck struct {
	*Tier
	root  ref
	keys  [2]string
	nodes [2]*node
}

func (c *referenceCheck) refersTo(key string) (bool, error) {
	key = owningKey(key)
	name, _ := parseKey(key)
	r, err := c.find(name.base, key)
	return r.key == key, err
}

// find descends to the first object that ends after an offset, but stops at a list with
// the given key. It returns the zero ref if there is neither.
func (c *referenceCheck) find(at wire.Offset, key string) (ref, error) {
	r := c.root
	for level := 0; r.key != key && r.kind == kindList; level++ {
		if c.keys[level] != r.key {
			n, err := c.getNode(r)
			if err != nil {
				return ref{}, err
			}
			c.keys[level], c.nodes[level] = r.key, n
		}
		children := c.nodes[level].children
		i := slices.IndexFunc(children, func(r ref) bool { return r.end > at })
		if i < 0 {
			return ref{}, nil
		}
		r = children[i]
	}
	return r, nil
}

func (t *Tier) delete(key string) error {
	err := t.Store.Delete(t.ctx, key)
	if err == nil {
		t.count.deleted.Add(1)
	}
	return err
}

// deleteAll deletes the dead objects under prefix, and optionally their unfinished uploads.
func (t *Tier) deleteAll(prefix string, dead func(key string) bool, uploads bool) error {
	for o, err := range t.Store.List(t.ctx, prefix) {
		if err == nil && dead(o.Key) {
			err = t.delete(o.Key)
		}
		if err != nil {
			return err
		}
	}
	if !uploads {
		return nil
	}
	return t.Store.AbortUploads(t.ctx, prefix, dead)
}
