package export

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A followerIndex says which mirrors an erasure concerns in one image. It is immutable.
type followerIndex struct {
	image   *coord.Image
	deleted map[wire.TopicID]string // the names of the deleted topics of which some mirror has a copy
}

// followersIn keeps its last result, since a list of receipts needs it for each.
func (s *Source) followersIn(image *coord.Image) *followerIndex {
	if x := s.followers.Load(); x != nil && x.image == image {
		return x
	}
	x := &followerIndex{image: image, deleted: map[wire.TopicID]string{}}
	for item := range image.Items(meta.FollowersTable, "") {
		if id, _ := meta.SplitKey(item.Key); image.TopicByID(id) == nil {
			x.deleted[id] = meta.ReadFollower(item).TopicName
		}
	}
	s.followers.Store(x)
	return x
}

// topicsOf returns the topics that have a name of an erasure's, or in which it has found copies. Some may be deleted.
func (x *followerIndex) topicsOf(h erased.Header) (ids []wire.TopicID) {
	for _, name := range h.Topics {
		if t := x.image.AnyTopic(name); t != nil {
			ids = append(ids, t.ID)
		}
	}
	for id, name := range x.deleted {
		if slices.Contains(h.Topics, name) {
			ids = append(ids, id)
		}
	}
	for p := range erased.Parts(x.image, h.ID) {
		if p.Stored > 0 {
			ids = append(ids, p.Partition.Topic)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// mirrorsOf returns the other clusters' mirrors of an erasure's topics, by name.
func (x *followerIndex) mirrorsOf(h erased.Header) map[string]meta.Follower {
	if x.image.TableLen(meta.FollowersTable)+x.image.TableLen(meta.HoldsTable) == 0 {
		return nil
	}
	mirrors, topics := map[string]meta.Follower{}, x.topicsOf(h)
	for _, id := range topics {
		for item := range x.image.Items(meta.HoldsTable, meta.TopicPrefix(id)) { // all that an older release leaves here
			_, name := meta.SplitKey(item.Key)
			mirrors[name] = meta.Follower{Role: wire.FollowerTooOld}
		}
	}
	for _, id := range topics {
		for item := range x.image.Items(meta.FollowersTable, meta.TopicPrefix(id)) {
			f := meta.ReadFollower(item)
			mirrors[f.Mirror] = f
		}
	}
	return mirrors
}

func mirrorSubject(mirror string) string { return "mirror " + mirror }

// reportOf returns a mirror's last report on an erasure. The item is zero if there is none.
func reportOf(image *coord.Image, id, mirror string) (wire.ErasureStatement, coord.Item) {
	return erased.Note(image, id, mirrorSubject(mirror))
}

// Why a mirror will not confirm.
var remainsBecause = map[wire.FollowerRole]string{
	wire.FollowerFailback: "it has been promoted, and has not confirmed yet",
	wire.FollowerPromoted: "it has been promoted; erase in its cluster too",
	wire.FollowerDeleted:  "it has been deleted, and its topics may be left; erase in its cluster too",
	wire.FollowerTooOld:   "its cluster needs feature level 7, and erases once it has that",
}

// registrant tells an operator how to stop a mirror that is not one of theirs, since any reader may register one.
func registrant(f meta.Follower) string {
	if f.User == "" {
		return ""
	}
	return fmt.Sprintf("; it belongs to the user %.100q, who can register it again while allowed to read the topic", f.User)
}

// ErasureStatements names the mirrors that have no current note in a receipt, and the source that a standby waits for.
func (s *Source) ErasureStatements(image *coord.Image, h erased.Header) (all []wire.ErasureStatement) {
	for name, m := range s.followersIn(image).mirrorsOf(h) {
		note, item := reportOf(image, h.ID, name)
		switch {
		case item.Version > h.Version || note.State > wire.ErasureRemains:
		case m.Role != wire.FollowerActive:
			all = append(all, wire.ErasureStatement{State: wire.ErasureRemains, Subject: mirrorSubject(name), Detail: remainsBecause[m.Role]})
		case h.Phase < erased.Swept && isHeld(image, h):
			all = append(all, wire.ErasureStatement{State: wire.ErasureHeld, Subject: mirrorSubject(name), Detail: "it follows when the hold ends"})
		default:
			all = append(all, wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: mirrorSubject(name),
				Detail: "it has not confirmed; if it is gone for good, run `teralog mirror delete " + name + "`" + registrant(m)})
		}
	}
	slices.SortFunc(all, func(a, b wire.ErasureStatement) int { return cmp.Compare(a.Subject, b.Subject) })
	if _, exists := meta.Find(image, h.Awaits); exists {
		all = append(all, wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: meta.SourceSubject,
			Detail: "it has to finish, and then mirror " + h.Awaits + " has to run and catch up"})
	}
	return all
}

func isHeld(image *coord.Image, h erased.Header) bool {
	for p := range erased.Open(image, h.ID) {
		if erased.ProgressOf(image, p).Held() {
			return true
		}
	}
	return false
}

// forgetOps deletes a mirror's registrations. The receipts that it has not confirmed go on naming it.
func (x *followerIndex) forgetOps(name string) (ops []coord.Op) {
	image := x.image
	for h := range erased.Headers(image) {
		_, concerned := x.mirrorsOf(h)[name]
		if note, item := reportOf(image, h.ID, name); concerned && (item.Version < h.Version || note.State > wire.ErasureRemains) {
			ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: mirrorSubject(name), Detail: "it was deleted here before it had confirmed"}))
		}
	}
	for item := range image.Items(meta.FollowersTable, "") {
		if strings.HasSuffix(item.Key, "/"+name) {
			ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}
