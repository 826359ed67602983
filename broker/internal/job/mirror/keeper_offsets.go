package mirror

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// An offsetCopier commits the group offsets of a keeper's base. The manager copies those of other topics.
type offsetCopier struct {
	k                         *keeper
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
	if k.base == nil || r.state != wire.MirrorRunning || now < c.dueAt {
		return
	}
	if now >= c.recopyAt || c.version != r.version {
		c.copied, c.version, c.recopyAt = nil, r.version, now+recopyEvery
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
func (c *offsetCopier) dueGroups(covered iter.Seq2[link, *standby.Topic]) map[string]bool {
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
		old, now := outdated[t.Local], copiedTopic{t.Parts, len(l.topic.States)}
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
func (k *keeper) groupOffsets() map[string][]wire.GroupOffset {
	return offsetsOf(k.covered(), func(string) bool { return true })
}

func offsetsOf(covered iter.Seq2[link, *standby.Topic], wanted func(group string) bool) map[string][]wire.GroupOffset {
	all := map[string][]wire.GroupOffset{}
	for l, t := range covered {
		for _, p := range t.Parts {
			if p.Kind != cut.GroupPart || !wanted(p.Name) {
				continue
			}
			for _, o := range p.Offsets {
				if n := o.ID.Partition; int(n) < len(l.topic.States) {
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
func (k *keeper) covered() iter.Seq2[link, *standby.Topic] {
	return func(yield func(link, *standby.Topic) bool) {
		for _, l := range k.links() {
			if t := k.base.For(l.source, l.topic.ID); t != nil && !yield(l, t) {
				return
			}
		}
	}
}

// commitOffsets commits those of a base's offsets that differ from old, and deletes the groups that refuse them.
func commitOffsets(co *task.Coro, r *instance, base int64, offsets, old map[string][]wire.GroupOffset) error {
	return each(co, slices.Sorted(maps.Keys(offsets)), func(co *task.Coro, group string) error {
		if r.stopped {
			return errWait
		}
		if slices.Equal(offsets[group], old[group]) {
			return nil
		}
		req := &wire.OffsetCommitRequest{
			GroupMember: wire.GroupMember{Group: group, Generation: -1}, Offsets: offsets[group], Order: r.commitOrder(base),
		}
		err := co.Wait(func(done func(error)) { r.CallCoordinator(wire.GroupCoordinator, group, req, done) })
		if wire.CodeOf(err) == wire.CodeGroupNotEmpty { // local members keep their own offsets
			delete(offsets, group)
			return nil
		}
		return about(fmt.Sprintf("offsets of group %q", group), err)
	})
}

// commitOrder keeps a slow commit from replacing one of a later base, or of a later version of the record.
func (r record) commitOrder(base int64) wire.CommitOrder {
	const baseBits = 30
	return wire.CommitOrder{
		Sender:   binary.LittleEndian.Uint64(r.id[:]) | 1,
		Sequence: uint64(r.version)<<baseBits | uint64(base)%(1<<baseBits),
	}
}

// cutTopic returns a topic's part in a cut's status, or nil.
func cutTopic(c *wire.MirrorCut, name string) *wire.MirrorCutTopic {
	i, ok := slices.BinarySearchFunc(c.Topics, name, func(t wire.MirrorCutTopic, name string) int { return cmp.Compare(t.Name, name) })
	if !ok {
		return nil
	}
	return &c.Topics[i]
}

// keeperCopiesOffsets reports whether the manager must leave a topic's offsets alone, since
// its own could be ahead of the cut.
func keeperCopiesOffsets(m *wire.MirrorStatus, topic string) bool {
	return m.State == wire.MirrorRunning && (m.Cut.Error == errNoKeeper.Error() || cutTopic(&m.Cut, topic) != nil)
}
