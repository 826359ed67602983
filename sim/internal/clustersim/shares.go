package clustersim

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

const (
	shareTopic      = "jobs"
	sharePartitions = 2   // at first
	shareMembers    = 3   // of each group
	shareWindow     = 100 // the least that a group can have

	// hotKey has more records than the window holds.
	hotKey     = "hot"
	hotRecords = 120
)

// shares runs a share group for each kind of order, whose members speak Kafka's protocol.
// They accept, release, reject, renew and abandon records, and they close, crash and vanish.
// In some seeds, most members are the Go client's workers, which emit records; see shareWorker.
// shares_history.go checks what they have seen against the topic and the dead letters.
type shares struct {
	c        *cluster
	client   *client
	topic    wire.TopicID // 0 until the groups can start
	groups   []*shareGroup
	sent     map[string]*sentJob // by value
	writing  int                 // requests and transactions
	output   *shareOutput        // nil unless some members are workers
	altering int                 // additions of partitions and of the strict group

	stuck      bool          // the ordered group's members keep the hot key's record, and renew its lock
	desertAt   time.Duration // from then on, all members vanish after the next rejection; or never
	calm       bool          // the members accept every record, as they do after the faults
	living     bool          // see keepMembersAlive
	deserted   bool
	cured      bool // the strict group's members no longer fail on poison
	expendable bool // a blackout or an unclean election may take records of the topic
	copied     bool // a shareCopy will take it over, so it must lose nothing

	// In a copy of another cluster; see shareCopy.
	mayRepeat bool  // the state may be older than the dead letters
	fastest   int64 // clock rate there
}

type shareRules struct {
	byKey, strict bool
	readCommitted bool
	filtered      bool // it does not get the unwanted jobs
	lock          time.Duration
	backoff       [2]time.Duration // after the first release, and after the others
	limit         int16            // of deliveries; 0: none
}

type shareGroup struct {
	shareRules
	name     string
	members  []*shareMember
	history  map[string][]*delivery // by value
	redrives []redrive              // in order of position

	acceptedRuns map[string][]*handlerRun // that a worker has tried to accept, by the job's value

	committed []wire.FetchedOffset // as last fetched
	fetching  bool

	// The operator's work for a strict group; see letterRun.
	moves         []*letterMove
	progress      wire.Offset
	progressKnown bool // and all of moves have committed
	operating     bool
}

// A sentJob is a record that a producer has tried to write.
type sentJob struct {
	key         string // "" stands for null
	poison      bool   // members release it until the faults end, or with strict order until it is cured
	rejected    bool   // by the strict group, likewise
	flood       bool   // the other groups accept it
	unwanted    bool   // its header does not match the groups' filter
	routing     int32  // the number of partitions that its producer knew
	acked       bool
	redriven    bool // it was written to a retry topic
	uncommitted bool // no one has asked to commit its transaction
}

// runShares is Run for a seed with little else than share groups, and with faults aimed at them.
func runShares(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	c.blackouts = c.OneIn("plan", 5)
	return c.play(func() {
		w := newShares(c).(*shares)
		c.chooseWorkloads(func(k workloadKind) bool { return k.name == "operator" })
		c.workloads = append(c.workloads, w)
		c.found(3, 3)
		c.settle(healTime, w.unsettled)
		c.every("share leaders", time.Second, w.disturbLeader)
		if c.OneIn("plan share prelude", 2) { // so that the faults meet waiting keys and redrives
			c.Run(c.Now.Mono + 2*time.Second)
		}
		if c.OneIn("plan slow broker", 8) {
			c.faults.slowBroker()
		}
		if !c.OneIn("plan share faults", 4) {
			c.faults.scheduleFaults()
		}
		c.Run(c.Now.Mono + faultTime)
	})
}

func newShares(c *cluster) workload {
	c.listenForKafka()
	w := &shares{c: c, client: c.newClient(), sent: map[string]*sentJob{}, desertAt: never}
	w.groups = []*shareGroup{w.newGroup("queue-ordered"), w.newGroup("queue-plain")}
	w.groups[0].byKey = true
	return w
}

func (w *shares) newGroup(name string) *shareGroup {
	random := w.c.Rand("plan shares")
	pause := []time.Duration{0, 40 * time.Millisecond, 800 * time.Millisecond}[random.IntN(3)]
	rules := shareRules{
		readCommitted: random.IntN(4) > 0,
		lock:          time.Duration(1+random.IntN(3)) * time.Second, backoff: [2]time.Duration{pause, 2 * pause},
		limit: int16(2 + random.IntN(4)),
	}
	g := &shareGroup{shareRules: rules, name: name, history: map[string][]*delivery{}, acceptedRuns: map[string][]*handlerRun{}}
	if w.living {
		g.neverExpire()
	}
	return g
}

