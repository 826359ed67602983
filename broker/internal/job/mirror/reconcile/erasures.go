package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// An erasureFollower applies the source's erasures in this cluster, and reports their progress. It runs beside
// the rounds, since it must also work while those fail or the mirror is paused. The source keeps track of what is confirmed.
type erasureFollower struct {
	*upstream.Instance
	busy    bool
	dueAt   time.Duration
	problem string

	seen    *coord.Image
	inputs  [3]int64 // of this cluster's metadata, from which links and role follow
	links   map[wire.TopicID]meta.Link
	deleted []wire.TopicID // of the links' sources, by the last response
	role    wire.FollowerRole
	version int64 // of the source, if it had no work then; else 0
	cursor  int64
	pending map[string]*followedErasure
}

// A followedErasure is one that the source has yet to record as confirmed.
type followedErasure struct {
	digest   uint64 // 0: the source no longer offers it
	final    bool
	since    time.Duration // the mirror must reach the source's state of this time
	caughtUp bool          // it has done so once
}

func (f *erasureFollower) tick() {
	stage := f.Stage()
	follows := stage == meta.Running || stage == meta.Paused || stage == meta.Failed || stage == meta.Promoted
	if f.busy || !follows || f.FromKafka() || f.Now().Mono < f.dueAt {
		return
	}
	f.busy = true
	f.Coroutines.Go(f.sync, func(err error) {
		f.busy, f.problem, f.dueAt = false, "", f.Now().Mono+manageEvery
		switch {
		case len(f.links) == 0 && f.version != 0 && stage == meta.Running: // the source must learn of a new copy soon
			f.dueAt = 0
		case err == nil || err == host.ErrWait:
		case f.role == wire.FollowerPromoted: // its source may be gone for good
			f.dueAt = f.Now().Mono + refreshEvery
		case f.role == wire.FollowerActive:
			f.problem = "erasures: " + err.Error()
		}
	})
}

func (f *erasureFollower) sync(co *task.Coro) error {
	if err := f.update(co); err != nil {
		return err
	}
	if f.version != 0 && (f.role > wire.FollowerFailback || len(f.links) == 0) || len(f.links) == 0 && f.Stage() == meta.Paused {
		return nil
	}
	err := f.exchange(co)
	if err != nil {
		f.version, f.cursor = 0, 0
	}
	if upstream.LacksErasures(err) {
		return nil
	}
	return err
}

// update starts afresh when the mirror's topics or role have changed.
func (f *erasureFollower) update(co *task.Coro) error {
	image := f.Image()
	inputs := [...]int64{int64(image.Level()), image.TableVersion(meta.LinksTable), image.TableVersion(meta.FollowersTable)}
	if f.inputs == inputs && !linkedTopicsMoved(f.seen, image) {
		f.seen = image
		return nil
	}
	if err := f.Confirm(co); err != nil {
		return err
	}
	if f.Ended() {
		if err := f.stopAwaiting(co); err != nil {
			return err
		}
	}
	all := meta.StoredLinksOf(f.Image(), f.Name)
	f.links = map[wire.TopicID]meta.Link{}
	for _, l := range all {
		f.links[l.Source] = l
	}
	f.seen, f.inputs, f.role = image, inputs, f.roleFor(all)
	f.version, f.cursor, f.pending = 0, 0, nil
	return nil
}

// linkedTopicsMoved reports whether a topic with a link has been deleted, or has entered or left the trash.
func linkedTopicsMoved(old, image *coord.Image) bool {
	for before, after := range image.TopicChanges(old) {
		if before == nil || after != nil && before.Trashed() == after.Trashed() {
			continue
		}
		for _, t := range []*coord.Topic{before, cmp.Or(after, before)} {
			if _, linked := image.Get(meta.LinksTable, t.Name); linked {
				return true
			}
		}
	}
	return false
}

