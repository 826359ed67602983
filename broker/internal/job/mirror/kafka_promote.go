package mirror

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// stillFor is how long a Kafka source must stand still. Consumers commit every 5 s by default.
const stillFor = 6 * time.Second

// kafkaSteps is round.steps for a Kafka source.
func kafkaSteps(r *round) []func(func(error)) {
	type steps = []func(func(error))
	d, acls := &drain{r: r}, aclCopier{r}
	switch r.state {
	case wire.MirrorRunning:
		return steps{r.confirm, r.observe, r.recordFailures, r.listSource, r.tolerate(r.syncTopics), r.tolerate(r.syncGroups), r.tolerate(acls.sync), r.collectGarbage}
	case wire.MirrorDraining:
		return steps{d.pause, r.confirm, r.cancelIfRefused(r.listSource, d.checkStill, r.observe, r.confirm, d.syncTopics, d.awaitCopy,
			d.checkStarts, d.copyOffsets, acls.sync, r.listSource, d.checkStill), r.enter(wire.MirrorPromoting, "")}
	case wire.MirrorResuming:
		return steps{r.confirm, r.enter(wire.MirrorRunning, r.failure)}
	case wire.MirrorPromoting:
		return steps{r.confirm, r.observe, r.promoteTopics, d.finish}
	case wire.MirrorDeleting:
		return steps{r.confirm, r.observe, r.promoteTopics, r.confirm, r.forget}
	}
	return nil
}

