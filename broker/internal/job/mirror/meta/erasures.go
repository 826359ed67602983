package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// MirrorSubject returns that of a mirror's statement in a receipt.
func MirrorSubject(mirror string) string { return "mirror " + mirror }

// AbandonedCopy returns the statement on a mirror's copy of a deleted topic. user has registered the mirror, or is unknown.
func AbandonedCopy(topic, mirror, user string) wire.ErasureStatement {
	s := wire.ErasureStatement{State: wire.ErasureRemains, Subject: topic + " in " + MirrorSubject(mirror),
		Detail: "the topic was deleted here before the mirror had confirmed; erase in its cluster too, or delete its copy"}
	if user != "" {
		s.Detail += fmt.Sprintf("; the mirror belongs to the user %q", user)
	}
	return s
}

// ReportOf returns a mirror's last report on an erasure. The item is zero if there is none.
func ReportOf(image *coord.Image, id, mirror string) (wire.ErasureStatement, coord.Item) {
	return erased.Note(image, id, MirrorSubject(mirror))
}

// AbandonedCopies returns, by mirror, the statements on the copies of an erasure's deleted topics that it has yet to confirm.
// Such a mirror keeps its copies, and may never ask again. The Collector stores the result before it forgets the mirror.
func AbandonedCopies(image *coord.Image, h erased.Header) map[string][]wire.ErasureStatement {
	mirrors := map[string][]wire.ErasureStatement{}
	for p := range erased.Parts(image, h.ID) {
		if p.PurgeTo != 0 || image.TopicByID(p.Partition.Topic) != nil {
			continue
		}
		prefix, users := TopicPrefix(p.Partition.Topic), map[string]string{}
		for item := range image.Items(HoldsTable, prefix) { // all that an older release leaves here
			_, name := SplitKey(item.Key)
			users[name] = ""
		}
		for item := range image.Items(FollowersTable, prefix) {
			_, name := SplitKey(item.Key)
			users[name] = FollowerUser(item)
		}
		for name, user := range users {
			report, stored := ReportOf(image, h.ID, name)
			confirmed := stored.Version >= h.Version && report.State <= wire.ErasureRemains
			if s := AbandonedCopy(p.Topic, name, user); !confirmed && !slices.Contains(mirrors[name], s) {
				mirrors[name] = append(mirrors[name], s)
			}
		}
	}
	return mirrors
}

// AbandonedOps stores the missing statements of AbandonedCopies. Those of each mirror follow the deletion of its
// report, which might wait for ever. That deletion fails if the mirror has confirmed meanwhile.
func AbandonedOps(image *coord.Image) (ops []coord.Op) {
	for h := range erased.Headers(image) {
		mirrors := AbandonedCopies(image, h)
		for _, name := range slices.Sorted(maps.Keys(mirrors)) {
			var notes []coord.Op
			for _, s := range mirrors[name] {
				if _, item := erased.Note(image, h.ID, s.Subject); item.Version == 0 {
					notes = append(notes, erased.NoteOp(h.ID, s))
				}
			}
			if report, item := ReportOf(image, h.ID, name); len(notes) > 0 || report.State > wire.ErasureRemains {
				ops = append(ops, coord.Op{Table: erased.NotesTable, Key: h.ID + "/" + MirrorSubject(name), Delete: true, Expect: cmp.Or(item.Version, coord.Absent)})
				ops = append(ops, notes...)
			}
		}
	}
	return ops
}
