package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/internal/mirrorcheck"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

const lossWithoutCut = "its pending delayed records, and perhaps parts of its last transactions"

// previewTakeover is the dry run of a forced promotion. It does not need the source.
func previewTakeover(co *task.Coro, s *host, rec record) (t mirrorcheck.Takeover) {
	if rec.state >= wire.MirrorPromoting {
		return t
	}
	image := s.Image()
	status := gather(co, s, image, rec)
	switch store := image.Partition(storePartition); {
	case rec.FromKafka():
		for _, d := range doubtsOf(image, rec) {
			t.Warnings = append(t.Warnings, d.String())
		}
	case !rec.takesCuts(image) || store == nil:
		t.Losses = []string{"there is no cut, so each topic loses " + lossWithoutCut}
	case store.Leader == wire.NoNode:
		t.Warnings = []string{"@mirrors has no leader, so a forced promotion would wait, unless it has --no-cut"}
	default:
		if _, err := askPeer(co, s, store.Leader, actPreview, order{Mirror: rec.Name, Version: rec.version}, &t); err != nil {
			t.Warnings = []string{"the cut could not be examined: " + err.Error()}
		}
	}
	t.Losses = abridge(append(uncopied(&status), t.Losses...))
	t.Warnings = abridge(append(accessWarnings(image, rec, s.Logins), t.Warnings...))
	return t
}

func abridge(texts []string) []string {
	if more := len(texts) - maxBlockers; more > 0 {
		return append(texts[:maxBlockers], fmt.Sprint("and ", more, " more"))
	}
	return texts
}

func uncopied(m *wire.MirrorStatus) []string {
	switch records, millis := m.Lag(); {
	case records < 0:
		return []string{"the records that have not been copied; their number is unknown"}
	case records > 0 || millis > 0:
		since := time.Duration(millis) * time.Millisecond
		return []string{fmt.Sprintf("the records that have not been copied: %d at the last contact, from up to %v ago", records, since)}
	}
	return nil
}

// preview is the keeper's part of previewTakeover.
func (k *keeper) preview(co *task.Coro, in *instance) (t mirrorcheck.Takeover) {
	x := landing{k, in}
	topics := x.topics()
	if len(topics) > 0 {
		t.Losses = append(t.Losses, fmt.Sprintf("the commits, schedules and cancellations since the cut of %s, %v ago",
			time.UnixMilli(k.base.Time).UTC().Format(time.RFC3339Nano), k.age()))
	}
	for _, l := range k.links() {
		if k.base.For(l.source, l.topic.ID) == nil {
			why := cmp.Or(k.why(), "it is new, far behind, or a copy of a copy")
			t.Losses = append(t.Losses, fmt.Sprintf("topic %s is in no cut (%s): %s", l.topic.Name, why, lossWithoutCut))
		}
	}
	t.Losses = append(t.Losses, x.previewPages(co, topics)...)
	routed := map[wire.TopicID]bool{}
	for _, r := range coordinators.DelayRoutes(k.s.Image()) {
		routed[r.Target] = true
	}
	for _, topic := range topics {
		x.previewTopic(co, topic, &t)
		if topic.at.Routed && !routed[topic.topic.ID] {
			t.Warnings = append(t.Warnings, "the source has a delay topic for "+topic.topic.Name+", and this cluster has none")
		}
		if topic.at.Undrainable {
			t.Warnings = append(t.Warnings, "a planned promotion leaves the records in a delay topic for "+topic.topic.Name+
				" in the source until the failback, unless the mirror's user gets alter-configs on that delay topic")
		}
	}
	if err := k.s.checkMembers(co, slices.Sorted(maps.Keys(k.groupOffsets()))); err != nil {
		t.Warnings = append(t.Warnings, err.Error())
	}
	return t
}

// previewPages describes the base's delayed records whose pages this cluster has lost.
func (x landing) previewPages(co *task.Coro, topics []landingTopic) (losses []string) {
	base, pages := x.k.base, pageSync{new(pageCopier), x.k, x.r}
	if err := pages.list(co); err != nil {
		return []string{"perhaps delayed records, whose copies could not be listed: " + err.Error()}
	}
	if x.k.base != base { // its pages may have been dropped
		return nil
	}
	for _, t := range topics {
		lost := 0
		for _, p := range t.at.Parts {
			for _, s := range t.at.Pending(p) {
				if !pages.held[delay.PageID{Target: t.at.Copy(p.Partition), Number: p.CopyNumber(s)}] {
					lost += int(s.Count)
				}
			}
		}
		if lost > 0 {
			losses = append(losses, fmt.Sprintf("%d of the delayed records of %s, which @delays in this cluster has lost", lost, t.topic.Name))
		}
	}
	return losses
}

func (x landing) previewTopic(co *task.Coro, topic landingTopic, t *mirrorcheck.Takeover) {
	name := topic.topic.Name
	if topic.at.Hidden {
		t.Losses = append(t.Losses, hiddenDelays(name))
	}
	tails, err := x.scan(co, topic)
	if err != nil {
		t.Warnings = append(t.Warnings, fmt.Sprintf("a forced promotion would wait for topic %s: %v", name, err))
		return
	}
	for n, tail := range tails {
		if tail.Next < tail.End {
			t.Losses = append(t.Losses, fmt.Sprintf("offsets %d to %d of %s/%d, which would go to quarantine", tail.Next, tail.End-1, name, n))
		}
	}
}
