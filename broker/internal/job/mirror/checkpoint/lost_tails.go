package checkpoint

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// withoutLostTails returns a base whose topics end where their copies have since been rewound to. Group
// offsets and queue states are clipped to those ends when they are used. The stored base stays as it was.
// The topics that it shares with clean need no look.
func withoutLostTails(base *standby.Cut, clean standby.Topics, image *coord.Image) *standby.Cut {
	tails := meta.LostTails(image)
	if base == nil || len(tails) == 0 || mem.Mutant("cut keeps a lost tail") {
		return base
	}
	next := *base
	next.Topics = base.Fork()
	for _, id := range base.Changed(clean) {
		t := base.Find(id)
		if t == nil {
			continue
		}
		for _, tail := range tails[t.Local] {
			if t.Version <= tail.Version {
				next.Put(id, clipped(*next.Find(id), tail.Ranges))
			}
		}
	}
	return &next
}

func clipped(t standby.Topic, ranges []meta.LostRange) *standby.Topic {
	if !t.Rewound() {
		t.Shared = t.Ends
	}
	t.Ends, t.Shared = slices.Clone(t.Ends), slices.Clone(t.Shared)
	clip := func(e *cut.End, to wire.Offset) {
		e.Start, e.Stable, e.End = min(e.Start, to), min(e.Stable, to), min(e.End, to)
	}
	for _, lost := range ranges {
		if int(lost.Partition) < len(t.Ends) {
			clip(&t.Ends[lost.Partition], lost.From)
			clip(&t.Shared[lost.Partition], lost.Shared)
		}
	}
	return &t
}

// followLostTails is for a new version of the record, since each rewind comes with one.
func (k *Checkpointer) followLostTails() {
	tails := meta.LostTails(k.s.Image())
	k.base = withoutLostTails(k.base, standby.Topics{}, k.s.Image())
	c := k.copies()
	var rewound []standby.Copy
	for _, l := range c.cache.Links {
		if tails[l.Topic.ID] != nil {
			rewound = append(rewound, standby.Copy{Source: l.Source, Local: l.Topic.ID})
		}
	}
	c.view, c.stale = c.view.With(rewound...), cut.SetOf(changedLinks(c.links, links{})...)
	if k.base != nil {
		c.followBase(k.base.Topics)
	}
}

// checkLineage refuses a cut from after a loss in the source while a copy still has the lost
// records. That copy would seem to have reached the cut.
func (t *poller) checkLineage(co *task.Coro, r *upstream.Instance, c *standby.Cut) error {
	var changed []*standby.Topic
	for _, id := range c.Changed(t.k.base.Topics) {
		old, topic := t.k.base.Find(id), c.Find(id)
		if topic != nil && (old == nil || old.Lineage != topic.Lineage) && t.compared[topic.Local] != topic.Lineage {
			changed = append(changed, topic)
		}
	}
	unavailable := map[wire.TopicID]string{}
	err := host.Each(co, changed, func(co *task.Coro, topic *standby.Topic) error {
		l, linked := meta.LinkOf(t.k.s.Image(), r.Name, topic.Name)
		if !linked || l.Topic.ID != topic.Local {
			return nil
		}
		_, forks, err := verify.CopyForks(co, r, l)
		if err != nil && c.Len() > 1 { // the others need not wait
			unavailable[topic.Topic] = topic.Name
			return nil
		}
		if err != nil || slices.ContainsFunc(forks, func(f verify.Fork) bool { return f.Differs }) {
			return host.About("topic "+topic.Name, cmp.Or(err, errors.New("the copy has records that the source has lost")))
		}
		if r != t.k.r { // it may have been rewound since its progress was noted
			return host.ErrWait
		}
		t.compared[topic.Local] = topic.Lineage
		return nil
	})
	c.LeaveOut(unavailable, "its copy cannot be compared with the source, which may have lost records")
	return err
}
