package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// stillFor is how long a Kafka source must stand still. Consumers commit every 5 s by default.
const stillFor = 6 * time.Second

// runKafka is run for a Kafka source.
func (r *round) runKafka(co *task.Coro) error {
	d, acls := &drain{r: r}, aclCopier(r.copier())
	switch r.Stage() {
	case Running:
		return co.Steps(r.confirm, r.observe, r.recordFailures, r.listSource,
			r.tolerate(r.syncTopics), r.tolerate(r.syncGroups), r.tolerate(acls.sync),
			r.tolerate(doubtResolver{r}.resolve))
	case Draining:
		if err := co.Steps(d.pause, r.confirm); err != nil {
			return err
		}
		err := co.Steps(
			r.listSource, d.checkStill, r.observe, r.confirm, d.syncTopics, d.awaitCopy,
			doubtResolver{r}.await, d.checkStarts, d.copyOffsets, acls.sync,
			r.listSource, d.checkStill, // nothing has moved meanwhile
		)
		return r.endDrain(co, err)
	case Resuming:
		return co.Steps(r.confirm, r.resume)
	case Forking:
		return co.Steps(r.confirm, r.observe, r.promoteTopics, d.finish)
	case Deleting:
		return co.Steps(r.confirm, r.observe, r.promoteTopics, r.confirm, r.forget)
	}
	return nil
}

// promoteSome returns the record after a request to promote some topics.
func promoteSome(image *coord.Image, rec record, req *wire.AlterMirrorRequest) (_ record, changed bool, _ error) {
	patterns, force, links := req.Spec.Topics, req.Action == wire.MirrorForcePromoteTopics, linksOf(image, rec.Name)
	if err := checkSelection(rec, patterns, links); err != nil {
		return rec, false, err
	}
	links = slices.DeleteFunc(links, func(l link) bool { return l.promoted() || !cut.MatchesTopic(patterns, l.topic.Name) })
	selected := func(f failedCopy) bool {
		return slices.ContainsFunc(links, func(l link) bool { return l.topic.ID == f.id })
	}
	switch underWay, i := rec.state == wire.MirrorDraining || rec.forks(), slices.IndexFunc(rec.failed, selected); {
	case len(links) == 0:
		return rec, false, nil
	case underWay && !slices.Equal(rec.only, patterns):
		return rec, false, errPartlyPromoting(rec)
	case underWay && (!force || rec.forks()):
		return rec, false, nil
	case force:
		rec.state = wire.MirrorPromoting
	case i >= 0:
		f := rec.failed[i]
		return rec, false, invalid("%s/%d has failed, so only --force promotes it: %s", image.TopicByID(f.id).Name, f.partition, f.reason)
	default:
		rec.state = wire.MirrorDraining
	}
	rec.only, rec.forced, rec.failure, rec.failed = patterns, force, "", slices.DeleteFunc(rec.failed, selected)
	return rec, true, nil
}

func checkSelection(rec record, patterns []string, links []link) error {
	if !rec.FromKafka() {
		return invalid("only a mirror of Kafka promotes some of its topics")
	} else if len(patterns) == 0 || len(patterns) > maxListLength {
		return invalid("--topics takes 1 to %d patterns", maxListLength)
	}
	for i, pattern := range patterns {
		if !slices.ContainsFunc(links, func(l link) bool { return cut.MatchesTopic(patterns[i:i+1], l.topic.Name) }) {
			return cmp.Or(checkPatterns(patterns), invalid("no topic of mirror %s matches %.60q", rec.Name, pattern))
		}
	}
	return nil
}

