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
			f := follower{followerIndex: s.followersIn(image), name: req.Mirror, who: who, created: req.Created, record: req.Record, role: min(req.Role, wire.FollowerTooOld)}
			f.copied, f.topics = map[wire.TopicID]bool{}, map[wire.TopicID]string{}
			for _, id := range append(f.forgotten(), req.Topics...) {
				t := image.TopicByID(id)
				switch f.copied[id] = true; {
				case readable(id), t != nil && t.Trashed() && f.isRegistered(id): // the right to read dead letters ends in the trash
					f.topics[id] = t.Name
				case t == nil && f.isRegistered(id):
					f.topics[id] = f.deleted[id]
				}
				if t == nil || t.Trashed() && f.topics[id] != "" {
					resp.Deleted = append(resp.Deleted, id)
				}
			}
			ops, err := f.register()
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
	*followerIndex
	name    string
	who     *admission.Caller
	created wire.UUID
	record  int64
	role    wire.FollowerRole
	copied  map[wire.TopicID]bool   // the topics of which it has copies
	topics  map[wire.TopicID]string // the names of those that it may read, or had registered before their deletion
}

func (f follower) isRegistered(id wire.TopicID) bool {
	_, found := f.image.Get(meta.FollowersTable, meta.TopicPrefix(id)+f.name)
	return found
}

// forgotten returns the registered topics of a mirror that is being deleted. It drops its links before it ends, but keeps the copies.
func (f follower) forgotten() (ids []wire.TopicID) {
	if f.role != wire.FollowerDeleted {
		return nil
	}
	for item := range f.image.Items(meta.FollowersTable, "") {
		if known := meta.ReadFollower(item); known.Mirror == f.name && known.Created == f.created {
			ids = append(ids, known.Topic)
		}
	}
	return ids
}

// register returns the operations that store the follower's topics and role. They begin with those of reviseReports.
func (f follower) register() ([]coord.Op, error) {
	var ops []coord.Op
	dropped, heirs := map[wire.TopicID]bool{}, map[wire.TopicID]string{}
	added, changed := maps.Clone(f.topics), map[wire.TopicID]bool{}
	versions, others := map[wire.TopicID]int64{}, map[wire.TopicID]int{}
	for item := range f.image.Items(meta.FollowersTable, "") {
		known := meta.ReadFollower(item)
		id, same, own := known.Topic, known.Mirror == f.name, known.User == f.who.Principal || f.who.Superuser
		switch {
		case same && !own: // or any reader could confirm in its name
			return nil, wire.Errorf(wire.CodeDenied, "another user has registered mirror %s; run `teralog mirror delete %[1]s` in its source first", f.name)
		case same && known.Role != f.role && f.record < known.Record:
			return nil, host.Invalid("a later request of mirror %s has changed its role", f.name)
		case same && f.topics[id] != "":
			versions[id] = item.Version
			if known.Role == f.role || f.role != wire.FollowerActive { // a promotion keeps what has been confirmed
				delete(added, id)
			}
			changed[id] = known.Role != f.role || known.Created != f.created
		case same && known.Created != f.created && !f.copied[id]: // an earlier mirror of that name has left the copy behind
			known.Mirror = strings.Replace(f.name, "@", fmt.Sprintf(".%x@", known.Created[:4]), 1)
			if known.Role == wire.FollowerActive {
				known.Role = wire.FollowerDeleted
			}
			ops, heirs[id] = append(ops, known.Op(), coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true}), known.Mirror
		case same && !f.copied[id]:
			ops, dropped[id] = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true}), true
		case own && f.topics[id] != "" && f.role == wire.FollowerActive && known.Role != wire.FollowerActive && meta.SameCluster(known.Mirror, f.name): // it has taken that copy over
			ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true})
		default:
			others[id]++
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.topics)) {
		if versions[id] == 0 && others[id] >= MaxHolds {
			return nil, tooManyMirrors(f.image.TopicByID(id))
		}
		if added[id] != "" || changed[id] {
			op := meta.Follower{Topic: id, TopicName: f.topics[id], Mirror: f.name, Created: f.created, Role: f.role, Record: f.record, User: f.who.Principal}.Op()
			op.Expect = cmp.Or(versions[id], coord.Absent)
			ops = append(ops, op)
			if item, found := f.image.Get(meta.FollowersTable, meta.TopicPrefix(id)+unnamedMirror); found && meta.ReadFollower(item).User == f.who.Principal {
				ops = append(ops, coord.Op{Table: meta.FollowersTable, Key: item.Key, Delete: true}) // it has been upgraded, or its next fetch registers it again
			}
		}
	}
	if len(ops) == 0 {
		return nil, nil
	}
	return append(f.reviseReports(added, dropped, heirs), ops...), nil
}

