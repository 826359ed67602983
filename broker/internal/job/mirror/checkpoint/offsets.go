package checkpoint

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

const RecopyEvery = time.Hour // unchanged group offsets, so that they do not expire

// An offsetCopier commits the group offsets of a checkpointer's base. The reconciler copies those of other topics.
type offsetCopier struct {
	k                         *Checkpointer
	copied                    map[string][]wire.GroupOffset // by group
	topics                    map[wire.TopicID]copiedTopic  // by local id; those that copied is made of
	refused                   []string                      // groups
	version                   int64                         // of the record, for copied
	dueAt, recopyAt, copiedAt time.Duration
	// All offsets of that base were committed under that setup; zero: some are missing.
	doneBase  int64
	doneUnder setup
	problem   error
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
		c.copied, c.version, c.recopyAt = nil, r.Version, now+RecopyEvery
	}
	c.dueAt = now + time.Second
	base, under := k.base.Number, k.setup()
	if c.copied != nil && base == c.doneBase && under == c.doneUnder {
		return
	}
	due := c.dueGroups(k.covered())
	offsets := offsetsOf(k.covered(), func(group string) bool { return due[group] })
	tried := slices.Collect(maps.Keys(offsets))
	c.doneUnder = setup{}
	if c.problem = commitOffsets(co, r, base, offsets, c.copied); c.problem != nil {
		c.copied = nil // some may have been stored
		return
	}
	for group := range due {
		delete(c.copied, group)
	}
	maps.Copy(c.copied, offsets)
	c.refused = slices.DeleteFunc(tried, func(group string) bool { return offsets[group] != nil })
	if len(c.refused) == 0 {
		c.doneBase, c.doneUnder = base, under
	}
}

// A copiedTopic is all that the offsets in one copy depend on.
type copiedTopic struct {
	parts      []*cut.Part
	partitions int
}

// dueGroups returns the groups whose offsets may differ from the copied ones. The caller must
// bring those up to date, or set copied to nil.
func (c *offsetCopier) dueGroups(covered iter.Seq2[meta.Link, *standby.Topic]) map[string]bool {
	if c.copied == nil {
		c.copied, c.topics = map[string][]wire.GroupOffset{}, nil
	}
	due, outdated := map[string]bool{}, c.topics
	add := func(t copiedTopic) {
		for _, p := range t.parts {
			if p.Kind == cut.GroupPart {
				due[p.Name] = true
			}
		}
	}
	c.topics = make(map[wire.TopicID]copiedTopic, len(outdated))
	for l, t := range covered {
		old, now := outdated[t.Local], copiedTopic{t.Parts, len(l.Topic.States)}
		c.topics[t.Local] = now
		if old.partitions == now.partitions && slices.Equal(old.parts, now.parts) {
			delete(outdated, t.Local)
		} else {
			add(now)
		}
	}
	for _, t := range outdated {
		add(t)
	}
	for _, group := range c.refused {
		due[group] = true
	}
	return due
}

// groupOffsets returns the base's offsets in the copies, by group.
func (k *Checkpointer) groupOffsets() map[string][]wire.GroupOffset {
	return offsetsOf(k.covered(), func(string) bool { return true })
}

func offsetsOf(covered iter.Seq2[meta.Link, *standby.Topic], wanted func(group string) bool) map[string][]wire.GroupOffset {
	all := map[string][]wire.GroupOffset{}
	for l, t := range covered {
		for _, p := range t.Parts {
			if p.Kind != cut.GroupPart || !wanted(p.Name) {
				continue
			}
			for _, o := range p.Offsets {
				if n := o.ID.Partition; int(n) < len(l.Topic.States) {
					o.ID, o.Epoch = t.Copy(n), wire.NoEpoch
					o.Offset, o.Metadata = state.Clip(o.Offset, o.Metadata, t.End(n).End)
					all[p.Name] = append(all[p.Name], o)
				}
			}
		}
	}
	return all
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

// commitOffsets commits those of a base's offsets that differ from old, and deletes the groups that refuse them.
func commitOffsets(co *task.Coro, r *upstream.Instance, base int64, offsets, old map[string][]wire.GroupOffset) error {
	return host.Each(co, slices.Sorted(maps.Keys(offsets)), func(co *task.Coro, group string) error {
		if r.Stopped {
			return host.ErrWait
		}
		if slices.Equal(offsets[group], old[group]) {
			return nil
		}
		req := &wire.OffsetCommitRequest{
			GroupMember: wire.GroupMember{Group: group, Generation: -1}, Offsets: offsets[group], Order: r.CommitOrder(base),
		}
		err := co.Wait(func(done func(error)) { r.CallCoordinator(wire.GroupCoordinator, group, req, done) })
		if wire.CodeOf(err) == wire.CodeGroupNotEmpty { // local members keep their own offsets
			delete(offsets, group)
			return nil
		}
		return host.About(fmt.Sprintf("offsets of group %q", group), err)
	})
}