// keepMembersAlive checks that no lock of a living member runs out, whatever happens to the brokers. The members
// neither stop nor abandon a record, and their locks outlast the run. So a lock that only its end could settle
// keeps the group from draining. The groups must not have been configured yet.
func (w *shares) keepMembersAlive() {
	w.living = true
	w.c.Count("share members that outlive their locks' leaders")
	for _, g := range w.groups {
		g.neverExpire()
	}
}

// neverExpire also lifts the limit of deliveries, since a last delivery is not repeated after a lost connection.
func (r *shareRules) neverExpire() { r.lock, r.limit = time.Hour, 0 }

func (g *shareGroup) settings() [][2]string {
	order, isolation := "none", "read_uncommitted"
	if g.strict {
		order = "strict"
	} else if g.byKey {
		order = "key"
	}
	if g.readCommitted {
		isolation = "read_committed"
	}
	settings := [][2]string{
		{"share.auto.offset.reset", "earliest"},
		{"share.backoff.ms", fmt.Sprint(g.backoff[0].Milliseconds(), ",", g.backoff[1].Milliseconds())},
		{"share.delivery.count.limit", fmt.Sprint(g.limit)},
		{"share.heartbeat.interval.ms", "400"},
		{"share.isolation.level", isolation},
		{"share.order", order},
		{"share.partition.max.record.locks", fmt.Sprint(shareWindow)},
		{"share.record.lock.duration.ms", fmt.Sprint(g.lock.Milliseconds())},
		{"share.session.timeout.ms", "3000"},
	}
	if g.filtered {
		settings = append(settings, [2]string{"share.filter", "header.kind=0,1,2"})
	}
	return settings
}

func (w *shares) partition(n int32) wire.PartitionID {
	return wire.PartitionID{Topic: w.topic, Partition: n}
}

func (w *shares) partitions() int32 { return int32(len(w.c.image.TopicByID(w.topic).States)) }

func (w *shares) start() {
	c, settings := w.c, w.c.durableSettings()
	if w.expendable = !w.copied && !c.standalone() && c.OneIn("plan share losses", 3); w.expendable {
		c.faults.expendable, settings = append(c.faults.expendable, shareTopic), nil
	}
	if !w.copied && c.OneIn("plan living members", 4) {
		w.keepMembersAlive()
	}
	if !w.copied && c.OneIn("plan share output", 2) {
		w.output = newShareOutput(w)
	}
	c.createTopic(shareTopic, sharePartitions, settings, func(topic wire.TopicID) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator}, func() {
			w.configure(w.groups, func() {
				w.topic = topic
				w.run()
				w.addStrict()
			})
		})
	})
}

// configure waits until no broker could serve a group with the default settings.
func (w *shares) configure(groups []*shareGroup, done func()) {
	configured := afterAll(len(groups), func(bool) { w.awaitSettings(groups, done) })
	for _, g := range groups {
		g.filtered = !w.copied && w.c.image.Level() >= feature.QueueFilters && w.c.OneIn("plan share filters", 2)
		settings := g.settings()
		if !w.copied && w.c.image.Level() >= feature.SafeQueueDefaults { // a standby may have an older level
			settings = slices.DeleteFunc(settings, func(s [2]string) bool { return s[1] == "earliest" || s[1] == "read_committed" })
		}
		w.configureGroup(g.name, settings, func() { configured(true) })
	}
}

func (w *shares) awaitSettings(groups []*shareGroup, done func()) {
	c := w.c
	lacks := func(n *node) bool {
		return n.serving() && slices.ContainsFunc(groups, func(g *shareGroup) bool { return g.stored(n.process.b.Image()) == "" })
	}
	if slices.ContainsFunc(c.nodes, lacks) {
		c.backOff(func() { w.awaitSettings(groups, done) })
		return
	}
	done()
}

// stored returns the group's settings as the metadata has them.
func (g *shareGroup) stored(image *coord.Image) string {
	item, _ := image.Get("group.settings", g.name)
	return string(item.Value)
}

