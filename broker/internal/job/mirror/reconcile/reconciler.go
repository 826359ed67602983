package reconcile

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	manageEvery  = 2 * time.Second  // between the rounds of a running mirror
	refreshEvery = 30 * time.Second // for topic settings and holds

	// A round that lists the source goes through all partitions, so a large mirror takes longer pauses.
	listPause    = 100 * time.Microsecond // for each partition
	refreshPause = 3 * time.Millisecond   // likewise, while the source reports its changes of settings
)

// A Reconciler does a mirror's work on the controller, in rounds, for one version of its record.
type Reconciler struct {
	in                         *upstream.Instance
	busy                       bool
	dueAt, refreshAt, recopyAt time.Duration
	Problem                    string
	copied                     map[string][]wire.GroupOffset // by group
	leftOut                    leftOutTopics
	listings                   access.Listings // of a Teralog source
	void                       voidTopics
	weakened                   map[wire.TopicID]string // copies that lack a protection of their source
	changes                    changeTracker
	erasures                   erasureFollower
	cleared                    int                                // topics; see clearUncopiedOffsets
	delayTopics                map[wire.TopicID]*sourceDelayTopic // by their ids in the source
	began                      time.Duration                      // its first round
	sealedAt                   time.Duration                      // when its drain had first sealed the source's topics
	unsealed                   map[string]bool                    // the source's topics that it has opened again
	overdue                    upstream.OffsetsByTopic            // the ends of a drained source, which must be stable at overdueAt
	overdueAt                  time.Duration
	delaysHeldAt, groupsHeldAt time.Duration  // see unlessHeld
	inquiry                    inquiry        // of a Kafka source
	still                      standstill     // of a Kafka source that is being drained
	undeleted                  meta.LinkCache // the copies that are left after a promotion
}

// A round is one run of the reconciler. Its steps can be repeated, so a new
// controller simply starts another one.
type round struct {
	*upstream.Instance
	reconciler  *Reconciler
	dryRun      bool             // change nothing
	refresh     bool             // also copy settings and holds
	topics      []wire.TopicMeta // of the source, that match or are linked
	others      []wire.TopicMeta // the rest, without those of handlers
	delayTopics []wire.TopicMeta // of topics and others; see findDelayTopics
	links       []meta.Link
	status      wire.MirrorStatus
	problem     error // of a step that does not end the round

	described   bool     // the copies have their settings already
	unlisted    bool     // the round has skipped listSource
	hasDelays   bool     // the sealed source has delayed records
	sourceNames []string // of all topics that a native source lists

	validated map[string]bool // the partition counts and settings that the controller has accepted in a dry run
}

// newDryRun returns a round that the caller must close.
func newDryRun(s *host.Host, rec meta.Record) *round {
	in := upstream.NewInstance(s, rec)
	return &round{Instance: in, reconciler: New(in), dryRun: true, validated: map[string]bool{}}
}

// New returns one that does nothing until Tick.
func New(in *upstream.Instance) *Reconciler {
	return &Reconciler{
		in: in, erasures: erasureFollower{Instance: in}, weakened: map[wire.TopicID]string{}, void: voidTopics{},
		delayTopics: map[wire.TopicID]*sourceDelayTopic{}, unsealed: map[string]bool{},
	}
}

// LeftOut names a topic of a handler that the mirror's user may not copy, or returns "".
func (m *Reconciler) LeftOut() string {
	if names := slices.Concat(m.leftOut.unreadable, m.leftOut.hidden); len(names) > 0 {
		return slices.Min(names)
	}
	return ""
}

// copier returns what copies users, rights and group settings in this round.
func (r *round) copier() access.Copier {
	topics := func(co *task.Coro) (_ []wire.TopicMeta, err error) {
		if r.unlisted {
			err = r.listSource(co)
		}
		if err == nil && !r.FromKafka() && r.delayTopics == nil {
			err = r.findDelayTopics(co)
		}
		return slices.Concat(r.topics, r.delayTopics), err
	}
	return access.Copier{Instance: r.Instance, Listings: &r.reconciler.listings, DryRun: r.dryRun, Refresh: r.refresh, Selected: topics}
}

// Tick starts a round if one is due.
func (m *Reconciler) Tick() {
	r, now := m.in, m.in.Now().Mono
	m.erasures.tick()
	if m.busy || now < m.dueAt {
		return
	}
	if now >= m.recopyAt {
		m.copied, m.recopyAt = map[string][]wire.GroupOffset{}, now+checkpoint.RecopyEvery
	}
	x := &round{Instance: r, reconciler: m, refresh: now >= m.refreshAt || r.State == wire.MirrorDraining}
	m.busy, m.began = true, cmp.Or(m.began, now)
	r.Coroutines.Go(x.run, func(err error) {
		m.busy, m.Problem, m.dueAt = false, "", r.Now().Mono+manageEvery
		if !x.unlisted && r.State == wire.MirrorRunning && !r.FromKafka() {
			m.dueAt = r.Now().Mono + max(manageEvery, time.Duration(r.PartitionCount)*listPause)
		}
		switch err = cmp.Or(err, x.problem); {
		case err == host.ErrWait:
			m.dueAt = 0
		case err != nil:
			if m.Problem = err.Error(); r.MovesDelays || r.State == wire.MirrorDraining { // clients are waiting
				m.dueAt = r.Now().Mono + host.RetryDelay
			}
		case x.refresh:
			m.refreshAt = now + refreshEvery
		}
		m.Problem = cmp.Or(m.Problem, m.erasures.problem)
	})
}

