package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

const (
	manageEvery  = 2 * time.Second  // between the rounds of a running mirror
	refreshEvery = 30 * time.Second // for topic settings and holds
	recopyEvery  = time.Hour        // unchanged group offsets, so that they do not expire
)

// A manager does a mirror's work on the controller, in rounds, for one version of its record.
type manager struct {
	in                         *instance
	busy                       bool
	dueAt, refreshAt, recopyAt time.Duration
	problem                    string
	copied                     map[string][]wire.GroupOffset // by group
	unreadable                 []string                      // the handlers' topics that are left out
	hidden                     []string                      // those that the source does not even list
	listings                   listings                      // of a Teralog source
	changes                    changeTracker
	cleared                    int                   // topics; see uncopiedOffsets
	drains                     map[wire.TopicID]bool // the findings of unselectedDelayTopics
	inquiry                    inquiry               // of a Kafka source
	still                      standstill            // of a Kafka source that is being drained
}

// A round is one run of the manager. Its steps can be repeated, so a new
// controller simply starts another one.
type round struct {
	*instance
	manager *manager
	dryRun  bool             // change nothing
	refresh bool             // also copy settings and holds
	topics  []wire.TopicMeta // of the source, that match or are linked
	others  []wire.TopicMeta // the rest, without those of handlers
	links   []link
	status  wire.MirrorStatus
	problem error // of a step that does not end the round

	described   bool     // the copies have their settings already
	unlisted    bool     // the round has skipped listSource
	hasDelays   bool     // the sealed source has delayed records
	sourceNames []string // of all topics that a native source lists

	validated map[string]bool // the partition counts and settings that the controller has accepted in a dry run
}

// newDryRun returns a round that the caller must close.
func newDryRun(s *host, rec record) *round {
	in := newInstance(s, rec)
	return &round{instance: in, manager: newManager(in), dryRun: true, validated: map[string]bool{}}
}

// errWait ends a round that must wait for the leaders.
var errWait = errors.New("not finished")

// newManager returns one that does nothing until Tick.
func newManager(in *instance) *manager { return &manager{in: in} }

// leftOut names a topic of a handler that the mirror's user may not copy, or returns "".
func (m *manager) leftOut() string {
	if names := slices.Concat(m.unreadable, m.hidden); len(names) > 0 {
		return slices.Min(names)
	}
	return ""
}

// copier returns what copies users, rights and group settings in this round.
func (r *round) copier() entryCopier {
	topics := func(co *task.Coro) (_ []wire.TopicMeta, err error) {
		if r.unlisted {
			err = r.listSource(co)
		}
		return r.topics, err
	}
	return entryCopier{instance: r.instance, listings: &r.manager.listings, dryRun: r.dryRun, refresh: r.refresh, selected: topics}
}

// tick starts a round if one is due.
func (m *manager) tick() {
	r, now := m.in, m.in.Now().Mono
	if m.busy || now < m.dueAt {
		return
	}
	if now >= m.recopyAt {
		m.copied, m.recopyAt = map[string][]wire.GroupOffset{}, now+recopyEvery
	}
	x := &round{instance: r, manager: m, refresh: now >= m.refreshAt || r.state == wire.MirrorDraining}
	m.busy = true
	r.coroutines.Go(x.run, func(err error) {
		m.busy, m.problem, m.dueAt = false, "", r.Now().Mono+manageEvery
		switch err = cmp.Or(err, x.problem); {
		case err == errWait:
			m.dueAt = 0
		case err != nil:
			if m.problem = err.Error(); r.movesDelays || r.state == wire.MirrorDraining { // clients are waiting
				m.dueAt = r.Now().Mono + retryDelay
			}
		case x.refresh:
			m.refreshAt = now + refreshEvery
		}
	})
}

// run takes the steps of the record's state.
func (r *round) run(co *task.Coro) error {
	if next, ok := (vault{r.Keys}).renewed(r.record); ok {
		return r.store(co, next, next.state)
	}
	if r.FromKafka() {
		return r.runKafka(co)
	}
	switch r.Stage() {
	case Running:
		return r.manager.followSource(co, r)
	case Draining:
		if err := r.confirm(co); err != nil {
			return err
		}
		return r.endDrain(co, r.drainSource(co))
	case Resuming:
		return co.Steps(r.confirm, r.listSource, r.unsealSource, r.resume)
	case Choosing, Recovering, MovingDelays, Forking:
		return co.Steps(r.confirm, handover{r}.giveBack, handover{r}.voidDelays, r.observe, r.promote)
	case Deleting:
		return co.Steps(r.confirm, handover{r}.giveBack, handover{r}.voidDelays, r.observe, r.promoteTopics,
			r.tolerate(r.releaseHolds), r.confirm, r.forget)
	}
	return nil
}

