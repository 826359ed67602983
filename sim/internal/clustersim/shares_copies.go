package clustersim

import (
	"cmp"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// A shareCopy is a way to move busy share groups to another cluster. There new members drain
// them, and the usual checks cover the history of both clusters as one.
type shareCopy string

const (
	byRestore         shareCopy = "restore"
	byPromotion       shareCopy = "planned promotion"
	byForcedPromotion shareCopy = "forced promotion" // and at times a failback
	withoutCut        shareCopy = "promotion without a cut"
)

var shareCopies = []shareCopy{byRestore, byPromotion, byForcedPromotion, withoutCut}

// runShareCopy is Run for a seed that copies share groups.
func runShareCopy(seed uint64, trace io.Writer) world.Report {
	return shareCopies[world.New(seed, nil).Rand("plan share copy").IntN(len(shareCopies))].run(seed, trace)
}

func (how shareCopy) run(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	return c.play(func() {
		if how == byRestore {
			restoreShares(c)
		} else {
			mirrorShares(c, how)
		}
		c.Count("share groups after a " + string(how))
	})
}

// inherit returns the workload for a copy that has all that w's groups did before from, and nothing after until.
func (w *shares) inherit(site *cluster, from, until time.Duration) *shares {
	heir := &shares{c: site, client: site.newClient(), sent: w.sent, desertAt: never, fastest: w.fastestRate()}
	t := site.image.Topic(shareTopic)
	if t == nil {
		site.Violate("the copy lacks the topic %s", shareTopic)
		return heir
	}
	heir.topic = t.ID
	heir.awaitCoordinators(wire.GroupCoordinator, wire.TxnCoordinator)
	for _, g := range w.groups {
		if g.stored(site.image) != g.stored(w.c.image) {
			site.Violate("the copy has the settings %q for %s, want %q", g.stored(site.image), g.name, g.stored(w.c.image))
		}
		copied := &shareGroup{name: g.name, shareRules: g.shareRules, history: map[string][]*delivery{}}
		for value, deliveries := range g.history {
			for _, d := range deliveries {
				if d.askedAt <= until {
					copied.history[value] = append(copied.history[value], d.inherit(from, until))
				}
			}
		}
		copied.redrives = slices.DeleteFunc(slices.Clone(g.redrives), func(r redrive) bool { return r.ackedAt > from })
		copied.moves = slices.Clone(g.moves)
		heir.groups = append(heir.groups, copied)
	}
	return heir
}

func (d delivery) inherit(from, until time.Duration) *delivery {
	attempts := d.attempts
	d.inherited, d.doubtful, d.attempts = true, d.doubtful || d.sentAt > from, nil
	for _, a := range attempts {
		if copied := *a; a.sentAt <= until {
			if a.confirmedAt > from {
				copied.confirmedAt = never
			}
			d.attempts = append(d.attempts, &copied)
		}
	}
	return &d
}

func (w *shares) awaitCoordinators(kinds ...wire.CoordinatorKind) {
	w.c.await("the coordinators are being created", func(done func()) { w.client.createCoordinators(kinds, done) })
}

// startCopied starts the workload in a cluster that has been founded.
func (w *shares) startCopied() {
	w.copied, w.calm = true, w.c.OneIn("plan late letters", 3)
	w.start()
	w.c.settle(healTime, w.unsettled)
}

// work runs until the copy is due. If the groups are calm, their first dead letters come about
// then, and so do the topics for those.
func (w *shares) work(least, most time.Duration) {
	c := w.c
	d := c.Between("share copy", least, most)
	c.After(d+c.Between("share copy", -400*time.Millisecond, 200*time.Millisecond), func() { w.calm = false })
	c.Run(c.Now.Mono + d)
}

// maybeDisturb starts the usual faults in half of the seeds.
func (c *cluster) maybeDisturb() {
	if c.OneIn("plan share copy faults", 2) {
		c.faults.scheduleFaults()
	}
}

func restoreShares(c *cluster) {
	c.addObjectStore()
	store := &backupStore{c: c}
	c.configure = append(c.configure, store.configure)
	w := newShares(c).(*shares)
	c.found(3, 3)
	w.startCopied()
	c.maybeDisturb()
	w.work(500*time.Millisecond, 4*time.Second)
	from, id := c.Now.Mono, ""
	c.After(3*time.Second, c.faults.heal)
	c.await("the backup has not ended", func(done func()) {
		c.newClient().runJob(backupapi.Request{Action: backupapi.Create}, func(j backupapi.Job) {
			id = j.ID
			done()
		})
	})
	until := c.Now.Mono
	c.faults.heal()
	w.stopMembers((*shareMember).crash)

	site := store.newCluster(id)
	site.listenForKafka()
	site.play(func() {
		size := []int{1, 3}[site.Rand("restore").IntN(2)]
		site.found(size, size)
		site.await("the restore has not ended", func(done func()) {
			site.newClient().restoreBackup(backupapi.Request{Action: backupapi.Restore, ID: id, Replication: int16(size)}, false, done)
		})
		if site.settle(healTime, site.unsettled); site.Violation == "" {
			site.workloads = []workload{w.inherit(site, from, until)}
		}
	})
}

func mirrorShares(c *cluster, how shareCopy) {
	source := c.newSite()
	w := newShares(source).(*shares)
	c.listenForKafka()
	c.found(3, 3)
	source.settle(healTime, source.unhealthy)
	w.startCopied()
	c.Run(c.Now.Mono + c.Between("share copy", 0, time.Second))
	from := cutTime(c.createShareMirror(w))
	if source.maybeDisturb(); how != withoutCut {
		c.maybeDisturb()
	}
	w.work(2*time.Second, 4*time.Second) // also for the offsets of that cut
	action := wire.MirrorPromote
	switch how {
	case byPromotion:
		if c.OneIn("share copy", 2) {
			w.stopMembers((*shareMember).stop)
		}
		from = c.Now.Mono
	case withoutCut:
		action = wire.MirrorPromoteWithoutCut
		source.sever()
	default:
		action = wire.MirrorForcePromote
		source.sever()
	}
	c.After(time.Second, c.faults.heal)
	c.After(time.Second, source.faults.heal)
	promoted := c.promoteShareMirror(action)
	if how == byForcedPromotion {
		from = cutTime(promoted)
	}
	until := c.Now.Mono
	c.Run(until + time.Second) // the source goes on
	w.stopMembers((*shareMember).crash)
	if c.settle(healTime, func() string { return cmp.Or(source.unsettled(), w.unsettled(), c.unsettled()) }); c.Violation != "" {
		return
	}
	heir := w.inherit(c, from, until)
	heir.mayRepeat = how == withoutCut
	if how == byForcedPromotion && c.OneIn("plan share failback", 2) {
		heir = failSharesBack(heir, source, promoted)
	}
	if c.Violation == "" {
		heir.check()
	}
}

// failSharesBack lets the groups work in the promoted cluster, and then returns them to the source,
// which must forget what it did after the cut.
func failSharesBack(w *shares, source *cluster, promoted *wire.MirrorStatus) *shares {
	c := w.c
	stopClearing := clearRefusals(source, c, promoted)
	c.healed, source.severed = false, nil
	w.run()
	source.createShareMirror(w)
	stopClearing()
	c.Run(c.Now.Mono + c.Between("share copy", 0, time.Second))
	c.faults.heal()
	w.stopMembers((*shareMember).crash)
	from := c.Now.Mono
	source.promoteShareMirror(wire.MirrorPromote)
	c.settle(healTime, source.unsettled)
	c.Count("share groups after a failback")
	return w.inherit(source, from, c.Now.Mono)
}

// clearRefusals does what a refused failback demands. It deletes the topics that the old source has created after the cut,
// and adds its new partitions to the heir. Until the failback has begun, each lock that runs out there can bring more.
func clearRefusals(source, heir *cluster, promoted *wire.MirrorStatus) (stop func()) {
	stopped, deleted := false, map[wire.TopicID]bool{}
	var look func()
	look = func() {
		if stopped {
			return
		}
		for _, t := range source.image.Topics() {
			copied := slices.ContainsFunc(promoted.Partitions, func(p wire.MirrorPartition) bool { return p.Topic == t.Name })
			if !copied && t.Config.Mirror == coord.MirrorNone && !deleted[t.ID] {
				deleted[t.ID] = true
				req := &wire.DeleteTopicRequest{Request: source.newID(), ID: t.ID}
				source.newClient().insist(req, req.API().NewResponse(), source.expect)
			}
			if other := heir.image.Topic(t.Name); copied && other != nil && len(other.States) < len(t.States) {
				heir.addPartitions(t.Name, int32(len(t.States)), func() {})
			}
		}
		source.After(200*time.Millisecond, look)
	}
	look()
	return func() { stopped = true }
}

// createShareMirror waits for a cut and for the groups' settings.
func (c *cluster) createShareMirror(w *shares) *wire.MirrorStatus {
	spec := otherSite([]string{shareTopic}, []string{"queue-*"})
	ready := func(m *wire.MirrorStatus) bool {
		return cutTime(m) > 0 && !slices.ContainsFunc(w.groups, func(g *shareGroup) bool { return g.stored(c.image) == "" })
	}
	return c.awaitMirrorStatus("the mirror has no cut", &wire.AlterMirrorRequest{Request: c.newID(), Action: wire.MirrorCreate, Spec: spec}, ready)
}

func (c *cluster) promoteShareMirror(action wire.MirrorAction) *wire.MirrorStatus {
	req := &wire.AlterMirrorRequest{Action: action, Spec: wire.MirrorSpec{Name: mirroredTopic}}
	return c.awaitMirrorStatus("the mirror is not promoted", req, func(m *wire.MirrorStatus) bool { return m.State == wire.MirrorPromoted })
}

func (c *cluster) awaitMirrorStatus(what string, req *wire.AlterMirrorRequest, reached func(*wire.MirrorStatus) bool) *wire.MirrorStatus {
	status := new(wire.MirrorStatus)
	c.await(what, func(done func()) {
		c.steerMirror(req, reached, func(m *wire.MirrorStatus) {
			status = m
			done()
		})
	})
	return status
}

// cutTime returns a time just before a mirror's cut of the jobs began, or a negative one if it has none.
// The records can go ahead of lagging dead letters, but the groups stay at the time of the whole cut.
func cutTime(m *wire.MirrorStatus) time.Duration {
	const clockError = 50 * time.Millisecond // of the source's cluster time
	for _, t := range m.Cut.Topics {
		if t.Name == shareTopic {
			return time.Duration(min(t.Time, cmp.Or(m.Cut.Time, t.Time))-world.WallBegin)*time.Millisecond - clockError
		}
	}
	return -1
}
