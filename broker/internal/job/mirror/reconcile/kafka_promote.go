package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// stillFor is how long a Kafka source must stand still. Consumers commit every 5 s by default.
const stillFor = 6 * time.Second

// runKafka is run for a Kafka source.
func (r *round) runKafka(co *task.Coro) error {
	d, acls := &drain{r: r}, access.KafkaCopier(r.copier())
	switch r.Stage() {
	case meta.Running:
		return co.Steps(r.Confirm, r.observe, r.recordFailures, r.listSource,
			r.tolerate(r.syncTopics), r.tolerate(r.finishReleases), r.tolerate(r.syncGroups), r.tolerate(acls.Sync),
			r.tolerate(r.resolveDoubts))
	case meta.Draining:
		if err := co.Steps(d.pause, r.Confirm); err != nil {
			return err
		}
		err := co.Steps(
			r.listSource, d.checkStill, r.observe, r.Confirm, d.syncTopics, d.awaitCopy,
			r.awaitDoubts, d.checkStarts, d.copyOffsets, acls.Sync,
			r.listSource, d.checkStill, // nothing has moved meanwhile
		)
		return r.endDrain(co, err)
	case meta.Resuming:
		return co.Steps(r.Confirm, r.resume)
	case meta.Forking:
		return co.Steps(r.Confirm, r.observe, r.promoteTopics, d.finish)
	case meta.Deleting:
		return co.Steps(r.Confirm, r.observe, r.promoteTopics, r.Confirm, r.forget)
	}
	return nil
}

// A mark is the end of a source partition or, with a group, its offset there.
type mark struct {
	group, topic string
	partition    int32
}

// A standstill is the state in which a source has stayed since some time.
type standstill struct {
	marks           map[mark]wire.Offset // nil: not seen yet
	since, lookedAt time.Duration
}

// observe returns a refusal if a mark has moved, and host.ErrWait until none has for stillFor. The
// wait begins again if marks come or go, since brokers may list different topics and groups.
func (s *standstill) observe(marks map[mark]wire.Offset, began, now time.Duration) error {
	var moves []string
	for m, at := range marks {
		switch was, ok := s.marks[m]; {
		case !ok || was == at:
		case m.group == "":
			moves = append(moves, fmt.Sprintf("%s/%d grew from offset %d to %d", m.topic, m.partition, was, at))
		default:
			moves = append(moves, fmt.Sprintf("group %.100q moved from offset %d to %d in %s/%d", m.group, was, at, m.topic, m.partition))
		}
	}
	if slices.Sort(moves); len(moves) > 0 {
		return host.Refusef("the source is still in use: %s; stop its clients and promote again", strings.Join(moves[:min(len(moves), 3)], ", "))
	}
	if s.lookedAt = now; s.marks == nil || !maps.Equal(s.marks, marks) {
		s.marks, s.since = marks, now
	}
	if began-s.since < stillFor && !mem.Mutant("Kafka source promoted while in use") {
		return host.ErrWait
	}
	return nil
}

// A drain is one round of the promotion of a Kafka source.
type drain struct {
	r      *round
	groups []sourceGroup // that have offsets in the topics
}

// pause spares the source from being asked at every tick. It must not hide a problem.
func (d *drain) pause(*task.Coro) error {
	if s := d.r.reconciler.still; s.marks != nil && d.r.reconciler.Problem == "" && d.r.Now().Mono < s.lookedAt+time.Second {
		return host.ErrWait
	}
	return nil
}

// checkStill reads the stable offsets after the ends, so one below its end is an open transaction.
func (d *drain) checkStill(co *task.Coro) error {
	r, began := d.r, d.r.Now().Mono
	marks, groups, err := r.groupMarks(co)
	if err != nil {
		return err
	}
	ends, err := r.Upstream.Offsets(co, r.topics, wire.Latest, false)
	if err != nil {
		return err
	}
	stable, err := r.Upstream.Offsets(co, r.topics, wire.Latest, true)
	if err != nil {
		return err
	}
	for _, t := range r.topics {
		for n, end := range ends[t.ID] {
			if stable[t.ID][n] < end {
				const format = "%s/%d has a transaction open from offset %d; promote again when it has ended"
				return host.Refusef(format, t.Name, n, stable[t.ID][n])
			}
			marks[mark{"", t.Name, int32(n)}] = end
		}
	}
	d.groups = groups
	return r.reconciler.still.observe(marks, began, r.Now().Mono)
}

