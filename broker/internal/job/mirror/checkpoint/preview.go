package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// LossWithoutCut is what a forced promotion costs a topic that is in no cut.
const LossWithoutCut = "its pending delayed records, and perhaps parts of its last transactions and the output of work that groups have committed"

// Preview is the checkpointer's part of reconcile.PreviewForced.
func (k *Checkpointer) Preview(co *task.Coro, in *upstream.Instance) (t mirrorcheck.Takeover) {
	x := recovery{k, in}
	topics := x.topics()
	if newest := k.base.Newest(); newest > k.base.Time {
		t.Losses = append(t.Losses, fmt.Sprintf("the commits, schedules and cancellations since the cut of %s, and in what is held back, at most since that of %s, %v ago",
			formatTime(newest), formatTime(k.base.Time), k.Age()))
	} else if len(topics) > 0 {
		t.Losses = append(t.Losses, fmt.Sprintf("the commits, schedules and cancellations since the cut of %s, %v ago",
			formatTime(k.base.Time), k.Age()))
	}
	if held := k.held(); held != "" {
		t.Losses = append(t.Losses, "more of what is "+held)
	}
	for _, l := range k.links() {
		if k.base.For(l.Source, l.Topic.ID) == nil {
			why := cmp.Or(k.why(), "it is new, far behind, or a copy of a copy")
			t.Losses = append(t.Losses, fmt.Sprintf("topic %s is in no cut (%s): %s", l.Topic.Name, why, LossWithoutCut))
		}
	}
	t.Losses = append(t.Losses, x.previewPages(co, topics)...)
	routed := map[wire.TopicID]bool{}
	for _, r := range coordinators.DelayRoutes(k.s.Image()) {
		routed[r.Target] = true
	}
	for _, topic := range topics {
		x.previewTopic(co, topic, &t)
		if topic.at.Routed && !routed[topic.Topic.ID] {
			t.Warnings = append(t.Warnings, "the source has a delay topic for "+topic.Topic.Name+", and this cluster has none")
		}
		if topic.at.Undrainable {
			t.Warnings = append(t.Warnings, "a planned promotion leaves the records in a delay topic for "+topic.Topic.Name+
				" in the source until the failback, unless the mirror's user gets alter-configs on that delay topic")
		}
	}
	if err := k.s.CheckMembers(co, slices.Sorted(maps.Keys(k.groupOffsets()))); err != nil {
		t.Warnings = append(t.Warnings, err.Error())
	}
	return t
}

func formatTime(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339Nano) }

// previewPages describes the base's delayed records whose pages this cluster has lost.
func (x recovery) previewPages(co *task.Coro, topics []recoveryTopic) (losses []string) {
	base, pages := x.k.base, pageSync{pageCopier: new(pageCopier), k: x.k, r: x.r}
	if err := pages.list(co); err != nil {
		return []string{"perhaps delayed records, whose copies could not be listed: " + err.Error()}
	}
	if x.k.base != base { // its pages may have been dropped
		return nil
	}
	for _, t := range topics {
		lost := 0
		for _, p := range t.at.Pending {
			for _, s := range t.at.Spans(p) {
				if !pages.held[delay.PageID{Target: t.at.Copy(p.Partition), Number: p.CopyNumber(s)}] {
					lost += int(s.Count)
				}
			}
		}
		if lost > 0 {
			losses = append(losses, fmt.Sprintf("%d of the delayed records of %s, which @delays in this cluster has lost", lost, t.Topic.Name))
		}
	}
	return losses
}

func (x recovery) previewTopic(co *task.Coro, topic recoveryTopic, t *mirrorcheck.Takeover) {
	name := topic.Topic.Name
	if topic.at.Hidden {
		t.Losses = append(t.Losses, hiddenDelays(name))
	}
	tails, err := x.scan(co, topic)
	if err != nil {
		t.Warnings = append(t.Warnings, fmt.Sprintf("a forced promotion would wait for topic %s: %v", name, err))
		return
	}
	for n, tail := range tails {
		if tail.Refills {
			t.Losses = append(t.Losses, fmt.Sprintf("the group offsets in %s/%d, which a rewind has emptied", name, n))
		}
		if end := topic.at.Refilled(int32(n)).End; tail.End < end {
			t.Losses = append(t.Losses, fmt.Sprintf("offsets %d to %d of %s/%d, which have not been copied again yet", tail.End, end-1, name, n))
		}
		if tail.Next < tail.End {
			t.Losses = append(t.Losses, fmt.Sprintf("offsets %d to %d of %s/%d, which would go to quarantine", tail.Next, tail.End-1, name, n))
		}
	}
}
