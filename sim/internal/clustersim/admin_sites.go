package clustersim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// A mirrorPhase says what an admin's standby is doing.
type mirrorPhase int

const (
	noMirror mirrorPhase = iota
	copying
	drilling // it was promoted by force, and the clients have stayed at its source
	replaced // it is the old source, which a planned promotion has sealed
)

// steer sends one action to the standby's mirror.
func (a *admin) steer(action wire.MirrorAction) error {
	req := &wire.AlterMirrorRequest{Request: a.standby.newID(), Action: action, Spec: wire.MirrorSpec{Name: mirroredTopic}}
	if action == wire.MirrorCreate {
		req.Spec = otherSite([]string{plainTopic, compactedTopic, tieredTopic, targetTopic, queueTopic}, []string{queueGroup})
		if !a.plan.withheld && a.OneIn("admin", 2) {
			req.Spec.Topics = append(req.Spec.Topics, delayTopic)
		}
	}
	err := a.standby.newClient().ask(req, new(wire.AlterMirrorResponse))
	a.Note(fmt.Sprintf("admin steers the mirror: %v", err), int64(action))
	return err
}

// status returns a zero status if the standby has no mirror.
func (a *admin) status() *wire.MirrorStatus {
	resp := new(wire.DescribeMirrorsResponse)
	a.standby.expect(a.standby.newClient().ask(new(wire.DescribeMirrorsRequest), resp))
	if i := slices.IndexFunc(resp.Mirrors, func(m wire.MirrorStatus) bool { return m.Spec.Name == mirroredTopic }); i >= 0 {
		return &resp.Mirrors[i]
	}
	return new(wire.MirrorStatus)
}

// startMirror creates the mirror, at first, after a drill or for a failback.
func (a *admin) startMirror() {
	a.until(func() string {
		if err := a.steer(wire.MirrorCreate); err != nil {
			if strings.Contains(err.Error(), "mirror.role=sealed") { // the source looks as if the drill had been a takeover
				a.unsealAll()
			} else {
				a.giveUpCopy(err.Error())
			}
			return "the mirror is refused: " + err.Error()
		}
		return ""
	})
	a.phase = copying
	if a.OneIn("admin", 2) {
		a.awaitCut()
	}
}

// giveUpCopy follows the manual for a topic that the mirror names as failed: it deletes the topic in the
// standby. It reports false if the problem names none, or no command explains it.
func (a *admin) giveUpCopy(problem string) bool {
	name := ""
	for _, k := range topicKinds {
		if strings.Contains(problem, k.name) && len(k.name) > len(name) && a.standby.image.AnyTopic(k.name) != nil {
			name = k.name
		}
	}
	explained := a.disturbed[name] || name != "" && kindOf(name).madeByBrokers() && a.disturbed[queueTopic]
	if !explained {
		return false
	}
	a.Note("admin gives up the copy of " + name + ": " + problem)
	for _, site := range a.sites() { // the copy follows the source
		if t := site.image.Topic(name); t != nil && (t.Config.Held() || t.Config.Protected) {
			a.alter(site, name, "hold=off", "protected=false")
		}
	}
	a.deleteForGood(a.standby, name)
	a.purge(a.standby, name)
	return true
}

// mendMirror returns the mirror's status, after it has dealt with a topic that has failed.
func (a *admin) mendMirror() *wire.MirrorStatus {
	m, problem := a.status(), ""
	for _, p := range m.Partitions {
		if p.Fatal {
			problem = p.Topic + ": " + p.Error
		}
	}
	failed := problem != "" || m.State == wire.MirrorFailed
	if a.giveUpCopy(cmp.Or(problem, m.Error)) || failed && len(a.disturbed) > 0 {
		a.steer(wire.MirrorResume)
	} else if failed {
		a.Violate("the mirror has failed without a cause: %s", cmp.Or(problem, m.Error))
	}
	return m
}

// awaitCut waits until the standby has a cut of all that was acknowledged before the call.
func (a *admin) awaitCut() {
	began, wall, routeWorks := a.Now.Mono, a.Now.Wall+100, a.clients.routeWorks() // the margin is for the source's cluster time
	a.until(func() string {
		m := a.mendMirror()
		for _, k := range topicKinds {
			covered := func(t wire.MirrorCutTopic) bool { return t.Name == k.name && min(t.Time, m.Cut.Time) > wall }
			if k.name == delayTopic || a.active.image.Topic(k.name) == nil || slices.ContainsFunc(m.Cut.Topics, covered) {
				continue
			}
			if !k.madeByBrokers() || a.active.image.Topic(queueTopic) != nil {
				return fmt.Sprintf("the mirror is %v, and has no new cut of %s: %s", m.State, k.name, cmp.Or(m.Cut.Error, m.Problem()))
			}
		}
		return ""
	})
	if routeWorks {
		a.ledger.noteTaken(began)
	}
}

// awaitPromotion repeats the command after a refusal, as the manual says.
func (a *admin) awaitPromotion(action wire.MirrorAction) {
	a.until(func() string {
		m := a.mendMirror()
		if m.State == wire.MirrorPromoted {
			return ""
		}
		if m.State == wire.MirrorRunning {
			if err := a.steer(action); err != nil {
				a.giveUpCopy(err.Error())
				return "the promotion is refused: " + err.Error()
			}
		}
		return fmt.Sprintf("the mirror is %v: %s", m.State, cmp.Or(m.Problem(), m.Cut.Error))
	})
}

func (a *admin) beginDrill(site *cluster, _ string) bool {
	if site != a.standby || a.phase != copying {
		return false
	}
	a.awaitCut()
	a.awaitPromotion(wire.MirrorForcePromote)
	a.phase = drilling
	a.checkWrites(a.standby, leftSealed(a.standby.image, a.active.image))
	return true
}

