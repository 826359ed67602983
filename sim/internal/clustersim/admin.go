package clustersim

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// An admin gives random commands to a cluster, and in most seeds to its standby, while clients
// work. It is a script: each command runs the simulation until it has ended.
//
// The commands are in admin_topics.go, admin_erasures.go and admin_sites.go, and the clients in admin_clients.go and admin_copiers.go.
// admin_ledger.go keeps what is owed to the clients, and admin_checks.go and admin_receipts.go verify that.
type admin struct {
	*world.World
	active  *cluster // where the clients work
	standby *cluster // or nil
	phase   mirrorPhase
	clients *adminClients
	ledger  *adminLedger

	plan     adminPlan
	stores   map[*cluster]*backupStore
	tiers    map[*cluster]*objectStore
	backups  []*adminBackup
	erasures []*adminErasure
	// sealed has the topics of the active site that the admin has sealed.
	sealed map[string]bool
	// disturbed has the topics on which a command may rightly have stopped the mirror.
	disturbed map[string]bool
	// faultsEnd is a time by which the cluster has recovered from all faults.
	faultsEnd time.Duration
}

// An adminPlan is what a seed has chosen.
type adminPlan struct {
	distant  bool // the time-outs are so far ahead that they are taken in batches
	strict   bool // the order of the queue
	withheld bool // the mirror's user lacks alter-configs on the delay topic
	trash    bool // all topics begin with a trash.period
	standby  bool // there is a second site
	erasing  bool // erasures are frequent, the clients make more copies, and faults are frequent and last longer
}

const (
	plainTopic     = "events"
	compactedTopic = "states"
	tieredTopic    = "archive"
	targetTopic    = "alarms"
	delayTopic     = "later"
	queueTopic     = "tasks"
	queueGroup     = "workers"
)

var retryTopic, letterTopic = wire.RetryTopic(queueGroup, queueTopic), wire.DeadLetterTopic(queueGroup)

// A topicKind is one of the topics on which commands are tried.
type topicKind struct {
	label, name string
	settings    []string
}

// topicKinds has a target before its delay topic. The brokers create the last two.
var topicKinds = []topicKind{
	{"plain topic", plainTopic, nil},
	{"compacted topic", compactedTopic, []string{"cleanup.policy=compact", "compaction.max.lag=1s", "segment.age=1s"}},
	{"tiered topic", tieredTopic, tierSettings},
	{"delay target", targetTopic, nil},
	{"delay topic", delayTopic, []string{"delay.target=" + targetTopic}},
	{"queue's topic", queueTopic, nil},
	{"retry topic", retryTopic, nil},
	{"dead-letter topic", letterTopic, nil},
}

func kindOf(name string) topicKind {
	return topicKinds[slices.IndexFunc(topicKinds, func(k topicKind) bool { return k.name == name })]
}

func (k topicKind) madeByBrokers() bool { return k.name == retryTopic || k.name == letterTopic }

// An adminCommand concerns one topic of a site, or with siteWide all of them.
// run reports whether the cluster has carried it out.
type adminCommand struct {
	name     string
	weight   int
	siteWide bool
	run      func(a *admin, site *cluster, topic string) bool
}

var eraseCommand = adminCommand{"erase", 5, false, (*admin).erase}

var adminCommands = []adminCommand{
	{"delete", 3, false, (*admin).deleteForGood},
	{"delete to the trash", 3, false, (*admin).deleteToTrash},
	{"undelete", 3, false, (*admin).undelete},
	{"purge", 1, false, (*admin).purge},
	{"create again", 4, false, (*admin).create},
	{"add partitions", 2, false, (*admin).addPartition},
	{"trim", 2, false, (*admin).trim},
	eraseCommand,
	{"alter", 2, false, (*admin).alterAny},
	{"seal", 1, false, (*admin).toggleSeal},
	{"hold", 1, false, (*admin).toggleHold},
	{"prune", 2, false, (*admin).prune},
	{"restore a topic", 2, false, (*admin).restoreTopic},
	{"redrive", 2, false, (*admin).redrive},
	{"back up", 3, true, (*admin).backUp},
	{"drill", 2, true, (*admin).beginDrill},
	{"end a drill", 5, true, (*admin).endDrill},
	{"promote", 4, true, (*admin).promote},
	{"fail back", 6, true, (*admin).failBack},
}

