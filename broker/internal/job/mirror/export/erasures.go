package export

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// ServeErasures answers another cluster's mirror. Its reports become notes of the erasures.
func (s *Source) ServeErasures(who *admission.Caller, req *wire.MirrorErasuresRequest, reply func(wire.Message, error)) {
	if req.Action == wire.MirrorErasuresProbe && !s.Stale() {
		reply(&wire.MirrorErasuresResponse{Version: erasuresVersion(s.Image())}, nil)
		return
	}
	resp := new(wire.MirrorErasuresResponse)
	s.Request(func(err error) { reply(resp, err) }, func(co *task.Coro) error {
		image := s.Image()
		readable := func(id wire.TopicID) bool {
			t := image.TopicByID(id)
			return t != nil && !t.Internal() && who.May(wire.OpRead, wire.ResourceTopic, t.Name)
		}
		switch resp.Version = erasuresVersion(image); req.Action {
		case wire.MirrorErasuresProbe:
		case wire.MirrorErasuresLookup:
			if readable(req.ID.Topic) && req.From < req.To {
				records := s.Erased.Within(req.ID, req.From, req.To)
				resp.Records = records[:min(len(records), 1<<18)]
			}
		case wire.MirrorErasuresSync:
			if err := checkHolder(req.Mirror); err != nil {
				return err
			} else if req.Mirror == unnamedMirror {
				return host.Invalid("the name %s is reserved", unnamedMirror)
			}
			f := follower{image: image, name: req.Mirror, who: who, record: req.Record, role: min(req.Role, wire.FollowerTooOld)}
			f.topics, f.deleted = map[wire.TopicID]bool{}, map[wire.TopicID]bool{}
			for _, id := range req.Topics {
				t := image.TopicByID(id)
				if readable(id) {
					f.topics[id] = true
				} else if t == nil {
					f.deleted[id] = true
				}
				if t == nil || t.Trashed() && f.topics[id] {
					resp.Deleted = append(resp.Deleted, id)
				}
			}
			ops, err := f.register(readable)
			if len(ops) == 0 && err == nil && f.role <= wire.FollowerFailback {
				ops = f.offer(req, resp)
			} else if len(ops) > 0 {
				resp.Version = 0 // the mirror asks again, from the start
			}
			for len(ops) > 0 && err == nil {
				some := erased.Fitting(ops)
				err = s.Commit(co, s.Submit, coord.Put{Ops: some})
				ops = ops[len(some):]
			}
			return err
		default:
			return host.Invalid("unknown action %d", req.Action)
		}
		return nil
	})
}

func erasuresVersion(image *coord.Image) int64 {
	return max(image.TableVersion(erased.HeadersTable), image.TableVersion(meta.FollowersTable), 1)
}

// A follower is another cluster's mirror during one request.
type follower struct {
	image   *coord.Image
	name    string
	who     *admission.Caller
	record  int64
	role    wire.FollowerRole
	topics  map[wire.TopicID]bool
	deleted map[wire.TopicID]bool // topics of which it still has copies
}

// keepsCopy reports whether a part is of a deleted topic that the follower has copied, and whose name it may read.
// Once the registration is gone, the statement on that copy tells which user speaks for the mirror.
func (f follower) keepsCopy(p erased.Part) bool {
	if !f.deleted[p.Partition.Topic] || p.PurgeTo != 0 || !f.who.May(wire.OpRead, wire.ResourceTopic, p.Topic) {
		return false
	}
	own, anyones := meta.AbandonedCopy(p.Topic, f.name, f.who.Principal), meta.AbandonedCopy(p.Topic, f.name, "")
	note, item := erased.Note(f.image, p.Erasure, own.Subject)
	return item.Version == 0 || note == own || note == anyones || f.who.Superuser
}

