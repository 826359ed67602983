package mirror

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A gap spans the offsets of a partition that a Kafka source deleted before they were copied,
// from the first such deletion to the end of the last. The copy continues after it, since
// retention often overtakes the first copy of a large topic. The gap is stored before that, and
// is reported like a failure until an operator accepts it.
type gap struct{ from, end wire.Offset }

func gapKey(id wire.PartitionID) string { return fmt.Sprint(topicPrefix(id.Topic), id.Partition) }

// gapOf returns the zero value if the partition has none.
func gapOf(image *coord.Image, id wire.PartitionID) gap {
	item, _ := image.Get(gapsTable, gapKey(id))
	return readGap(item)
}

func readGap(item coord.Item) gap {
	if offsets := readOffsets(wire.NewReader(item.Value)); len(offsets) == 2 {
		return gap{offsets[0], offsets[1]}
	}
	return gap{}
}

// String returns "" for the zero value.
func (g gap) String() string {
	if g.end == 0 {
		return ""
	}
	return fmt.Sprintf("the source deleted records within offsets %d to %d before they were copied", g.from, g.end-1)
}

// storeGap precedes the append of f's batches.
func storeGap(r *runner, f fetched, done func(error)) {
	g := gap{max(f.end, f.sourceStart), max(f.from, f.result.LogStart)}
	if g.from >= g.end || mem.Mutant("gap in a copy of Kafka not reported") {
		done(nil)
		return
	}
	old := gapOf(r.Image(), f.ID)
	if g.end <= old.end { // an earlier append failed
		done(nil)
		return
	}
	skipped := g.end - max(g.from, old.end)
	if old.end > 0 {
		g.from = old.from
	}
	op := coord.Op{Table: gapsTable, Key: gapKey(f.ID), Value: appendOffsets(nil, []wire.Offset{g.from, g.end})}
	r.goCommit(r.Submit, coord.Put{Ops: []coord.Op{op}}, onSuccess(done, func() {
		if r.skipped += int64(skipped); old.end == 0 {
			r.Overtaken(r.Name, fmt.Sprintf("%s/%d: %v", f.Topic, f.ID.Partition, g))
		}
		done(nil)
	}))
}

// firstGap describes one in the topics that are neither promoted nor left out by only; "" if there is none.
func firstGap(image *coord.Image, mirror string, only []string) string {
	for _, l := range linksOf(image, mirror) {
		if l.promoted() || only != nil && !cut.MatchesTopic(only, l.topic.Name) {
			continue
		}
		for item := range image.Items(gapsTable, topicPrefix(l.topic.ID)) {
			_, partition := splitKey(item.Key)
			return fmt.Sprintf("%s/%s: %v; see `teralog mirror status %s`", l.topic.Name, partition, readGap(item), mirror)
		}
	}
	return ""
}

// showGaps adds the gaps to the errors of their partitions, with the command that accepts them.
func showGaps(image *coord.Image, rec record, status *wire.MirrorStatus) {
	number := gapsNumber(rec, dropGaps(image, rec.Name))
	for i := range status.Partitions {
		p := &status.Partitions[i]
		g, failure := gapOf(image, p.ID), rec.failureOf(p.ID)
		if g.end > 0 {
			p.Error = strings.TrimPrefix(p.Error+"; "+g.String(), "; ")
		}
		if g.end > 0 || failure != nil && failure.splittable() {
			p.Error += fmt.Sprintf("; `teralog mirror accept-gaps %s %d` accepts this mirror's gaps", rec.Name, number)
		}
	}
}

// gapsNumber takes the result of dropGaps. It rises whenever a gap arises or widens, or a
// partition stops at an unstorable batch.
func gapsNumber(rec record, ops []coord.Op) (number int64) {
	if slices.ContainsFunc(rec.failed, failedCopy.splittable) {
		number = rec.version
	}
	for _, op := range ops {
		number = max(number, op.Expect)
	}
	return number
}

// acceptGaps forgets the gaps of a mirror and passes its unstorable records,
// unless one is newer than the status that the operator saw.
func (s *Service) acceptGaps(co *task.Coro, image *coord.Image, req *wire.AlterMirrorRequest, submit Submit) error {
	name := req.Spec.Name
	ops := dropGaps(image, name)
	item, exists := image.Get(mirrorsTable, name)
	switch rec := readRecord(item); {
	case !exists:
		return errUnknown(name)
	case gapsNumber(rec, ops) > req.Gaps:
		return invalid("a gap has arisen or widened since number %d; see `teralog mirror status %s`", req.Gaps, name)
	case len(ops) == 0 && image.Level() < feature.KafkaCopyChecks && slices.ContainsFunc(rec.failed, failedCopy.splittable):
		return image.Require(feature.KafkaCopyChecks, "leaving out a record that cannot be stored")
	default:
		if image.Level() >= feature.KafkaCopyChecks {
			ops = append(ops, rec.acceptSplits(image)...)
		}
		if rec.pulls() && !rec.hasFailed() && rec.failure != "" { // why a promotion was refused
			rec.failure = ""
			ops = append(ops, rec.op())
		}
		return s.putAll(co, submit, ops)
	}
}

// dropGaps returns the operations that forget the gaps of a mirror.
func dropGaps(image *coord.Image, mirror string) (ops []coord.Op) {
	for _, l := range linksOf(image, mirror) {
		for item := range image.Items(gapsTable, topicPrefix(l.topic.ID)) {
			ops = append(ops, coord.Op{Table: gapsTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	return ops
}
