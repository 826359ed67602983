package meta

import (
	"encoding/json"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// MirrorSubject returns that of a mirror's statement in a receipt.
func MirrorSubject(mirror string) string { return "mirror " + mirror }

// CopySubject returns that of a statement on a mirror's copy of a deleted topic.
func CopySubject(topic, mirror string) string { return topic + " in " + MirrorSubject(mirror) }

// ReportOf returns a mirror's last report on an erasure. The item is zero if there is none.
func ReportOf(image *coord.Image, id, mirror string) (note wire.ErasureStatement, _ coord.Item) {
	item, found := image.Get(erased.NotesTable, id+"/"+MirrorSubject(mirror))
	if found {
		_ = json.Unmarshal(item.Value, &note) // erased.NoteOp has written it
	}
	return note, item
}

// AbandonedCopies names the mirrors of an erasure's deleted topics that have yet to confirm. They keep their copies,
// and may never ask again. The Collector stores the result before it forgets those mirrors.
func AbandonedCopies(image *coord.Image, h erased.Header) map[wire.ErasureStatement]string {
	mirrors := map[wire.ErasureStatement]string{}
	for p := range erased.Parts(image, h.ID) {
		if p.PurgeTo != 0 || image.TopicByID(p.Partition.Topic) != nil {
			continue
		}
		prefix := TopicPrefix(p.Partition.Topic)
		for _, item := range slices.AppendSeq(slices.Collect(image.Items(FollowersTable, prefix)), image.Items(HoldsTable, prefix)) {
			_, name := SplitKey(item.Key)
			if report, stored := ReportOf(image, h.ID, name); stored.Version < h.Version || report.State > wire.ErasureRemains {
				mirrors[wire.ErasureStatement{State: wire.ErasureRemains, Subject: CopySubject(p.Topic, name),
					Detail: "the topic was deleted here before the mirror had confirmed; erase in its cluster too, or delete its copy"}] = name
			}
		}
	}
	return mirrors
}

// AbandonedOps returns the operations that store the missing statements of AbandonedCopies, and
// those that delete the mirrors' reports which would wait for ever.
func AbandonedOps(image *coord.Image) (notes, reports []coord.Op) {
	for h := range erased.Headers(image) {
		for statement, mirror := range AbandonedCopies(image, h) {
			if !slices.Contains(erased.Notes(image, h.ID), statement) {
				notes = append(notes, erased.NoteOp(h.ID, statement))
			}
			if report, item := ReportOf(image, h.ID, mirror); report.State > wire.ErasureRemains {
				reports = append(reports, coord.Op{Table: erased.NotesTable, Key: item.Key, Delete: true})
			}
		}
	}
	slices.SortFunc(notes, compareOps)
	slices.SortFunc(reports, compareOps)
	return notes, slices.CompactFunc(reports, func(a, b coord.Op) bool { return a.Key == b.Key })
}