// runAdmin is Run for a seed in which an admin gives commands.
func runAdmin(seed uint64, trace io.Writer) world.Report {
	return playAdmin(seed, trace, world.New(seed, nil).OneIn("plan erasures", 3))
}

func playAdmin(seed uint64, trace io.Writer, erasing bool) world.Report {
	w := world.New(seed, nil)
	oneIn := func(n int) bool { return w.OneIn("plan admin", n) }
	a := newAdmin(seed, trace, adminPlan{distant: oneIn(2), strict: oneIn(2), withheld: oneIn(3), trash: oneIn(3), standby: !oneIn(3), erasing: erasing})
	return a.play(func() {
		if a.OneIn("plan admin faults", 4) || erasing && a.OneIn("plan admin faults", 2) {
			a.startFaults()
		}
		for left := 4 + a.Rand("admin").IntN(9); left > 0 && a.Violation == ""; {
			if a.tryCommand() {
				left--
				a.watchErasures(a.Between("admin", 0, 2500*time.Millisecond))
			}
		}
		if erasing && len(a.erasures) > 0 && a.Now.Mono < a.faultsEnd {
			a.clients.paused = true
			a.watchErasures(a.faultsEnd - recoveryTime - a.Now.Mono)
		}
	})
}

func newAdmin(seed uint64, trace io.Writer, plan adminPlan) *admin {
	c := newCluster(seed, trace)
	a := &admin{World: c.World, active: c, plan: plan, ledger: new(adminLedger), sealed: map[string]bool{}, disturbed: map[string]bool{}}
	c.minLevel = feature.MaxLevel
	a.stores, a.tiers = map[*cluster]*backupStore{}, map[*cluster]*objectStore{}
	if plan.standby {
		a.standby = c.newSite()
	}
	for _, site := range a.sites() {
		a.tiers[site] = site.addObjectStore()
		site.configure = append(site.configure, func(config *broker.Config, _ *broker.Env) { config.TierCache = 1 << 20 }) // for a long run's manifest
		site.listenForKafka()
		a.stores[site] = &backupStore{c: site}
		site.configure = append(site.configure, a.stores[site].configure)
		if plan.withheld {
			site.deniesMirror = altersDelayTopic
		}
	}
	return a
}

func altersDelayTopic(req wire.Message) bool {
	r, ok := req.(*wire.AlterTopicRequest)
	return ok && r.Name == delayTopic
}

// play sets the sites up, gives the commands, and checks the sites and then each backup.
func (a *admin) play(commands func()) world.Report {
	first := a.active
	first.chooseWorkloads(func(k workloadKind) bool { return k.name == "operator" })
	r := first.play(func() {
		first.found(3, 3)
		a.setUp()
		commands()
		a.finish()
	})
	for _, b := range a.backups {
		if r.Violation == "" {
			r = a.restoreCluster(b)
		}
	}
	return r
}

func (a *admin) setUp() {
	for _, site := range a.sites() {
		site.settle(healTime, site.unhealthy)
	}
	for _, k := range topicKinds {
		a.create(a.active, k.name)
	}
	a.configureQueue()
	a.startClients()
	if a.standby != nil {
		a.startMirror()
	}
	a.pass(2 * time.Second)
}

func (a *admin) sites() []*cluster {
	if a.standby == nil {
		return []*cluster{a.active}
	}
	return []*cluster{a.active, a.standby}
}