// promoteSome returns the record after a request to promote some topics.
func promoteSome(image *coord.Image, rec record, req *wire.AlterMirrorRequest) (_ record, changed bool, _ error) {
	patterns, force, links := req.Spec.Topics, req.Action == wire.MirrorForcePromoteTopics, linksOf(image, rec.Name)
	if err := checkSelection(rec, patterns, links); err != nil {
		return rec, false, err
	}
	links = slices.DeleteFunc(links, func(l link) bool { return l.promoted() || !matchesAny(patterns, l.topic.Name) })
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
		if !slices.ContainsFunc(links, func(l link) bool { return matchesAny(patterns[i:i+1], l.topic.Name) }) {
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
func (d *drain) pause(done func(error)) {
	if s := d.r.manager.still; s.marks != nil && d.r.manager.problem == "" && d.r.Now().Mono < s.lookedAt+time.Second {
		done(errWait)
		return
	}
	done(nil)
}

// checkStill reads the stable offsets after the ends, so one below its end is an open transaction.
func (d *drain) checkStill(done func(error)) {
	r, began := d.r, d.r.Now().Mono
	groupMarks(r, done, func(marks map[mark]wire.Offset, groups []sourceGroup) {
		r.source.offsets(r.topics, wire.Latest, false, done, func(ends offsetsByTopic) {
			r.source.offsets(r.topics, wire.Latest, true, done, func(stable offsetsByTopic) {
				for _, t := range r.topics {
					for n, end := range ends[t.ID] {
						if marks[mark{"", t.Name, int32(n)}] = end; stable[t.ID][n] < end {
							done(refusef("%s/%d has a transaction open from offset %d; promote again when it has ended", t.Name, n, stable[t.ID][n]))
							return
						}
					}
				}
				d.groups = groups
				done(r.manager.still.observe(marks, began, r.Now().Mono))
			})
		})
	})
}

// groupMarks reads the offsets that mirrored groups have in r.topics.
func groupMarks(r *round, fail func(error), use func(map[mark]wire.Offset, []sourceGroup)) {
	marks, names := map[mark]wire.Offset{}, map[wire.TopicID]string{}
	for _, t := range r.topics {
		names[t.ID] = t.Name
	}
	if len(r.Groups) == 0 {
		use(marks, nil)
		return
	}
	var found []sourceGroup
	read := func(g sourceGroup, done func(error)) {
		var resp wire.OffsetFetchResponse
		done = about(fmt.Sprintf("offsets of group %q", g.name), done)
		r.source.call(g.addr, &wire.OffsetFetchRequest{Group: g.name, Stable: r.state == wire.MirrorDraining}, &resp, func(err error) {
			before := len(marks)
			for _, o := range resp.Offsets {
				if name := names[o.ID.Topic]; name != "" && o.Code != wire.CodeOK {
					err = o.Code
				} else if name != "" && o.Offset >= 0 {
					marks[mark{g.name, name, o.ID.Partition}] = o.Offset
				}
			}
			if len(marks) > before {
				found = append(found, g)
			}
			done(err)
		})
	}
	r.listGroups(fail, func(groups []sourceGroup) {
		each(r.Service, groups, read, onSuccess(fail, func() { use(marks, found) }))
	})
}

// syncTopics also refuses what waiting would not cure. The metadata must be newer than the
// status, to have the gaps below its ends.
func (d *drain) syncTopics(done func(error)) {
	if gap := firstGap(d.r.Image(), d.r.Name, d.r.only); gap != "" {
		done(refusef("%s", gap))
		return
	}
	for _, p := range d.r.status.Partitions {
		switch _, listed := d.r.manager.still.marks[mark{"", p.Topic, p.ID.Partition}]; {
		case p.Forked || !d.r.promotes(p.Topic):
		case p.Fatal:
			done(refusef("%s/%d: %s", p.Topic, p.ID.Partition, p.Error))
			return
		case !listed:
			done(refusef("the source no longer shows %s/%d; delete the copy, or promote it with --topics and --force", p.Topic, p.ID.Partition))
			return
		}
	}
	d.r.syncTopics(done)
}

// awaitCopy waits until every partition of the source is copied to its end.
func (d *drain) awaitCopy(done func(error)) {
	for _, t := range d.r.topics {
		progress := d.r.progressOf(t.Name)
		behind := func(p wire.MirrorPartition) bool {
			return !p.Drained || p.Error != "" || p.SourceTopic != t.ID || p.End != d.r.manager.still.marks[mark{"", t.Name, p.ID.Partition}]
		}
		if len(progress) < len(t.Partitions) || slices.ContainsFunc(progress, behind) {
			done(errWait)
			return
		}
	}
	done(nil)
}

// checkStarts refuses if the copy's own retention, or a trim, has deleted records that a group
// could still read in the source. The source is asked last, since the copy follows its starts.
func (d *drain) checkStarts(done func(error)) {
	r := d.r
	d.localStarts(done, func(copied map[mark]wire.Offset) {
		r.source.offsets(r.topics, wire.Earliest, false, done, func(source offsetsByTopic) {
			starts := map[string][]wire.Offset{}
			for _, t := range r.topics {
				starts[t.Name] = source[t.ID]
			}
			for m, next := range r.manager.still.marks {
				if start := copied[mark{"", m.topic, m.partition}]; next < start && starts[m.topic][m.partition] < start {
					done(refusef("group %.100q would miss offsets %d to %d of %s/%d, which the copy has deleted; let it read them in the source, or leave it out of --groups",
						m.group, max(next, starts[m.topic][m.partition]), start-1, m.topic, m.partition))
					return
				}
			}
			done(nil)
		})
	})
}

// localStarts asks the leaders of the copies.
func (d *drain) localStarts(fail func(error), use func(map[mark]wire.Offset)) {
	r, starts := d.r, map[mark]wire.Offset{}
	each(r.Service, r.status.Partitions, func(p wire.MirrorPartition, done func(error)) {
		at, state := mark{"", p.Topic, p.ID.Partition}, r.Image().Partition(p.ID)
		if _, selected := r.manager.still.marks[at]; !selected || state == nil {
			done(nil)
			return
		}
		var resp wire.ListOffsetsResponse
		req := &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: p.ID.Topic, Partition: p.ID.Partition, Epoch: state.LeaderEpoch, Kind: wire.Earliest}}}
		r.Net.Call(state.Leader, peer.Service, req, &resp, r.then(func(err error) {
			for _, result := range resp.Results {
				if starts[at] = result.Offset; result.Code != wire.CodeOK {
					err = result.Code
				}
			}
			about(fmt.Sprintf("the start of %s/%d", p.Topic, p.ID.Partition), done)(err)
		}))
	}, onSuccess(fail, func() { use(starts) }))
}

func (d *drain) copyOffsets(done func(error)) { d.r.copyOffsets(d.groups, done) }

// finish goes back to copying if topics may remain. Those that the source has created
// during the promotion of others have no link yet.
func (d *drain) finish(done func(error)) {
	r := d.r
	switch {
	case slices.ContainsFunc(r.links, func(l link) bool { return !l.promoted() && !r.promotes(l.topic.Name) }):
		r.enter(wire.MirrorRunning, "")(done)
	case r.only == nil || r.forced:
		r.enter(wire.MirrorPromoted, "")(done)
	default:
		unlinked := func(t wire.TopicMeta) bool {
			_, linked := linkOf(r.Image(), r.Name, t.Name)
			return !linked && r.matchesTopic(t.Name)
		}
		r.source.metadata(nil, func(topics []wire.TopicMeta, err error) {
			state := wire.MirrorPromoted
			if err != nil || slices.ContainsFunc(topics, unlinked) {
				state = wire.MirrorRunning
			}
			r.enter(state, "")(done)
		})
	}
}