func errPartlyPromoting(rec record) error {
	return invalid("mirror %s is %v for other topics; wait for that, or cancel it with `teralog mirror resume`", rec.Name, rec.state)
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

// observe returns a refusal if a mark has moved, and errWait until none has for stillFor. The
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
		return refusef("the source is still in use: %s; stop its clients and promote again", strings.Join(moves[:min(len(moves), 3)], ", "))
	}
	if s.lookedAt = now; s.marks == nil || !maps.Equal(s.marks, marks) {
		s.marks, s.since = marks, now
	}
	if began-s.since < stillFor && !mem.Mutant("Kafka source promoted while in use") {
		return errWait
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
	if s := d.r.manager.still; s.marks != nil && d.r.manager.problem == "" && d.r.Now().Mono < s.lookedAt+time.Second {
		return errWait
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
	ends, err := r.source.offsets(co, r.topics, wire.Latest, false)
	if err != nil {
		return err
	}
	stable, err := r.source.offsets(co, r.topics, wire.Latest, true)
	if err != nil {
		return err
	}
	for _, t := range r.topics {
		for n, end := range ends[t.ID] {
			if stable[t.ID][n] < end {
				const format = "%s/%d has a transaction open from offset %d; promote again when it has ended"
				return refusef(format, t.Name, n, stable[t.ID][n])
			}
			marks[mark{"", t.Name, int32(n)}] = end
		}
	}
	d.groups = groups
	return r.manager.still.observe(marks, began, r.Now().Mono)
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
	if gap := firstGap(d.r.Image(), d.r.Name, d.r.only); gap != "" {
		return refusef("%s", gap)
	}
	for _, p := range d.r.status.Partitions {
		switch _, listed := d.r.manager.still.marks[mark{"", p.Topic, p.ID.Partition}]; {
		case p.Forked || !d.r.promotes(p.Topic):
		case p.Fatal:
			return refusef("%s/%d: %s", p.Topic, p.ID.Partition, p.Error)
		case !listed:
			return refusef("the source no longer shows %s/%d; delete the copy, or promote it with --topics and --force", p.Topic, p.ID.Partition)
		}
	}
	return d.r.syncTopics(co)
}

// awaitCopy waits until every partition of the source is copied to its end.
func (d *drain) awaitCopy(*task.Coro) error {
	for _, t := range d.r.topics {
		progress := d.r.progressOf(t.Name)
		behind := func(p wire.MirrorPartition) bool {
			return !p.Drained || p.Error != "" || p.SourceTopic != t.ID || p.End != d.r.manager.still.marks[mark{"", t.Name, p.ID.Partition}]
		}
		if len(progress) < len(t.Partitions) || slices.ContainsFunc(progress, behind) {
			return errWait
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
	source, err := d.r.source.offsets(co, d.r.topics, wire.Earliest, false)
	if err != nil {
		return err
	}
	starts := map[string][]wire.Offset{}
	for _, t := range d.r.topics {
		starts[t.Name] = source[t.ID]
	}
	for m, next := range d.r.manager.still.marks {
		if start := copied[mark{"", m.topic, m.partition}]; next < start && starts[m.topic][m.partition] < start {
			return refusef("group %.100q would miss offsets %d to %d of %s/%d, which the copy has deleted; "+
				"let it read them in the source, or leave it out of --groups",
				m.group, max(next, starts[m.topic][m.partition]), start-1, m.topic, m.partition)
		}
	}
	return nil
}

// localStarts asks the leaders of the copies.
func (d *drain) localStarts(co *task.Coro) (map[mark]wire.Offset, error) {
	r, starts := d.r, map[mark]wire.Offset{}
	return starts, each(co, r.status.Partitions, func(co *task.Coro, p wire.MirrorPartition) error {
		at, state := mark{"", p.Topic, p.ID.Partition}, r.Image().Partition(p.ID)
		if _, selected := r.manager.still.marks[at]; !selected || state == nil {
			return nil
		}
		start, err := r.localStart(co, p.ID)
		starts[at] = start
		return about(fmt.Sprintf("the start of %s/%d", p.Topic, p.ID.Partition), err)
	})
}

func (d *drain) copyOffsets(co *task.Coro) error { return d.r.copyOffsets(co, d.groups) }

// finish goes back to copying if topics may remain. Those that the source has created
// during the promotion of others have no link yet.
func (d *drain) finish(co *task.Coro) error {
	r := d.r
	remain := slices.ContainsFunc(r.links, func(l link) bool { return !l.promoted() && !r.promotes(l.topic.Name) })
	if !remain && r.only != nil && !r.forced {
		topics, err := r.source.metadata(co, nil)
		remain = err != nil || slices.ContainsFunc(topics, func(t wire.TopicMeta) bool {
			_, linked := linkOf(r.Image(), r.Name, t.Name)
			return !linked && r.matchesTopic(t.Name)
		})
	}
	if remain {
		return r.enter(co, r.partlyPromoted())
	}
	return r.enter(co, r.next())
}