// recoveryTime is how long a cluster may need after its last fault.
const recoveryTime = 10 * time.Second

func (a *admin) startFaults() {
	length := 2 * faultTime
	if a.plan.erasing { // to reach the last search for copies
		length = 4 * faultTime
	}
	a.faultsEnd = a.Now.Mono + length + recoveryTime
	for _, site := range a.sites() {
		site.faults.scheduleFaults()
		a.After(length, site.faults.end)
	}
}

// tryCommand draws a command, a site and a topic, and reports whether the cluster has carried that out.
func (a *admin) tryCommand() bool {
	r := a.Rand("admin")
	var weighted []adminCommand
	for _, cmd := range adminCommands {
		weighted = append(weighted, slices.Repeat([]adminCommand{cmd}, cmd.weight)...)
	}
	cmd, kind, site := weighted[r.IntN(len(weighted))], topicKinds[r.IntN(len(topicKinds))], a.active
	if r.IntN(4) == 0 { // most can go wrong there
		kind = kindOf([]string{delayTopic, targetTopic}[r.IntN(2)])
	}
	if a.standby != nil && r.IntN(3) == 0 {
		site = a.standby
	}
	trashed := slices.IndexFunc(topicKinds, func(k topicKind) bool { return inTrash(site.image, k.name) })
	if cmd.name == "purge" && trashed >= 0 { // a drawn topic is hardly ever there
		kind = topicKinds[trashed]
	}
	if a.plan.erasing && r.IntN(2+6*len(a.erasures)) == 0 { // where there are copies
		cmd, site, kind = eraseCommand, a.active, kindOf([]string{queueTopic, queueTopic, targetTopic, kind.name}[r.IntN(4)])
	}
	return a.give(cmd, site, kind)
}

// give runs a command, and counts the pairs of command and kind of topic that it has reached.
func (a *admin) give(cmd adminCommand, site *cluster, kind topicKind) bool {
	before, where, reached := site.image, a.where(site), []topicKind{kind}
	if cmd.siteWide {
		reached = slices.DeleteFunc(slices.Clone(topicKinds), func(k topicKind) bool { return before.Topic(k.name) == nil })
		kind.name = "all"
	}
	a.Note(fmt.Sprintf("admin tries: %s, %s%s", cmd.name, kind.name, where))
	if !cmd.run(a, site, kind.name) {
		return false
	}
	a.Note(fmt.Sprintf("admin did: %s, %s%s", cmd.name, kind.name, where))
	for _, k := range reached {
		a.Count(adminEvent(cmd.name, k.label+where))
	}
	return true
}

// where returns the words that follow a kind of topic at a site.
func (a *admin) where(site *cluster) string {
	if site == a.standby {
		return " in the standby"
	}
	return ""
}

func adminEvent(command, kind string) string { return "admin: " + command + ", " + kind }

func (a *admin) pass(d time.Duration) { a.Run(a.Now.Mono + d) }

// until repeats a step of the script until it returns "", which must happen within healTime.
func (a *admin) until(step func() (pending string)) {
	for deadline := a.Now.Mono + healTime; a.Violation == ""; a.pass(250 * time.Millisecond) {
		pending := step()
		if pending == "" {
			return
		}
		if a.Now.Mono >= deadline {
			a.Violate("no progress for %v: %s", healTime, pending)
		}
	}
}

// command sends an administrative request, and reports whether it has succeeded.
func (a *admin) command(site *cluster, req wire.Message) bool {
	return a.accepted(site.newClient().ask(req, req.API().NewResponse()))
}

// accepted reports whether a command has succeeded. A refusal must give a reason.
func (a *admin) accepted(err error) bool {
	if err == nil {
		return a.Violation == ""
	}
	a.Note("admin is refused: " + err.Error())
	if code := wire.CodeOf(err); !code.Definite() || err.Error() == code.Error() {
		a.Violate("a command has failed without a reason: %v", err)
	}
	return false
}