// reviseReports returns the operations that fit the follower's reports to its new registrations. It has added some
// topics, and dropped its copies of others. heirs has the names under which the copies of an earlier mirror stay registered.
func (f follower) reviseReports(added map[wire.TopicID]string, dropped map[wire.TopicID]bool, heirs map[wire.TopicID]string) (ops []coord.Op) {
	for h := range erased.Headers(f.image) {
		report, item := reportOf(f.image, h.ID, f.name)
		done := item.Version > h.Version && report.State <= wire.ErasureRemains
		var isAdded, isDropped, isInherited, stays bool
		for _, id := range f.topicsOf(h) {
			isAdded, isDropped, isInherited = isAdded || added[id] != "", isDropped || dropped[id], isInherited || heirs[id] != ""
			stays = stays || f.copied[id] && f.isRegistered(id)
			if heirs[id] != "" && done {
				ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: report.State, Subject: mirrorSubject(heirs[id]), Detail: report.Detail}))
			}
		}
		switch {
		case isDropped && !done && !stays && !isAdded:
			ops = append(ops, erased.NoteOp(h.ID, wire.ErasureStatement{State: wire.ErasureRemains, Subject: mirrorSubject(f.name),
				Detail: "it deleted its copy before it had confirmed, so its own mirrors, or brokers that were down, may have the records"}))
		case item.Version != 0 && (isAdded || isInherited && !stays || report.State > wire.ErasureRemains && (stays || isDropped || isInherited)):
			ops = append(ops, coord.Op{Table: erased.NotesTable, Key: item.Key, Delete: true})
		}
	}
	return ops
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
		note, stored := reportOf(f.image, item.Key, f.name)
		if stored.Version > item.Version && note.State <= wire.ErasureRemains {
			continue
		}
		if meta.OfferIsFull(len(resp.Erasures), bytes) {
			resp.Cursor = min(resp.Cursor, item.Version-1)
			continue
		}
		e, withheld := f.share(erased.HeaderOf(item))
		if withheld || len(e.Topics) > 0 {
			resp.Cursor = min(resp.Cursor, item.Version-1)
		}
		if len(e.Topics) == 0 {
			resp.Withheld = resp.Withheld || withheld
			continue
		}
		if r := reports[e.ID]; r.Digest == e.Digest {
			e = wire.MirroredErasure{ID: e.ID, Digest: e.Digest, Final: e.Final}
			next := wire.ErasureStatement{State: min(r.State, wire.ErasureUnconfirmed), Subject: mirrorSubject(f.name), Detail: fmt.Sprintf("%.400s", r.Detail)}
			switch done := next.State <= wire.ErasureRemains; {
			case !done && f.role != wire.FollowerActive: // it may stop at any time, so nothing must wait for it
			case e.Final || next.State == wire.ErasureHeld:
				if done || next != note {
					ops = append(ops, erased.NoteOp(e.ID, next))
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

// share returns what concerns the follower of an erasure, which is nothing if it has no topics.
// withheld says that its user has lost the right to read one of them.
func (f follower) share(h erased.Header) (e wire.MirroredErasure, withheld bool) {
	e = wire.MirroredErasure{ID: h.ID, User: h.User, Reference: h.Reference, Created: h.Created, Urgent: h.Urgent}
	var copies, keys []string
	for _, id := range f.topicsOf(h) {
		switch name := f.topics[id]; {
		case name == "":
			withheld = withheld || f.isRegistered(id)
		case slices.Contains(h.Topics, name):
			e.Topics = append(e.Topics, name)
		default:
			copies = append(copies, name)
		}
	}
	if len(e.Topics) == 0 {
		if e.Topics = copies; len(copies) == 0 {
			return e, withheld
		}
	}
	for p := range erased.Parts(f.image, h.ID) {
		id := p.Partition.Topic
		// A standby may need the compacted log to tell which older values have gone; see verify.Superseded.
		waits := !p.Finished && (p.CompactTo > 0 || erased.ProgressOf(f.image, p).Held())
		offered := f.topics[id] != "" && !waits
		// The registration of a deleted topic is lacking if the mirror has returned after `mirror delete`.
		if f.copied[id] && f.image.TopicByID(id) == nil && (f.topics[id] != "" || f.who.May(wire.OpRead, wire.ResourceTopic, p.Topic)) {
			if slices.Contains(h.Topics, p.Topic) {
				e.Topics = append(e.Topics, p.Topic)
			}
			offered = true
		}
		if offered && p.PurgeTo == 0 {
			e.Parts, keys = append(e.Parts, wire.MirroredPart{Data: p.Encode()}), append(keys, p.Key())
		}
	}
	slices.Sort(e.Topics)
	slices.Sort(keys)
	e.Topics, e.Final = slices.Compact(e.Topics), h.Phase == erased.Swept && h.Awaits == "" && !withheld
	digest := fnv.New64a()
	fmt.Fprint(digest, e.Final, e.Topics, keys)
	if e.Final {
		fmt.Fprint(digest, h.Version)
	}
	e.Digest = digest.Sum64() | 1
	return e, withheld
}
