package reconcile

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// drainSource is the part of a planned promotion that can be cancelled.
func (r *round) drainSource(co *task.Coro) error {
	return co.Steps(
		r.listSource, r.syncTopics, delayTransfer{r}.voidDelays, r.drainDelayTopics, r.sealSource, r.observe, r.awaitDrained,
		r.listSource, r.syncTopics, r.observe, r.awaitDrained, // what the source has added meanwhile
		r.checkDelays, delayTransfer{r}.awaitCut, r.syncGroups, handlerTopics{r}.awaitNew, r.copier().Sync, r.releaseHolds,
	)
}

// promote is the rest.
func (r *round) promote(co *task.Coro) error {
	if r.Recovers() {
		return host.ErrWait
	}
	if r.MovesDelays {
		if err := r.eachDelayed(co, r.moveDelays); err != nil {
			return err
		}
		if err := (delayTransfer{r}).cancelExported(co); err != nil {
			return err
		}
		return r.enter(co, r.Next()) // the next version of the record fences late imports
	}
	if err := co.Steps(delayTransfer{r}.reopenDelayTopics, r.promoteTopics); err != nil {
		return err
	}
	return r.enter(co, r.Next())
}

func (r *round) resume(co *task.Coro) error { return r.enter(co, r.Next()) }

// endDrain acts on the result of a drain. Retrying a refusal would only keep the source sealed.
func (r *round) endDrain(co *task.Coro, err error) error {
	switch _, refused := errors.AsType[host.Refusal](err); {
	case err == nil:
		return r.enter(co, r.Drained(r.hasDelays, r.status.Cut.Time != 0))
	case refused:
		return r.enter(co, r.Refused(err.Error()))
	case errors.Is(err, wire.CodeDenied):
		return r.enter(co, r.Refused("the source refused the promotion: "+err.Error()))
	}
	return err
}

var sealed = wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}

func (r *round) sealSource(co *task.Coro) error { return r.setSourceRole(co, r.topics, "sealed") }

func (r *round) unsealSource(co *task.Coro) error {
	unselected, err := delayTransfer{r}.unselectedDelayTopics(co)
	return cmp.Or(r.setSourceRole(co, slices.Concat(r.topics, unselected), "none"), err)
}

// setSourceRole seals or unseals the source's topics.
func (r *round) setSourceRole(co *task.Coro, topics []wire.TopicMeta, role string) error {
	set := []wire.Setting{{Key: coord.KeyMirrorRole, Value: role}}
	return r.Upstream.EachDescribed(co, topics, func(co *task.Coro, t wire.TopicMeta) error {
		d, err := r.Upstream.Describe(co, t)
		if err == nil && slices.Contains(d.Settings, sealed) != (role == sealed.Value) {
			req := &wire.AlterTopicRequest{Name: t.Name, Set: set, ValidateOnly: r.dryRun}
			err = r.Upstream.Ask(co, req, new(wire.AlterTopicResponse))
		}
		return host.About("topic "+t.Name, err)
	})
}

// awaitDrained waits for every partition. One that the source no longer shows may
// only be hidden by an access rule, so an operator has to decide about it.
func (r *round) awaitDrained(*task.Coro) error {
	if slices.ContainsFunc(r.status.Partitions, func(p wire.MirrorPartition) bool { return !p.Drained }) {
		return host.ErrWait
	}
	return nil
}

// promoteTopics makes each topic writable once all its partitions have forked.
func (r *round) promoteTopics(co *task.Coro) error {
	return host.Each(co, r.links, func(co *task.Coro, l meta.Link) error {
		if l.Promoted() || !r.Promotes(l.Topic.Name) {
			return nil
		}
		for _, p := range r.progressOf(l.Topic.Name) {
			if !p.Forked {
				return host.ErrWait
			}
			l.Forks = append(l.Forks, p.End)
		}
		l.Local = l.Topic.ID
		return r.changeTopic(co, coord.MirrorTopic{ID: l.Local, Promote: true, Link: l.Op(l.Topic.Name)})
	})
}

// forget deletes the gaps, the links and the notes of copied ACLs, and then the record.
func (r *round) forget(co *task.Coro) error {
	image := r.Image()
	ops := append(meta.DropGaps(image, r.Name), coord.Op{Table: meta.AccessTable, Key: r.Name, Delete: true})
	ops = append(ops, meta.DropRecovered(image, r.ID)...)
	for item := range image.Items(meta.LinksTable, "") {
		if l, _ := meta.ReadLink(image, item); l.Mirror == r.Name {
			ops = append(ops, coord.Op{Table: meta.LinksTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	for item := range image.Items(meta.ACLsTable, r.Name+"/") {
		ops = append(ops, coord.Op{Table: meta.ACLsTable, Key: item.Key, Delete: true})
	}
	if err := r.PutAll(co, r.Submit, ops); err != nil {
		return err
	}
	return r.PutAll(co, r.Submit, []coord.Op{{Table: meta.MirrorsTable, Key: r.Name, Delete: true, Expect: r.Version}})
}