func (w *shares) run() {
	c := w.c
	w.startMembers()
	if w.output != nil {
		w.output.start()
	}
	c.every("share restarts", 700*time.Millisecond, func() {
		if g := w.groups[c.Rand("shares").IntN(len(w.groups))]; len(g.members) > 0 && !w.living {
			i := c.Rand("shares").IntN(len(g.members))
			g.members[i].stop()
			g.members[i] = w.startMember(g)
		}
	})
	c.every("share writes", 120*time.Millisecond, func() { w.write(wire.TxnProducer{}, w.drawJobs(), func(bool) {}) })
	c.every("share transactions", 600*time.Millisecond, w.transact)
	c.every("share operator", 400*time.Millisecond, w.operateSome)
	for range c.Rand("plan share growth").IntN(3) {
		c.After(c.Between("plan share growth", 300*time.Millisecond, 4*time.Second), w.grow)
	}
	if c.OneIn("plan share flood", 3) {
		c.After(c.Between("plan share flood", 0, 2*time.Second), w.writeFlood)
	}
	if w.stuck = c.OneIn("plan hot key", 2); w.stuck {
		w.writeAll(slices.Repeat([]sentJob{{key: hotKey}}, hotRecords))
	}
	if c.OneIn("plan hot key", 2) { // so that faults meet the scan for parked records
		c.After(c.Between("plan hot key", 2*time.Second, 4*time.Second), func() { w.stuck = false })
	}
	if c.OneIn("plan desertion", 4) && !w.living {
		w.desertAt = c.Now.Mono + c.Between("plan desertion", 3*time.Second, 5*time.Second)
	}
}

func (w *shares) startMembers() {
	for _, g := range w.groups {
		for len(g.members) < shareMembers {
			g.members = append(g.members, w.startMember(g))
		}
	}
}

func (w *shares) stopMembers(stop func(*shareMember)) {
	for _, g := range w.groups {
		for _, m := range g.members {
			stop(m)
		}
		g.members = nil
	}
}

// noteRejection may redrive the record later, or leave its dead letter to a leader that no member asks for anything.
func (w *shares) noteRejection(g *shareGroup, d *delivery, leader *node) {
	c := w.c
	if !g.strict && c.OneIn("share redrives", 2) {
		c.After(c.Between("share redrives", 200*time.Millisecond, time.Second), func() { w.redrive(g, d) })
	}
	if c.Now.Mono < w.desertAt || c.healed {
		return
	}
	w.desertAt, w.deserted = never, true
	w.stopMembers((*shareMember).vanish)
	if !c.lasting && c.layout == "" {
		c.After(0, func() { c.faults.kill(leader) })
	}
}

// disturbLeader ends a leadership that a group depends on, mostly so briefly that locks outlast it.
func (w *shares) disturbLeader() {
	c, random := w.c, w.c.Rand("share leaders")
	id, group := w.partition(random.Int32N(w.partitions())), w.groups[random.IntN(len(w.groups))].name
	switch random.IntN(9) {
	case 0, 1, 2:
		id = c.shardOf(coord.GroupsTopic, group)
	case 3:
		strict := w.groups[len(w.groups)-1].name
		if t := c.image.Topic([]string{wire.DeadLetterTopic(strict), wire.RetryTopic(strict, shareTopic)}[random.IntN(2)]); t != nil {
			id = wire.PartitionID{Topic: t.ID, Partition: id.Partition % int32(len(t.States))}
		}
	}
	switch n := c.losses.leaderOf(c.image.Partition(id)); {
	case !n.serving():
	case random.IntN(6) == 0:
		c.faults.isolate(n)
	case random.IntN(3) == 0:
		n.crash(false)
		n.start()
	default:
		req := &wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: wire.NoNode}
		c.newClient().call(n.id, req, new(wire.AlterClusterResponse), func(error) {})
	}
}

// expectTransient fails for an error on which a Kafka client gives up.
func (w *shares) expectTransient(what string, err kafkaError) {
	name, transient := kafkaTransient[err.code]
	switch {
	case transient:
		w.c.Note(what + " fails with " + name + ": " + err.message)
	case err.code != 0:
		w.c.Violate("%s fails with Kafka's error %d: %s", what, err.code, err.message)
	}
}

func (w *shares) unsettled() string {
	if w.topic == 0 || w.writing > 0 {
		return "jobs are being written"
	}
	if w.output != nil && w.output.topic == 0 {
		return "the topic for emitted records is being created"
	}
	if w.altering > 0 || w.groups[len(w.groups)-1].operating {
		return "the operator of the share groups is at work"
	}
	return ""
}

// clientsWaiting leaves out the start, which waits for a broker that is cut off.
func (w *shares) clientsWaiting() string {
	if w.writing > 0 {
		return w.unsettled()
	}
	return ""
}