// groupMarks reads the offsets that mirrored groups have in r.topics.
func (r *round) groupMarks(co *task.Coro) (_ map[mark]wire.Offset, found []sourceGroup, _ error) {
	marks, names := map[mark]wire.Offset{}, map[wire.TopicID]string{}
	for _, t := range r.topics {
		names[t.ID] = t.Name
	}
	if len(r.Groups) == 0 {
		return marks, nil, nil
	}
	groups, err := r.listGroups(co)
	if err != nil {
		return nil, nil, err
	}
	err = eachGroup(co, groups, func(co *task.Coro, g sourceGroup) error {
		offsets, err := r.fetchOffsets(co, g)
		before := len(marks)
		for _, o := range offsets {
			if name := names[o.ID.Topic]; name != "" && o.Code != wire.CodeOK {
				err = o.Code
			} else if name != "" && o.Offset >= 0 {
				marks[mark{g.name, name, o.ID.Partition}] = o.Offset
				if r.FromKafka() {
					g.unfit = cmp.Or(g.unfit, checkFit(g.name, o.GroupOffset))
				}
			}
		}
		if len(marks) > before {
			found = append(found, g)
		}
		return err
	})
	if err != nil {
		return nil, nil, err
	}
	return marks, found, nil
}

// syncTopics also refuses what waiting would not cure. The metadata must be newer than the
// status, to have the gaps below its ends.
func (d *drain) syncTopics(co *task.Coro) error {
	if gap := meta.FirstGap(d.r.Image(), d.r.Name, d.r.Only); gap != "" {
		return host.Refusef("%s", gap)
	}
	for _, p := range d.r.status.Partitions {
		switch _, listed := d.r.reconciler.still.marks[mark{"", p.Topic, p.ID.Partition}]; {
		case p.Forked || !d.r.Promotes(p.Topic):
		case p.Fatal:
			return host.Refusef("%s/%d: %s", p.Topic, p.ID.Partition, p.Error)
		case !listed:
			return host.Refusef("the source no longer shows %s/%d; delete the copy, or promote it with --topics and --force", p.Topic, p.ID.Partition)
		}
	}
	return d.r.syncTopics(co)
}

// awaitCopy waits until every partition of the source is copied to its end.
func (d *drain) awaitCopy(*task.Coro) error {
	for _, t := range d.r.topics {
		progress := d.r.progressOf(t.Name)
		behind := func(p wire.MirrorPartition) bool {
			return !p.Drained || p.Error != "" || p.SourceTopic != t.ID || p.End != d.r.reconciler.still.marks[mark{"", t.Name, p.ID.Partition}]
		}
		if len(progress) < len(t.Partitions) || slices.ContainsFunc(progress, behind) {
			return host.ErrWait
		}
	}
	return nil
}

// checkStarts refuses if the copy's own retention, or a trim, has deleted records that a group
// could still read in the source. The source is asked last, since the copy follows its starts.
func (d *drain) checkStarts(co *task.Coro) error {
	copied, err := d.localStarts(co)
	if err != nil {
		return err
	}
	source, err := d.r.Upstream.Offsets(co, d.r.topics, wire.Earliest, false)
	if err != nil {
		return err
	}
	starts := map[string][]wire.Offset{}
	for _, t := range d.r.topics {
		starts[t.Name] = source[t.ID]
	}
	for m, next := range d.r.reconciler.still.marks {
		if start := copied[mark{"", m.topic, m.partition}]; next < start && starts[m.topic][m.partition] < start {
			return host.Refusef("group %.100q would miss offsets %d to %d of %s/%d, which the copy has deleted; "+
				"let it read them in the source, or leave it out of --groups",
				m.group, max(next, starts[m.topic][m.partition]), start-1, m.topic, m.partition)
		}
	}
	return nil
}

// localStarts asks the leaders of the copies.
func (d *drain) localStarts(co *task.Coro) (map[mark]wire.Offset, error) {
	r, starts := d.r, map[mark]wire.Offset{}
	return starts, host.Each(co, r.status.Partitions, func(co *task.Coro, p wire.MirrorPartition) error {
		at, state := mark{"", p.Topic, p.ID.Partition}, r.Image().Partition(p.ID)
		if _, selected := r.reconciler.still.marks[at]; !selected || state == nil {
			return nil
		}
		start, err := r.localOffset(co, p.ID, wire.Earliest, 0)
		starts[at] = start
		return host.About(fmt.Sprintf("the start of %s/%d", p.Topic, p.ID.Partition), err)
	})
}

func (d *drain) copyOffsets(co *task.Coro) error {
	for _, g := range d.groups {
		if g.unfit != nil {
			return g.unfit
		}
	}
	return d.r.copyOffsets(co, d.groups)
}

// finish goes back to copying if topics may remain. Those that the source has created
// during the promotion of others have no link yet.
func (d *drain) finish(co *task.Coro) error {
	r := d.r
	remain := slices.ContainsFunc(r.links, func(l meta.Link) bool { return !l.Promoted() && !r.Promotes(l.Topic.Name) })
	if !remain && r.Only != nil && !r.Forced {
		topics, err := r.Upstream.Metadata(co, nil)
		remain = err != nil || slices.ContainsFunc(topics, func(t wire.TopicMeta) bool {
			_, linked := meta.LinkOf(r.Image(), r.Name, t.Name)
			return !linked && r.MatchesTopic(t.Name)
		})
	}
	if remain {
		return r.enter(co, r.PartlyPromoted())
	}
	return r.enter(co, r.Next())
}
