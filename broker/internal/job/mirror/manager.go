package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	manageEvery  = 2 * time.Second  // between the rounds of a running mirror
	refreshEvery = 30 * time.Second // for topic settings and holds
	recopyEvery  = time.Hour        // unchanged group offsets, so that they do not expire
)

// A manager is what the controller's runner keeps between rounds.
type manager struct {
	busy                       bool
	dueAt, refreshAt, recopyAt time.Duration
	problem                    string
	copied                     map[string][]wire.GroupOffset // by group
	unreadable                 []string                      // the handlers' topics that are left out
	still                      standstill                    // of a Kafka source that is being drained
}

// A round is one pass of the manager. Its steps can be repeated, so a new
// controller simply starts another one.
type round struct {
	*runner
	dryRun  bool             // change nothing
	refresh bool             // also copy settings and holds
	topics  []wire.TopicMeta // of the source, that match or are linked
	links   []link
	status  wire.MirrorStatus
	problem error // of a step that does not end the round

	hasDelays   bool     // the sealed source has delayed records
	sourceNames []string // of all topics that a native source lists
}

// errWait ends a round that must wait for the leaders.
var errWait = errors.New("not finished")

func (r *runner) manage() {
	m, now := &r.manager, r.Now().Mono
	if m.busy || now < m.dueAt {
		return
	}
	if now >= m.recopyAt {
		m.copied, m.recopyAt = map[string][]wire.GroupOffset{}, now+recopyEvery
	}
	x := &round{runner: r, refresh: now >= m.refreshAt || r.state == wire.MirrorDraining}
	m.busy = true
	chain(func(err error) {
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
	}, x.steps()...)
}

func (r *round) steps() []func(func(error)) {
	type steps = []func(func(error))
	if r.FromKafka() {
		return kafkaSteps(r)
	}
	switch r.state {
	case wire.MirrorRunning:
		return steps{r.confirm, r.observe, r.recordFailures, r.listSource, r.tolerate(r.syncTopics), r.tolerate(r.syncGroups), r.renewHolds, r.collectGarbage}
	case wire.MirrorDraining:
		return steps{r.confirm, r.cancelIfRefused(r.listSource, r.syncTopics, r.setSourceRole("sealed"), r.observe, r.awaitDrained,
			r.listSource, r.syncTopics, r.observe, r.awaitDrained, r.checkDelays, r.syncGroups, r.releaseHolds), r.enter(wire.MirrorPromoting, "")}
	case wire.MirrorResuming:
		return steps{r.confirm, r.listSource, r.setSourceRole("none"), r.enter(wire.MirrorRunning, r.failure)}
	case wire.MirrorPromoting:
		if r.movesDelays { // the next version of the record fences late imports
			return steps{r.confirm, r.observe, r.moveDelays, r.enter(wire.MirrorPromoting, "")}
		}
		return steps{r.confirm, r.observe, r.promoteTopics, r.enter(wire.MirrorPromoted, "")}
	case wire.MirrorDeleting:
		return steps{r.confirm, r.observe, r.promoteTopics, r.tolerate(r.releaseHolds), r.confirm, r.forget}
	}
	return nil
}

func (r *round) tolerate(step func(func(error))) func(func(error)) {
	return func(done func(error)) {
		step(func(err error) {
			r.problem = cmp.Or(r.problem, err)
			done(nil)
		})
	}
}

// A refusal says what a planned promotion would leave behind.
type refusal struct{ error }