func (w *shares) check() {
	c := w.c
	if w.deserted {
		w.await(w.missingLetter)
		c.Count("dead letter without members")
	}
	if w.startMembers(); w.stuck {
		w.await(w.heldUp)
	}
	if g := w.groups[len(w.groups)-1]; g.strict {
		w.checkStrict(g)
	}
	w.stuck = false
	w.await(w.undrained)
	if w.output != nil && c.OneIn("plan emit outage", 2) {
		w.output.checkOutage()
	}
	w.stopMembers((*shareMember).crash)
	w.await(func(g *shareGroup, o *shareOutcome) string {
		w.checkHistory(g, o)
		if w.output != nil {
			w.output.check(g, o)
		}
		return ""
	})
}

// await runs the simulation until the cluster is at rest and pending returns "" for each group.
func (w *shares) await(pending func(*shareGroup, *shareOutcome) string) {
	for _, g := range w.groups {
		w.awaitGroup(g, pending)
	}
}

func (w *shares) awaitGroup(g *shareGroup, pending func(*shareGroup, *shareOutcome) string) {
	var what string
	var readAfter time.Duration // since reading all logs costs more than running the cluster
	w.c.settle(healTime, func() string {
		if w.c.Now.Mono < readAfter {
			return what
		}
		if trouble := cmp.Or(w.c.unhealthy(), w.c.lagging()); trouble != "" {
			return trouble
		}
		if g.strict && (g.operating || !g.progressKnown) {
			w.operate(g, nil)
			return "the operator does not finish with the letters of " + g.name
		}
		o, stable := w.readOutcome(g)
		if !stable {
			return "a transaction of the jobs or of their dead letters is open"
		}
		what, readAfter = pending(g, o), w.c.Now.Mono+200*time.Millisecond
		if what != "" && w.living {
			what += "; it may wait for the lock of a living member"
		}
		return what
	})
}

// missingLetter names a record that is known to be dead, and has no letter.
func (w *shares) missingLetter(g *shareGroup, o *shareOutcome) string {
	for _, j := range o.jobs {
		for _, d := range g.history[j.value] {
			dead := d.confirmed(ackReject) != nil || d.confirmed(ackRelease) != nil && d.count == g.limit
			if dead && o.letters[j.value] == nil && !w.lossy(j.partition) {
				return fmt.Sprintf("%s has no members, and %v has no dead letter", g.name, j)
			}
		}
	}
	return ""
}

// heldUp names a record that waits although it is not of the stuck key.
func (w *shares) heldUp(g *shareGroup, o *shareOutcome) string {
	if g.strict { // see starved
		return ""
	}
	waiting := 0
	for _, j := range o.jobs {
		switch {
		case g.mayBeFinished(j, o) || o.revived[j.value]:
		case j.key == hotKey && g.byKey:
			waiting++
		default:
			return fmt.Sprintf("%s has not finished %v while another key is stuck", g.name, j)
		}
	}
	if waiting > shareWindow {
		w.c.Count("keys passed a stuck one")
	}
	return ""
}

// undrained names a record that the group's committed offset has not passed.
func (w *shares) undrained(g *shareGroup, o *shareOutcome) string {
	if !g.fetching {
		g.fetching = true
		req, resp := &wire.OffsetFetchRequest{Group: g.name}, new(wire.OffsetFetchResponse)
		w.client.askShard(coord.GroupsTopic, g.name, req, resp, func(error) {
			g.committed = resp.Offsets
			w.c.After(50*time.Millisecond, func() { g.fetching = false })
		})
	}
	passed := func(topic string, partition int32, offset wire.Offset) bool {
		t := w.c.image.Topic(topic)
		return t != nil && slices.ContainsFunc(g.committed, func(o wire.FetchedOffset) bool {
			return o.ID == wire.PartitionID{Topic: t.ID, Partition: partition} && o.Offset > offset
		})
	}
	for _, j := range o.jobs {
		if !w.sent[j.value].redriven && !passed(shareTopic, j.partition, j.offset) {
			return fmt.Sprintf("%s does not drain: it has not finished %v", g.name, j)
		}
	}
	for _, r := range g.allRedrives() {
		if !passed(wire.RetryTopic(g.name, shareTopic), r.partition, r.position) {
			return fmt.Sprintf("%s does not drain: it has not finished the redrive of %v", g.name, r.job)
		}
	}
	return ""
}

// lossy reports whether an election may have replaced records of a partition.
func (w *shares) lossy(partition int32) bool {
	return len(w.c.losses.elections[w.partition(partition)]) > 0
}
