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
		for item := range image.Items(FollowersTable, TopicPrefix(p.Partition.Topic)) {
			_, name, _ := ReadFollower(item)
			if report, stored := ReportOf(image, h.ID, name); stored.Version < h.Version || report.State > wire.ErasureRemains {
				mirrors[wire.ErasureStatement{State: wire.ErasureRemains, Subject: CopySubject(p.Topic, name),
					Detail: "the topic is deleted here, and the mirror has not confirmed; if it no longer runs, erase in its cluster too"}] = name
			}
		}
	}
	return mirrors
}

// abandonedOps stores the missing statements of AbandonedCopies, and deletes the reports that would wait for ever.
func abandonedOps(image *coord.Image) (ops []coord.Op) {
	for h := range erased.Headers(image) {
		for statement, mirror := range AbandonedCopies(image, h) {
			if !slices.Contains(erased.Notes(image, h.ID), statement) {
				ops = append(ops, erased.NoteOp(h.ID, statement))
			}
			if report, item := ReportOf(image, h.ID, mirror); report.State > wire.ErasureRemains {
				ops = append(ops, coord.Op{Table: erased.NotesTable, Key: item.Key, Delete: true})
			}
		}
	}
	slices.SortFunc(ops, compareOps)
	return erased.Fitting(slices.CompactFunc(ops, func(a, b coord.Op) bool { return a.Key == b.Key }))
}