// roleFor trusts the old source of a promoted mirror again only during a failback to it.
func (f *erasureFollower) roleFor(links []meta.Link) wire.FollowerRole {
	image := f.Image()
	switch {
	case f.Stage() == meta.Deleting:
		return wire.FollowerDeleted
	case image.Level() < feature.Erasures && !f.Ended():
		return wire.FollowerTooOld
	case !f.Ended():
		return wire.FollowerActive
	}
	for _, l := range links {
		for item := range image.Items(meta.FollowersTable, meta.TopicPrefix(l.Topic.ID)) {
			if other := meta.ReadFollower(item); other.Role == wire.FollowerActive && f.inSource(other.Mirror) {
				return wire.FollowerFailback
			}
		}
	}
	return wire.FollowerPromoted
}

// inSource reports whether a name of the form mirror@cluster is that of a mirror in the source's cluster.
func (f *erasureFollower) inSource(name string) bool {
	return meta.SameCluster(name, holderName("", f.SourceCluster))
}

// stopAwaiting has the erasures that wait for the source search for copies a last time, and end by themselves.
func (f *erasureFollower) stopAwaiting(co *task.Coro) error {
	for {
		if err := f.tryStopAwaiting(co); wire.CodeOf(err) != wire.CodeConflict { // with the search for copies
			return err
		}
		if err := f.Confirm(co); err != nil {
			return err
		}
	}
}

func (f *erasureFollower) tryStopAwaiting(co *task.Coro) error {
	var ops []coord.Op
	for h := range erased.Headers(f.Image()) {
		if h.Awaits == f.Name {
			h.Awaits, h.Phase = "", erased.Submitted
			ops = append(ops, h.Op())
		}
	}
	return f.put(co, ops)
}

func (f *erasureFollower) put(co *task.Coro, ops []coord.Op) error {
	for len(ops) > 0 {
		some := erased.Fitting(ops)
		if err := f.Commit(co, f.Submit, coord.Put{Ops: some}); err != nil {
			return err
		}
		ops = ops[len(some):]
	}
	return nil
}

func (f *erasureFollower) exchange(co *task.Coro) error {
	if f.version != 0 {
		resp, err := f.Upstream.AskErasures(co, &wire.MirrorErasuresRequest{Action: wire.MirrorErasuresProbe})
		if err != nil || resp.Version == f.version {
			return err
		}
	}
	if err := f.Confirm(co); err != nil {
		return err
	}
	req := &wire.MirrorErasuresRequest{Action: wire.MirrorErasuresSync, Mirror: holderName(f.Name, f.Cluster), Created: f.ID, Role: f.role, Record: f.Version}
	req.Version, req.Reports = f.cursor, f.reports()
	for id := range f.links {
		req.Topics = append(req.Topics, id)
	}
	slices.Sort(req.Topics)
	resp, err := f.Upstream.AskErasures(co, req)
	if err == nil && resp.Version == 0 { // it has registered the mirror
		req.Version = 0
		resp, err = f.Upstream.AskErasures(co, req)
	}
	if err != nil {
		return err
	}
	before := f.pending
	f.version, f.cursor, f.pending, f.deleted = 0, resp.Cursor, map[string]*followedErasure{}, resp.Deleted
	for _, e := range resp.Erasures {
		if known := before[e.ID]; known != nil && known.digest == e.Digest && len(e.Topics) == 0 {
			f.pending[e.ID] = known
		} else if failure := f.apply(co, e); failure == nil {
			f.pending[e.ID] = &followedErasure{digest: e.Digest, final: e.Final, since: f.Now().Mono}
		} else if wire.CodeOf(failure) != wire.CodeConflict { // with the search for copies
			err = host.About(fmt.Sprintf("%.40s", e.ID), failure)
		}
	}
	f.addWithdrawn(resp, before)
	if len(resp.Erasures)+len(f.pending) == 0 && !resp.Withheld { // the version does not show a change of rights
		f.version = resp.Version
	}
	if failure := f.put(co, f.nameOrphans()); failure != nil {
		f.pending = nil // so that no report lacks those statements
		return failure
	}
	return errors.Join(err, f.settle(co))
}

const confirmedFormat = "%d records and %d copies; confirmed by all its replicas; " +
	"a record that only the mirror still has, such as one that its source had trimmed or expired, was not found and stays there"