func (a *admin) endDrill(site *cluster, _ string) bool {
	if site != a.standby || a.phase != drilling {
		return false
	}
	a.startMirror()
	return true
}

// promote moves the clients to the standby. Often it stops the producers just before.
func (a *admin) promote(site *cluster, _ string) bool {
	if site != a.standby || a.phase != copying {
		return false
	}
	a.openRoute()
	if a.OneIn("admin", 2) {
		a.clients.pause()
		a.pass(a.Between("admin", 0, time.Second))
	}
	a.switchSites()
	return true
}

func (a *admin) switchSites() {
	if a.clients.routeWorks() {
		a.ledger.noteTaken(a.Now.Mono)
	}
	a.awaitPromotion(wire.MirrorPromote)
	a.clients.pause()
	if a.plan.withheld || a.active.image.Topic(delayTopic) == nil { // the dry run says that its later records stay behind
		a.ledger.trash(delayTopic)
	}
	for _, k := range topicKinds { // the mirror has not copied the trash
		a.ledger.purge(k.name)
	}
	a.active, a.standby, a.phase = a.standby, a.active, replaced
	a.sealed = leftSealed(a.active.image, a.standby.image)
	a.checkWrites(a.active, a.sealed)
	a.startClients()
}

// leftSealed returns the sealed topics of a standby that its promotion or restore does not open. They are
// left from its time as the source, and the other site has deleted them. Or they are a delay topic that is in
// the trash or has no open target, which health reports once it could be used.
func leftSealed(standby, source *coord.Image) map[string]bool {
	left := map[string]bool{}
	for _, k := range topicKinds {
		t, decisive := standby.AnyTopic(k.name), k.name
		if t == nil || t.Config.Mirror != coord.MirrorSealed {
			continue
		}
		if k.name == delayTopic {
			decisive = targetTopic
		}
		left[k.name] = t.Trashed() || source.Topic(decisive) == nil || standby.Topic(decisive) == nil
	}
	return left
}

// failBack makes the old source the standby. A later promotion brings the clients home.
func (a *admin) failBack(site *cluster, _ string) bool {
	if site != a.standby || a.phase != replaced {
		return false
	}
	a.until(func() string {
		if a.status().Spec.Name == "" {
			return ""
		}
		return fmt.Sprint("the promoted mirror is not deleted: ", a.steer(wire.MirrorDelete))
	})
	a.startMirror()
	return true
}

// An adminBackup is a backup with what it owes.
type adminBackup struct {
	id     string
	site   *cluster
	where  string       // see admin.where
	image  *coord.Image // from before it began
	ledger *adminLedger
	sealed map[string]bool
}

func (a *admin) runJob(site *cluster, r backupapi.Request) (job backupapi.Job) {
	site.await("a backup job is running", func(done func()) {
		site.newClient().runJob(r, func(j backupapi.Job) {
			job = j
			done()
		})
	})
	return job
}

func (a *admin) backUp(site *cluster, _ string) bool {
	if site == a.standby && a.phase != copying || len(a.backups) == 2 {
		return false
	}
	began, b := a.Now.Mono, &adminBackup{site: site, where: a.where(site), sealed: maps.Clone(a.sealed)}
	if site == a.standby {
		a.awaitCut()
		b.sealed = leftSealed(site.image, a.active.image)
	}
	b.image = site.image
	b.id = a.runJob(site, backupapi.Request{Action: backupapi.Create}).ID
	b.ledger = a.ledger.copyFor(began, site == a.standby)
	a.backups = append(a.backups, b)
	return true
}

// restoreTopic restores a topic under a new name, beside the original.
func (a *admin) restoreTopic(site *cluster, name string) bool {
	i := slices.IndexFunc(a.backups, func(b *adminBackup) bool { return b.site == site && b.image.Topic(name) != nil })
	if i < 0 {
		return false
	}
	b, copyName := a.backups[i], fmt.Sprint("restored-", a.Steps)
	a.runJob(site, backupapi.Request{Action: backupapi.Restore, ID: b.id, Topics: map[string]string{name: copyName}})
	for _, r := range a.ledger.records[:len(b.ledger.records)] {
		r.restored = r.restored || (r.topic == name || r.mayBeIn(name) || r.isJob() && kindOf(name).madeByBrokers()) && !b.ledger.records[r.number].erased
	}
	if !b.sealed[name] {
		a.checkWrite(site, copyName)
	}
	if k := kindOf(name); name != delayTopic && !k.madeByBrokers() {
		a.checkRecords(site.newClient().readTopic(copyName), b.ledger, func(r *owedRecord) bool { return r.topic == name && r.due == 0 })
	}
	return true
}

// restoreCluster restores a backup into a new cluster, where a new admin and new clients take over.
func (a *admin) restoreCluster(b *adminBackup) world.Report {
	site := a.stores[b.site].newCluster(b.id)
	site.listenForKafka()
	heir := &admin{World: a.World, active: site, plan: a.plan, ledger: b.ledger, sealed: b.sealed, disturbed: map[string]bool{}}
	heir.plan.distant, heir.erasures = false, a.erasuresIn(b)
	return site.play(func() {
		size := 1 + 2*site.Rand("restore").IntN(2)
		site.found(size, size)
		heir.runJob(site, backupapi.Request{Action: backupapi.Restore, ID: b.id, Replication: int16(size)})
		for _, k := range topicKinds {
			if b.image.Topic(k.name) != nil {
				a.Count(adminEvent("restore a cluster", k.label+b.where))
			}
		}
		heir.checkWrites(site, heir.sealed)
		heir.startClients()
		heir.pass(time.Second)
		heir.finish()
	})
}
