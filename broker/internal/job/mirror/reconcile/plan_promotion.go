package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// maxBlockers bounds the report of a dry run.
const maxBlockers = 100

// A promotionCheck is the dry run of a promotion. It takes the drain's checks, and goes on after each refusal.
type promotionCheck struct {
	drain
	blockers []string
}

// CheckPromotion covers spec.Topics, or without them the whole mirror.
func CheckPromotion(co *task.Coro, s *host.Host, spec wire.MirrorSpec) (blockers []string) {
	req := &wire.AlterMirrorRequest{Action: wire.MirrorPromote, Spec: spec}
	if len(spec.Topics) > 0 {
		req.Action = wire.MirrorPromoteTopics
	}
	h := &promotionCheck{blockers: []string{}}
	rec, _, err := meta.Altered(s.Image(), req, s.Keys)
	if err == nil && rec.State == wire.MirrorDraining {
		h.r = newDryRun(s, rec)
		defer h.r.Close()
		err = co.Steps(h.r.listSource, h.observe, h.check)
	}
	h.note(err)
	return h.blockers
}

// observe gives a partition's error a moment to pass, as it does while a new copy opens.
func (h *promotionCheck) observe(co *task.Coro) error {
	failing := func(p wire.MirrorPartition) bool { return p.Error != "" }
	for deadline := h.r.Now().Mono + 3*time.Second; ; co.Sleep(100 * time.Millisecond) {
		err := h.r.observe(co)
		if err != nil || !slices.ContainsFunc(h.r.status.Partitions, failing) || h.r.Now().Mono >= deadline {
			return err
		}
	}
}

func (h *promotionCheck) check(co *task.Coro) error {
	h.checkCopies()
	h.note(h.r.syncTopics(co))
	if !h.r.FromKafka() {
		h.note(h.r.syncDelayTopics(co))
		h.note(h.r.sealSource(co))
		h.note(h.r.copier().SyncAccess(co))
		h.note(h.checkDelays(co))
		_, _, err := h.r.groupMarks(co)
		return err
	}
	h.note(h.watchSource(co))
	if h.r.reconciler.still.marks != nil {
		h.note(h.syncTopics(co))
		h.note(h.checkStarts(co))
	}
	var groups []string
	for _, g := range h.groups {
		if g.unfit != nil {
			h.note(g.unfit)
			continue
		}
		groups = append(groups, g.name)
	}
	h.note(h.r.CheckMembers(co, groups))
	return access.KafkaCopier(h.r.copier()).Sync(co)
}

func (h *promotionCheck) note(err error) {
	if err != nil && len(h.blockers) < maxBlockers && !slices.Contains(h.blockers, err.Error()) {
		h.blockers = append(h.blockers, err.Error())
	}
}

// checkCopies notes the partitions for which a promotion would wait, and gaps.
func (h *promotionCheck) checkCopies() {
	for _, p := range h.r.status.Partitions {
		if p.Error != "" && !p.Forked && h.r.Promotes(p.Topic) {
			h.note(fmt.Errorf("%s/%d: %s", p.Topic, p.ID.Partition, p.Error))
		}
	}
	if gap := meta.FirstGap(h.r.Image(), h.r.Name, h.r.Only); gap != "" {
		h.note(errors.New(gap))
	}
}

func (h *promotionCheck) watchSource(co *task.Coro) error {
	if err := h.checkStill(co); err != host.ErrWait {
		return err
	}
	co.Sleep(stillFor)
	if err := h.checkStill(co); err != host.ErrWait {
		return err
	}
	return nil // topics or groups have come or gone, which only delays a promotion
}

// checkDelays includes the partitions that a promotion would first have to link.
func (h *promotionCheck) checkDelays(co *task.Coro) error {
	var unlinked []wire.MirrorPartition
	for _, t := range h.r.topics {
		for n := len(h.r.progressOf(t.Name)); n < len(t.Partitions); n++ {
			id := wire.PartitionID{Partition: int32(n)}
			unlinked = append(unlinked, wire.MirrorPartition{Topic: t.Name, ID: id, SourceTopic: t.ID})
		}
	}
	h.r.status.Partitions = append(h.r.status.Partitions, unlinked...)
	return h.r.checkDelays(co)
}

// PreviewForced is the dry run of a forced promotion. It does not need the source.
func PreviewForced(co *task.Coro, s *host.Host, rec meta.Record) (t mirrorcheck.Takeover) {
	if rec.State >= wire.MirrorPromoting {
		return t
	}
	image := s.Image()
	status := Gather(co, s, image, rec)
	switch store := image.Partition(meta.StorePartition); {
	case rec.FromKafka():
		for _, d := range meta.DoubtsOf(image, rec) {
			t.Warnings = append(t.Warnings, d.String())
		}
	case !rec.TakesCuts() || store == nil:
		t.Losses = []string{"there is no cut, so each topic loses " + checkpoint.LossWithoutCut}
	case store.Leader == wire.NoNode:
		t.Warnings = []string{"@mirrors has no leader, so a forced promotion would wait, unless it has --no-cut"}
	default:
		if _, err := checkpoint.AskPeer(co, s, store.Leader, checkpoint.PreviewRequest{Address: checkpoint.AddressOf(rec)}, &t); err != nil {
			t.Warnings = []string{"the cut could not be examined: " + err.Error()}
		}
	}
	t.Losses = abridge(append(uncopied(&status), t.Losses...))
	t.Warnings = abridge(append(access.Warnings(s, rec), t.Warnings...))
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