// followSource leaves out the topics and groups if an earlier round has seen them as they are.
func (m *manager) followSource(co *task.Coro, r *round) error {
	q, c := askQuiet(co, r.instance), &m.changes
	c.update(co, r, q)
	r.described = c.described
	if c.described && q.Base != 0 && q.Base == c.refreshed {
		r.refresh = false
	}
	if c.listingHolds(q) && !r.refresh {
		r.unlisted = true
		return co.Steps(r.confirm, r.copier().sync)
	}
	c.forgetListing()
	stale := r.source.stale
	err := co.Steps(r.confirm, r.observe, r.recordFailures, r.tolerate(handover{r}.voidDelays), r.listSource,
		r.tolerate(r.syncTopics), r.tolerate(r.syncGroups), r.tolerate(r.copier().sync), r.renewHolds)
	if err != nil || r.problem != nil {
		return err
	}
	c.listed = q
	c.described = c.described || r.refresh && r.source.stale == stale
	unknown := func(p wire.MirrorPartition) bool { return p.End < 0 }
	if r.refresh && len(r.failed) == 0 && !slices.ContainsFunc(r.status.Partitions, unknown) { // cuts leave out the failed topics
		c.refreshed = q.Base
	}
	return nil
}

// drainSource is the part of a planned promotion that can be cancelled.
func (r *round) drainSource(co *task.Coro) error {
	return co.Steps(
		r.listSource, r.syncTopics, handover{r}.voidDelays, r.drainDelayTopics, r.sealSource, r.observe, r.awaitDrained,
		r.listSource, r.syncTopics, r.observe, r.awaitDrained, // what the source has added meanwhile
		r.checkDelays, handover{r}.awaitCut, r.syncGroups, handlerTopics{r}.awaitNew, r.copier().sync, r.releaseHolds,
	)
}

// promote is the rest.
func (r *round) promote(co *task.Coro) error {
	if r.lands() {
		return errWait
	}
	if r.movesDelays {
		if err := r.eachDelayed(co, r.moveDelays); err != nil {
			return err
		}
		if err := (handover{r}).cancelExported(co); err != nil {
			return err
		}
		return r.enter(co, r.next()) // the next version of the record fences late imports
	}
	if err := co.Steps(handover{r}.reopenDelayTopics, r.promoteTopics); err != nil {
		return err
	}
	return r.enter(co, r.next())
}

func (r *round) resume(co *task.Coro) error { return r.enter(co, r.next()) }

// tolerate returns a step whose failure is reported, but does not end the round.
func (r *round) tolerate(step func(*task.Coro) error) func(*task.Coro) error {
	return func(co *task.Coro) error {
		err := step(co)
		r.problem = cmp.Or(r.problem, err)
		return nil
	}
}

// A refusal says what a planned promotion would leave behind.
type refusal struct{ error }