// register returns the operations that store the follower's topics and role. They begin with the deletion of the notes that this outdates.
func (f follower) register(readable func(wire.TopicID) bool) ([]coord.Op, error) {
	var ops, notes []coord.Op
	added, changed := maps.Clone(f.topics), map[wire.TopicID]bool{}
	versions, others := map[wire.TopicID]int64{}, map[wire.TopicID]int{}
	for item := range f.image.Items(meta.FollowersTable, "") {
		id, name, role := meta.ReadFollower(item)
		own := meta.FollowerUser(item) == f.who.Principal || f.who.Superuser
		switch {
		case name == f.name && !own: // or any reader could confirm in its name
			return nil, wire.Errorf(wire.CodeDenied, "another user has registered mirror %s; run `teralog mirror delete %[1]s` in its source first", name)
		case name == f.name && role != f.role && f.record < wire.NewReader(item.Value[1:]).I64():
			return nil, host.Invalid("a later request of mirror %s has changed its role", name)
		case name == f.name && f.topics[id]:
			versions[id] = item.Version
			if role == f.role || f.role != wire.FollowerActive { // a promotion keeps what has been confirmed
				delete(added, id)
			}
			changed[id] = role != f.role
		case name == f.name && readable(id), // its copy is deleted
			own && f.topics[id] && f.role == wire.FollowerActive && role != wire.FollowerActive && meta.SameCluster(name, f.name): // it has taken that copy over
			ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true})
		default:
			others[id]++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.topics)) {
		if added[id] && others[id] >= MaxHolds {
			return nil, tooManyMirrors(f.image.TopicByID(id))
		}
		if added[id] || changed[id] {
			op := followerOp(id, f.name, f.role, f.record, f.who)
			op.Expect = cmp.Or(versions[id], coord.Absent)
			ops = append(ops, op)
			if item, found := f.image.Get(meta.FollowersTable, meta.TopicPrefix(id)+unnamedMirror); found && meta.FollowerUser(item) == f.who.Principal {
				ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true}) // it has been upgraded, or its next fetch registers it again
			}
		}
	}
	if len(ops) == 0 {
		return nil, nil
	}
	for h := range erased.Headers(f.image) {
		note, item := meta.ReportOf(f.image, h.ID, f.name)
		if item.Version == 0 {
			continue
		}
		concerned := topicsOf(f.image, h)
		isAdded := slices.ContainsFunc(concerned, func(id wire.TopicID) bool { return added[id] })
		if isAdded || note.State > wire.ErasureRemains && slices.ContainsFunc(concerned, readable) {
			notes = append(notes, coord.Op{Table: erased.NotesTable, Key: item.Key, Delete: true})
		}
	}
	return append(notes, ops...), nil
}

// offer adds the erasures that the follower has yet to confirm to resp, and returns the operations that store its reports.
func (f follower) offer(req *wire.MirrorErasuresRequest, resp *wire.MirrorErasuresResponse) (ops []coord.Op) {
	reports, bytes := map[string]wire.ErasureReport{}, 0
	for _, r := range req.Reports {
		reports[r.ID] = r
	}
	resp.Cursor = f.image.TableVersion(erased.HeadersTable)
	for item := range f.image.Items(erased.HeadersTable, "") {
		if item.Version <= req.Version {
			continue
		}
		note, stored := meta.ReportOf(f.image, item.Key, f.name)
		if stored.Version > item.Version && note.State <= wire.ErasureRemains {
			continue
		}
		if meta.OfferIsFull(len(resp.Erasures), bytes) {
			resp.Cursor = min(resp.Cursor, item.Version-1)
			continue
		}
		e, concerned := f.share(erased.HeaderOf(item))
		if !concerned {
			continue
		}
		resp.Cursor = min(resp.Cursor, item.Version-1)
		if r := reports[e.ID]; r.Digest == e.Digest {
			e = wire.MirroredErasure{ID: e.ID, Digest: e.Digest, Final: e.Final}
			next := wire.ErasureStatement{State: min(r.State, wire.ErasureUnconfirmed), Subject: meta.MirrorSubject(f.name), Detail: fmt.Sprintf("%.400s", r.Detail)}
			_, registered := mirrorsOf(f.image, erased.HeaderOf(item))[f.name] // else it only has copies of deleted topics
			switch done := next.State <= wire.ErasureRemains; {
			case !done && (f.role != wire.FollowerActive || !registered): // it may stop at any time, so nothing must wait for it
			case e.Final || next.State == wire.ErasureHeld:
				if done || next != note {
					ops = append(ops, erased.NoteOp(e.ID, next))
				}
				if done {
					ops = append(ops, f.clearAbandoned(e.ID)...)
				}
			case stored.Version != 0:
				ops = append(ops, coord.Op{Table: erased.NotesTable, Key: stored.Key, Delete: true})
			}
		}
		for _, p := range e.Parts {
			bytes += len(p.Data)
		}
		resp.Erasures = append(resp.Erasures, e)
	}
	return ops
}