// addWithdrawn counts an erasure as final if it waits for the source, which no longer offers it. Its topics are no longer mirrored.
func (f *erasureFollower) addWithdrawn(resp *wire.MirrorErasuresResponse, before map[string]*followedErasure) {
	offered, bytes := map[string]bool{}, 0
	for _, e := range resp.Erasures {
		offered[e.ID] = true
		for _, p := range e.Parts {
			bytes += len(p.Data)
		}
	}
	if resp.Version == 0 || resp.Withheld || meta.OfferIsFull(len(resp.Erasures), bytes) {
		return
	}
	for h := range erased.Headers(f.Image()) {
		if h.Awaits != f.Name || offered[h.ID] {
			continue
		}
		if f.pending[h.ID] = before[h.ID]; before[h.ID] == nil || before[h.ID].digest != 0 {
			f.pending[h.ID] = &followedErasure{final: true, since: f.Now().Mono}
		}
	}
}

// reports leaves out the mirrors in the source's cluster, which during a failback would wait for each other.
func (f *erasureFollower) reports() (all []wire.ErasureReport) {
	image := f.Image()
	for id, e := range f.pending {
		h, found := erased.Find(image, id)
		if !found {
			continue
		}
		receipt := f.Erasures().Receipt(image, h)
		statements := slices.DeleteFunc(receipt.Statements, func(s wire.ErasureStatement) bool {
			return f.inSource(s.Subject) || s.Subject == meta.SourceSubject && !e.final
		})
		r := wire.ErasureReport{ID: id, Digest: e.digest, Detail: fmt.Sprintf(confirmedFormat, receipt.Records, receipt.Copies)}
		if len(statements) > 0 && statements[0].State != wire.ErasureConfirmed {
			r.State, r.Detail = statements[0].State, fmt.Sprintf("%.400s", statements[0].Subject+": "+statements[0].Detail)
		}
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b wire.ErasureReport) int { return strings.Compare(a.ID, b.ID) })
	return all
}

// settle starts the last search for the copies of each erasure that the source has finished, once the mirror has caught up
// with that. It waits for two cuts, since the checkpointer drops the old pages of delayed records when it takes the second.
func (f *erasureFollower) settle(co *task.Coro) error {
	var reached *time.Duration
	var ops []coord.Op
	for id, e := range f.pending {
		if h, _ := erased.Find(f.Image(), id); !e.final || h.Awaits != f.Name || !f.Pulls() {
			continue
		}
		if reached == nil {
			reached = new(f.reached(co))
		}
		switch h, _ := erased.Find(f.Image(), id); {
		case *reached < e.since:
		case !e.caughtUp:
			e.caughtUp, e.since = true, f.Now().Mono+checkpoint.DropEvery
		case h.Awaits == f.Name && h.Phase >= erased.Purging:
			h.Awaits, h.Phase, h.Settled = "", erased.Sweeping, true
			ops = append(ops, h.Op())
		case h.Awaits == f.Name:
			h.Awaits, h.Phase = "", erased.Submitted
			ops = append(ops, h.Op())
		}
	}
	slices.SortFunc(ops, func(a, b coord.Op) int { return strings.Compare(a.Key, b.Key) })
	if err := f.put(co, ops); wire.CodeOf(err) != wire.CodeConflict {
		return err
	}
	return nil
}

// reached returns the time of the source's state that the mirror's cut, retries and dead letters have reached, or -1.
// The copy of a deleted topic lags for ever. It has all that it will get, and the search here covers it.
func (f *erasureFollower) reached(co *task.Coro) time.Duration {
	asked := f.Now().Mono
	status := Gather(co, f.Host, f.Image(), f.Record)
	lags := []int64{0}
	if status.Cut.Time == 0 && status.Cut.Error != "" { // such as a checkpointer that has not responded
		return -1
	}
	if len(status.Cut.Topics) > 0 {
		lags = append(lags, status.Cut.AgeMillis)
	}
	for _, p := range status.Partitions {
		ended := p.Error != "" && slices.Contains(f.deleted, p.SourceTopic)
		if meta.IsHandlerTopic(p.Topic) && f.FailureOf(p.ID) == nil && !ended {
			lags = append(lags, p.LagMillis, fetch.CurrentFor.Milliseconds())
		}
	}
	if slices.Min(lags) < 0 {
		return -1
	}
	return asked - time.Duration(slices.Max(lags))*time.Millisecond
}