func refusef(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// endDrain acts on the result of a drain. Retrying a refusal would only keep the source sealed.
func (r *round) endDrain(co *task.Coro, err error) error {
	switch _, refused := errors.AsType[refusal](err); {
	case err == nil:
		return r.enter(co, r.drained(r.hasDelays, r.status.Cut.Time != 0))
	case refused:
		return r.enter(co, r.refused(err.Error()))
	case errors.Is(err, wire.CodeDenied):
		return r.enter(co, r.refused("the source refused the promotion: "+err.Error()))
	}
	return err
}

// confirm keeps a deposed controller from acting on an old record.
func (r *instance) confirm(co *task.Coro) error {
	err := co.Wait(r.Barrier)
	if item, _ := r.Image().Get(mirrorsTable, r.Name); err == nil && item.Version != r.version {
		return errWait
	}
	return err
}

func (r *round) observe(co *task.Coro) error {
	image := r.Image()
	r.links = linksOf(image, r.Name)
	r.status = gather(co, r.host, image, r.record)
	return nil
}

// progressOf returns the observed partitions of a topic.
func (r *round) progressOf(topic string) []wire.MirrorPartition {
	all := r.status.Partitions
	from, _ := slices.BinarySearchFunc(all, topic, func(p wire.MirrorPartition, name string) int { return cmp.Compare(p.Topic, name) })
	to := from
	for to < len(all) && all[to].Topic == topic {
		to++
	}
	return all[from:to]
}

func (r *round) enter(co *task.Coro, next record) error {
	return r.store(co, next, next.state, next.failure)
}

// store replaces the record, which ends the round, and calls StateChanged for each of news.
func (r *round) store(co *task.Coro, next record, state wire.MirrorState, news ...string) error {
	if err := r.commit(co, r.Submit, coord.Put{Ops: []coord.Op{next.op()}}); err != nil {
		return err
	}
	for _, text := range news {
		r.StateChanged(r.Name, state, text)
	}
	return errWait
}

var sealed = wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}

func (r *round) sealSource(co *task.Coro) error { return r.setSourceRole(co, r.topics, "sealed") }

func (r *round) unsealSource(co *task.Coro) error {
	unselected, err := handover{r}.unselectedDelayTopics(co)
	return cmp.Or(r.setSourceRole(co, slices.Concat(r.topics, unselected), "none"), err)
}

// setSourceRole seals or unseals the source's topics.
func (r *round) setSourceRole(co *task.Coro, topics []wire.TopicMeta, role string) error {
	set := []wire.Setting{{Key: coord.KeyMirrorRole, Value: role}}
	return r.source.eachDescribed(co, topics, func(co *task.Coro, t wire.TopicMeta) error {
		d, err := r.source.describe(co, t)
		if err == nil && slices.Contains(d.Settings, sealed) != (role == sealed.Value) {
			req := &wire.AlterTopicRequest{Name: t.Name, Set: set, ValidateOnly: r.dryRun}
			err = r.source.ask(co, req, new(wire.AlterTopicResponse))
		}
		return about("topic "+t.Name, err)
	})
}

// awaitDrained waits for every partition. One that the source no longer shows may
// only be hidden by an access rule, so an operator has to decide about it.
func (r *round) awaitDrained(*task.Coro) error {
	if slices.ContainsFunc(r.status.Partitions, func(p wire.MirrorPartition) bool { return !p.Drained }) {
		return errWait
	}
	return nil
}

// promoteTopics makes each topic writable once all its partitions have forked.
func (r *round) promoteTopics(co *task.Coro) error {
	return each(co, r.links, func(co *task.Coro, l link) error {
		if l.promoted() || !r.promotes(l.topic.Name) {
			return nil
		}
		for _, p := range r.progressOf(l.topic.Name) {
			if !p.Forked {
				return errWait
			}
			l.forks = append(l.forks, p.End)
		}
		l.local = l.topic.ID
		return r.changeTopic(co, coord.MirrorTopic{ID: l.local, Promote: true, Link: l.op(l.topic.Name)})
	})
}

func (r *round) changeTopic(co *task.Coro, cmd coord.MirrorTopic) error {
	cmd.If = append(cmd.If, coord.Op{Table: mirrorsTable, Key: r.Name, Expect: r.version})
	return r.commit(co, r.Submit, cmd)
}

// forget deletes the gaps, the links and the notes of copied ACLs, and then the record.
func (r *round) forget(co *task.Coro) error {
	image := r.Image()
	ops := append(dropGaps(image, r.Name), coord.Op{Table: accessTable, Key: r.Name, Delete: true})
	ops = append(ops, dropLanded(image, r.id)...)
	for item := range image.Items(linksTable, "") {
		if l, _ := readLink(image, item); l.mirror == r.Name {
			ops = append(ops, coord.Op{Table: linksTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	for item := range image.Items(aclsTable, r.Name+"/") {
		ops = append(ops, coord.Op{Table: aclsTable, Key: item.Key, Delete: true})
	}
	if err := r.putAll(co, r.Submit, ops); err != nil {
		return err
	}
	return r.putAll(co, r.Submit, []coord.Op{{Table: mirrorsTable, Key: r.Name, Delete: true, Expect: r.version}})
}
