package checkpoint

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// withoutLostTails returns a base whose topics end where their copies have since been rewound to. Group
// offsets and queue states are clipped to those ends when they are used. The stored base stays as it was.
func withoutLostTails(base *standby.Cut, tails map[wire.TopicID][]meta.LostTail) *standby.Cut {
	if base == nil || len(tails) == 0 || mem.Mutant("cut keeps a lost tail") {
		return base
	}
	next := *base
	next.Topics = slices.Clone(base.Topics)
	for i, t := range base.Topics {
		for _, tail := range tails[t.Local] {
			if t.Version <= tail.Version {
				next.Topics[i] = clipped(*next.Topics[i], tail.Ranges)
			}
		}
	}
	return &next
}

func clipped(t standby.Topic, ranges []meta.LostRange) *standby.Topic {
	t.Ends, t.Rewound = slices.Clone(t.Ends), true
	for _, lost := range ranges {
		if int(lost.Partition) < len(t.Ends) {
			e := &t.Ends[lost.Partition]
			e.Start, e.Stable, e.End = min(e.Start, lost.From), min(e.Stable, lost.From), min(e.End, lost.From)
		}
	}
	return &t
}

// followLostTails is for a new version of the record, since each rewind comes with one.
func (k *Checkpointer) followLostTails() {
	tails := meta.LostTails(k.s.Image())
	k.base, k.progress = withoutLostTails(k.base, tails), maps.Clone(k.progress)
	maps.DeleteFunc(k.progress, func(id wire.PartitionID, _ standby.Progress) bool { return tails[id.Topic] != nil })
}

// checkLineage refuses a cut from after a loss in the source while a copy still has the lost
// records. That copy would seem to have reached the cut.
func (t *poller) checkLineage(co *task.Coro, r *upstream.Instance, c *standby.Cut) error {
	changed := slices.DeleteFunc(slices.Clone(c.Topics), func(topic *standby.Topic) bool {
		old := t.k.base.Find(topic.Topic)
		return old != nil && old.Lineage == topic.Lineage || t.compared[topic.Local] == topic.Lineage
	})
	unavailable := map[wire.TopicID]string{}
	err := host.Each(co, changed, func(co *task.Coro, topic *standby.Topic) error {
		l, linked := meta.LinkOf(t.k.s.Image(), r.Name, topic.Name)
		if !linked || l.Topic.ID != topic.Local {
			return nil
		}
		_, forks, err := verify.CopyForks(co, r, l)
		if err != nil && len(c.Topics) > 1 && t.k.s.Image().Level() >= feature.PartialCuts { // the others need not wait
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
	if len(unavailable) > 0 {
		maps.Copy(unavailable, c.Unavailable)
		c.Unavailable = unavailable
		c.Topics = slices.DeleteFunc(c.Topics, func(t *standby.Topic) bool { return unavailable[t.Topic] != "" })
	}
	return err
}