// run takes the steps of the record's state.
func (r *round) run(co *task.Coro) error {
	if next, ok := (meta.Vault{Keys: r.Keys}).Renewed(r.Record); ok {
		return r.store(co, next, next.State)
	}
	if r.Stage() == meta.Promoted {
		return r.promoteUndeleted(co)
	}
	if r.FromKafka() {
		return r.runKafka(co)
	}
	switch r.Stage() {
	case meta.Running:
		return r.reconciler.followSource(co, r)
	case meta.Paused, meta.Failed: // backups wait for the quarantine, which needs no source
		if slices.ContainsFunc(meta.LinksOf(r.Image(), r.Name), func(l meta.Link) bool { return l.VoidsDelays != delay.VoidNone }) {
			return co.Steps(r.Confirm, r.voidDelays)
		}
	case meta.Draining:
		if err := r.Confirm(co); err != nil {
			return err
		}
		return r.endDrain(co, r.drainSource(co))
	case meta.Resuming:
		return co.Steps(r.Confirm, r.listSource, r.unsealSource, r.awaitLateSeals, r.resume)
	case meta.Choosing, meta.Recovering, meta.MovingDelays, meta.Forking:
		return co.Steps(r.Confirm, r.giveBackDelays, r.voidDelays, r.observe, r.promote)
	case meta.Deleting:
		return co.Steps(r.Confirm, r.giveBackDelays, r.voidDelays, r.observe, r.reopenDelayTopics, r.promoteTopics,
			r.tolerate(r.releaseHolds), r.tolerate(r.reconciler.erasures.sync), r.Confirm, r.forget)
	}
	return nil
}

// followSource leaves out the topics and groups if an earlier round has seen them as they are.
func (m *Reconciler) followSource(co *task.Coro, r *round) error {
	q, c := checkpoint.AskActivity(co, r.Instance), &m.changes
	c.update(co, r, q)
	r.described = c.described
	recent := r.Now().Mono < c.refreshedAt+time.Duration(r.PartitionCount)*refreshPause && c.refreshedAt != 0
	if c.described && (q.Base != 0 && q.Base == c.refreshed || recent) {
		r.refresh = false
	}
	if c.listingHolds(q) && !r.refresh {
		r.unlisted = true
		return co.Steps(r.Confirm, r.copier().Sync, r.compareProtections)
	}
	c.forgetListing()
	stale := r.Upstream.StaleDescriptions
	err := co.Steps(r.Confirm, r.observe, r.followPowerCuts, r.recordFailures, r.tolerate(r.voidDelays), r.listSource,
		r.tolerate(r.syncTopics), r.tolerate(r.finishReleases), r.tolerate(r.syncDelayTopics),
		r.tolerate(r.syncGroups), r.tolerate(r.copier().Sync), r.tolerate(r.compareProtections), r.renewHolds)
	if err != nil || r.problem != nil {
		return err
	}
	c.listed = q
	c.described = c.described || r.refresh && r.Upstream.StaleDescriptions == stale
	unknown := func(p wire.MirrorPartition) bool { return p.End < 0 }
	if r.refresh && len(r.FailedCopies) == 0 && !slices.ContainsFunc(r.status.Partitions, unknown) { // cuts leave out the failed topics
		c.refreshed, c.refreshedAt = q.Base, r.Now().Mono
	}
	return nil
}

// tolerate returns a step whose failure is reported, but does not end the round.
func (r *round) tolerate(step func(*task.Coro) error) func(*task.Coro) error {
	return func(co *task.Coro) error {
		err := step(co)
		r.problem = cmp.Or(r.problem, err)
		return nil
	}
}

func (r *round) enter(co *task.Coro, next meta.Record) error {
	return r.store(co, next, next.State, next.Failure)
}

// store replaces the record, which ends the round, and calls StateChanged for each of news.
func (r *round) store(co *task.Coro, next meta.Record, state wire.MirrorState, news ...string) error {
	if err := r.Commit(co, r.Submit, coord.Put{Ops: []coord.Op{next.Op()}}); err != nil {
		return err
	}
	for _, text := range news {
		r.StateChanged(r.Name, state, text)
	}
	return host.ErrWait
}

func (r *round) changeTopic(co *task.Coro, cmd coord.MirrorTopic) error {
	cmd.If = append(cmd.If, coord.Op{Table: meta.MirrorsTable, Key: r.Name, Expect: r.Version})
	return r.Commit(co, r.Submit, cmd)
}