// clearAbandoned deletes the statements of meta.AbandonedCopies on the copies that the follower has erased after all.
// A compacted copy may still have older values.
func (f follower) clearAbandoned(id string) (ops []coord.Op) {
	compacted := map[string]bool{} // by the name of each deleted topic
	for p := range erased.Parts(f.image, id) {
		if f.keepsCopy(p) {
			compacted[p.Topic] = compacted[p.Topic] || p.CompactTo > 0
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(compacted)) {
		if _, item := erased.Note(f.image, id, meta.AbandonedCopy(topic, f.name, "").Subject); item.Version != 0 && !compacted[topic] {
			ops = append(ops, coord.Op{Table: erased.NotesTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}

// share returns what concerns the follower of an erasure.
func (f follower) share(h erased.Header) (e wire.MirroredErasure, concerned bool) {
	e = wire.MirroredErasure{ID: h.ID, User: h.User, Reference: h.Reference, Created: h.Created, Urgent: h.Urgent, Final: h.Phase == erased.Swept && h.Awaits == ""}
	var copies, keys []string
	for _, id := range topicsOf(f.image, h) {
		_, registered := f.image.Get(meta.FollowersTable, meta.TopicPrefix(id)+f.name)
		switch t := f.image.TopicByID(id); {
		case !f.topics[id]:
			e.Final = e.Final && !registered // its user has lost the right to read the topic
		case slices.Contains(h.Topics, t.Name):
			e.Topics = append(e.Topics, t.Name)
		default:
			copies = append(copies, t.Name)
		}
	}
	for p := range erased.Parts(f.image, h.ID) {
		if f.keepsCopy(p) && slices.Contains(h.Topics, p.Topic) {
			e.Topics = append(e.Topics, p.Topic)
		}
		// No confirmation may precede the statements of meta.AbandonedCopies.
		for _, table := range []string{meta.FollowersTable, meta.HoldsTable} {
			if _, known := f.image.Get(table, meta.TopicPrefix(p.Partition.Topic)+f.name); known && f.image.TopicByID(p.Partition.Topic) == nil {
				e.Final = false
			}
		}
	}
	if len(e.Topics) == 0 {
		e.Topics = copies
	}
	slices.Sort(e.Topics)
	e.Topics = slices.Compact(e.Topics)
	for p := range erased.Parts(f.image, h.ID) {
		// A standby may need the compacted log to tell which older values have gone; see verify.Superseded.
		waits := !p.Finished && (p.CompactTo > 0 || erased.ProgressOf(f.image, p).Held())
		offered := f.topics[p.Partition.Topic] && p.PurgeTo == 0 && !waits
		if f.keepsCopy(p) { // the copy can no longer be compared with a compacted source
			p.Topic, p.CompactTo, offered = "", 0, len(p.Records()) > 0
		}
		if offered {
			e.Parts, keys = append(e.Parts, wire.MirroredPart{Data: p.Encode()}), append(keys, p.Key())
		}
	}
	slices.Sort(keys)
	digest := fnv.New64a()
	fmt.Fprint(digest, e.Final, e.Topics, keys)
	if e.Final {
		fmt.Fprint(digest, h.Version)
	}
	e.Digest = digest.Sum64() | 1
	return e, len(e.Topics) > 0
}

// topicsOf returns the existing topics that an erasure names, or in which it has found copies.
func topicsOf(image *coord.Image, h erased.Header) (ids []wire.TopicID) {
	for _, name := range h.Topics {
		if t := image.AnyTopic(name); t != nil {
			ids = append(ids, t.ID)
		}
	}
	for p := range erased.Parts(image, h.ID) {
		if p.Stored > 0 && image.TopicByID(p.Partition.Topic) != nil {
			ids = append(ids, p.Partition.Topic)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Why a mirror will not confirm.
var remainsBecause = map[wire.FollowerRole]string{
	wire.FollowerFailback: "it has been promoted, and has not confirmed yet",
	wire.FollowerPromoted: "it has been promoted; erase in its cluster too",
	wire.FollowerDeleted:  "it has been deleted, and its topics may be left; erase in its cluster too",
	wire.FollowerTooOld:   "its cluster needs feature level 7, and erases once it has that",
}

// A registration is what a source knows of a mirror.
type registration struct {
	role wire.FollowerRole
	user string
}

// registrant tells an operator how to stop a mirror that is not one of theirs, since any reader may register one.
func (m registration) registrant() string {
	if m.user == "" {
		return ""
	}
	return fmt.Sprintf("; it belongs to the user %.100q, who can register it again while allowed to read the topic", m.user)
}

// mirrorsOf returns the other clusters' mirrors of an erasure's topics.
func mirrorsOf(image *coord.Image, h erased.Header) map[string]registration {
	if image.TableLen(meta.FollowersTable)+image.TableLen(meta.HoldsTable) == 0 {
		return nil
	}
	roles, topics := map[string]registration{}, topicsOf(image, h)
	for _, id := range topics {
		for item := range image.Items(meta.HoldsTable, meta.TopicPrefix(id)) { // all that an older release leaves here
			_, name := meta.SplitKey(item.Key)
			roles[name] = registration{role: wire.FollowerTooOld}
		}
	}
	for _, id := range topics {
		for item := range image.Items(meta.FollowersTable, meta.TopicPrefix(id)) {
			_, name, role := meta.ReadFollower(item)
			roles[name] = registration{role, meta.FollowerUser(item)}
		}
	}
	return roles
}

// ErasureStatements names the mirrors that have no current note in a receipt, and the source that a standby waits for.
func ErasureStatements(image *coord.Image, h erased.Header) (all []wire.ErasureStatement) {
	for name, m := range mirrorsOf(image, h) {
		note, item := meta.ReportOf(image, h.ID, name)
		switch {
		case item.Version > h.Version || note.State > wire.ErasureRemains:
		case m.role != wire.FollowerActive:
			all = append(all, wire.ErasureStatement{State: wire.ErasureRemains, Subject: meta.MirrorSubject(name), Detail: remainsBecause[m.role]})
		case h.Phase < erased.Swept && isHeld(image, h):
			all = append(all, wire.ErasureStatement{State: wire.ErasureHeld, Subject: meta.MirrorSubject(name), Detail: "it follows when the hold ends"})
		default:
			all = append(all, wire.ErasureStatement{State: wire.ErasureUnconfirmed, Subject: meta.MirrorSubject(name),
				Detail: "it has not confirmed; if it is gone for good, run `teralog mirror delete " + name + "`" + m.registrant()})
		}
	}
	for _, statements := range meta.AbandonedCopies(image, h) {
		for _, s := range statements {
			if _, item := erased.Note(image, h.ID, s.Subject); item.Version == 0 {
				all = append(all, s)
			}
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
func forgetOps(image *coord.Image, name string) (ops []coord.Op) {
	ops = meta.AbandonedOps(image)
	for h := range erased.Headers(image) {
		_, concerned := mirrorsOf(image, h)[name]
		if note, item := meta.ReportOf(image, h.ID, name); concerned && (item.Version < h.Version || note.State > wire.ErasureRemains) {
			ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: meta.MirrorSubject(name), Detail: "it was deleted here before it had confirmed"}))
		}
	}
	for item := range image.Items(meta.FollowersTable, "") {
		if strings.HasSuffix(item.Key, "/"+name) {
			ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}
