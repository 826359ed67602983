package checkpoint

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const RecopyEvery = time.Hour // unchanged group offsets, so that they do not expire

// An offsetCopier commits the group offsets of a checkpointer's base. The reconciler copies those of other topics.
type offsetCopier struct {
	k *Checkpointer
	// All offsets of these have been committed, except those in owed.
	base  standby.Topics
	links links
	owed  map[string][]wire.TopicID // by group, ids in the source

	committed standby.Topics // each topic as of the last base whose offsets all its groups have stored or refused

	refused                   []string // groups
	version                   int64    // of the record
	dueAt, recopyAt, copiedAt time.Duration
	problem                   error
}

func (c *offsetCopier) step(co *task.Coro) {
	k, r, now := c.k, c.k.r, c.k.s.Now().Mono
	if c.problem == nil {
		c.copiedAt = now
	}
	if k.base == nil || r.State != wire.MirrorRunning || now < c.dueAt {
		return
	}
	if now >= c.recopyAt || c.version != r.Version {
		c.base, c.version, c.recopyAt = standby.Topics{}, r.Version, now+RecopyEvery
	}
	c.dueAt = now + time.Second
	var refused []string
	unsettled := c.due(k.base.Topics, k.copies().links)
	c.problem = commitOffsets(co, r, k.base.Number, unsettled, func(group string, stored bool) {
		delete(unsettled, group)
		if stored {
			delete(c.owed, group)
		} else {
			refused = append(refused, group)
		}
	})
	c.noteCommitted(maps.Keys(unsettled))
	if c.problem == nil {
		c.refused = refused
	}
}

// noteCommitted follows an attempt to commit what was due. A group that has failed holds back only its own topics.
func (c *offsetCopier) noteCommitted(failed iter.Seq[string]) {
	next := c.base.Fork()
	for group := range failed {
		for _, id := range c.owed[group] {
			next.Put(id, c.committed.Find(id))
		}
	}
	c.committed = next
}

// limitTrims lowers the bounds of a copy of t to where its logs began in the committed base, and reports whether any
// was higher. A promotion without a cut keeps the committed offsets, so the groups may still need the records from there on.
func (c *offsetCopier) limitTrims(t *standby.Topic, bounds []fetch.Bound) (waits bool) {
	committed := c.committed.Find(t.Topic)
	for n := range bounds {
		var start wire.Offset
		if committed != nil && committed.Local == t.Local {
			start = committed.End(int32(n)).Start
		}
		if bounds[n].Trim > start {
			bounds[n].Trim, waits = start, true
		}
	}
	return waits
}

// due returns, by group, the offsets that may differ from the committed ones. They stay due until the group leaves owed.
func (c *offsetCopier) due(base standby.Topics, linked links) map[string][]wire.GroupOffset {
	if c.owed == nil {
		c.owed = map[string][]wire.TopicID{}
	}
	for _, id := range cut.Distinct(append(base.Changed(c.base), changedLinks(linked, c.links)...)) {
		old, oldLink, t, l := c.base.Find(id), cow.Get(c.links, id), base.Find(id), cow.Get(linked, id)
		for _, p := range cmp.Or(t, new(standby.Topic)).Groups {
			if !slices.Equal(appendOffsets(nil, l, t, p.Group), appendOffsets(nil, oldLink, old, p.Group)) {
				c.owed[p.Group] = append(c.owed[p.Group], id)
			}
		}
	}
	c.base, c.links = base, linked
	all := map[string][]wire.GroupOffset{}
	for group, topics := range c.owed {
		var offsets []wire.GroupOffset
		c.owed[group] = slices.DeleteFunc(cut.Distinct(topics), func(id wire.TopicID) bool {
			before := len(offsets)
			offsets = appendOffsets(offsets, cow.Get(linked, id), base.Find(id), group)
			return len(offsets) == before
		})
		if len(offsets) == 0 {
			delete(c.owed, group)
		} else {
			all[group] = offsets
		}
	}
	return all
}

// appendOffsets appends those that a group gets in a copy. l and t may be nil.
func appendOffsets(all []wire.GroupOffset, l *meta.Link, t *standby.Topic, group string) []wire.GroupOffset {
	if t == nil || l == nil || l.Topic.ID != t.Local || t.Group(group) == nil {
		return all
	}
	for _, o := range t.Group(group).Offsets {
		if n := o.ID.Partition; int(n) < len(l.Topic.States) {
			o.ID, o.Epoch = t.Copy(n), wire.NoEpoch
			o.Offset, o.Metadata = state.Clip(o.Offset, o.Metadata, t.End(n).End)
			all = append(all, o)
		}
	}
	return all
}

// groupOffsets returns the base's offsets in the copies, by group.
func (k *Checkpointer) groupOffsets() map[string][]wire.GroupOffset {
	return new(offsetCopier).due(k.base.Topics, k.copies().links)
}

// covered yields the mirror's topics that are in the base.
func (k *Checkpointer) covered() iter.Seq2[meta.Link, *standby.Topic] {
	return func(yield func(meta.Link, *standby.Topic) bool) {
		for _, l := range k.links() {
			if t := k.base.For(l.Source, l.Topic.ID); t != nil && !yield(l, t) {
				return
			}
		}
	}
}

// commitOffsets commits offsets of a base. It calls settled for each group that has stored or refused them.
func commitOffsets(co *task.Coro, r *upstream.Instance, base int64, offsets map[string][]wire.GroupOffset, settled func(group string, stored bool)) error {
	return host.Each(co, slices.Sorted(maps.Keys(offsets)), func(co *task.Coro, group string) error {
		if r.Stopped {
			return host.ErrWait
		}
		req := &wire.OffsetCommitRequest{
			Group: group, Generation: -1, Offsets: offsets[group], Order: r.CommitOrder(base),
		}
		err := co.Wait(func(done func(error)) { r.CallCoordinator(wire.GroupCoordinator, group, req, done) })
		if err == nil || wire.CodeOf(err) == wire.CodeGroupNotEmpty { // local members keep their own offsets
			settled(group, err == nil)
			return nil
		}
		return host.About(fmt.Sprintf("offsets of group %q", group), err)
	})
}