func refusef(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

// cancelIfRefused runs the steps of a drain. Retrying a refusal would only keep the
// source sealed.
func (r *round) cancelIfRefused(steps ...func(func(error))) func(func(error)) {
	return func(done func(error)) {
		chain(func(err error) {
			switch _, refused := errors.AsType[refusal](err); {
			case refused:
				r.enter(wire.MirrorResuming, err.Error())(done)
			case errors.Is(err, wire.CodeDenied):
				r.enter(wire.MirrorResuming, "the source refused the promotion: "+err.Error())(done)
			default:
				done(err)
			}
		}, steps...)
	}
}

// confirm keeps a deposed controller from acting on an old record.
func (r *round) confirm(done func(error)) {
	r.Barrier(r.then(func(err error) {
		if item, _ := r.Image().Get(mirrorsTable, r.Name); err == nil && item.Version != r.version {
			err = errWait
		}
		done(err)
	}))
}

func (r *round) observe(done func(error)) {
	image := r.Image()
	r.links = linksOf(image, r.Name)
	r.gather(image, r.record, func(status wire.MirrorStatus) {
		r.status = status
		done(nil)
	})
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

func (r *round) enter(state wire.MirrorState, failure string) func(func(error)) {
	return func(done func(error)) {
		next := r.record
		next.state, next.failure, next.movesDelays = state, failure, state == wire.MirrorPromoting && r.hasDelays
		if state != wire.MirrorPromoting {
			next.only, next.forced = nil, next.forced && state != wire.MirrorRunning
		}
		r.store(next, done, func() { r.StateChanged(r.Name, state, failure) })
	}
}

// store replaces the record, which ends the round.
func (r *round) store(next record, done func(error), stored func()) {
	r.submit(r.Submit, coord.Put{Ops: []coord.Op{next.op()}}, onSuccess(done, func() {
		stored()
		done(errWait)
	}))
}

// setSourceRole seals or unseals the source's topics.
func (r *round) setSourceRole(role string) func(func(error)) {
	set := func(done func(error)) {
		each(r.Service, r.topics, func(t wire.TopicMeta, done func(error)) {
			done = about("topic "+t.Name, done)
			r.sourceSettings(t, done, func(settings []wire.Setting) {
				want := wire.Setting{Key: coord.KeyMirrorRole, Value: role}
				if sealed := slices.Contains(settings, wire.Setting{Key: want.Key, Value: "sealed"}); sealed == (role == "sealed") {
					done(nil)
					return
				}
				r.source.ask(&wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{want}, ValidateOnly: r.dryRun}, new(wire.AlterTopicResponse), done)
			})
		}, done)
	}
	if role != "sealed" || r.dryRun {
		return set
	}
	return func(done func(error)) { r.drainDelayTopics(onSuccess(done, func() { set(done) })) }
}

// awaitDrained waits for every partition. One that the source no longer shows may
// only be hidden by an access rule, so an operator has to decide about it.
func (r *round) awaitDrained(done func(error)) {
	if slices.ContainsFunc(r.status.Partitions, func(p wire.MirrorPartition) bool { return !p.Drained }) {
		done(errWait)
		return
	}
	done(nil)
}

// promoteTopics makes each topic writable once all its partitions have forked.
func (r *round) promoteTopics(done func(error)) {
	each(r.Service, r.links, func(l link, done func(error)) {
		if l.promoted() || !r.promotes(l.topic.Name) {
			done(nil)
			return
		}
		for _, p := range r.progressOf(l.topic.Name) {
			if !p.Forked {
				done(errWait)
				return
			}
			l.forks = append(l.forks, p.End)
		}
		l.local = l.topic.ID
		r.changeTopic(coord.MirrorTopic{ID: l.local, Promote: true, Link: l.op(l.topic.Name)}, done)
	}, done)
}

func (r *round) changeTopic(cmd coord.MirrorTopic, done func(error)) {
	cmd.If = append(cmd.If, coord.Op{Table: mirrorsTable, Key: r.Name, Expect: r.version})
	r.submit(r.Submit, cmd, done)
}

func (r *round) collectGarbage(done func(error)) {
	if !r.refresh {
		done(nil)
		return
	}
	r.putAll(r.Submit, garbage(r.Image()), done)
}

// forget deletes the gaps, the links and the notes of copied ACLs, and then the record.
func (r *round) forget(done func(error)) {
	image := r.Image()
	ops := dropGaps(image, r.Name)
	for item := range image.Items(linksTable, "") {
		if l, _ := readLink(image, item); l.mirror == r.Name {
			ops = append(ops, coord.Op{Table: linksTable, Key: item.Key, Delete: true, Expect: item.Version})
		}
	}
	for item := range image.Items(aclsTable, r.Name+"/") {
		ops = append(ops, coord.Op{Table: aclsTable, Key: item.Key, Delete: true})
	}
	r.putAll(r.Submit, ops, onSuccess(done, func() {
		r.putAll(r.Submit, []coord.Op{{Table: mirrorsTable, Key: r.Name, Delete: true, Expect: r.version}}, done)
	}))
}
