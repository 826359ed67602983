package clustersim

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

const (
	shareTopic      = "jobs"
	sharePartitions = 2
	shareMembers    = 3   // of each group
	shareWindow     = 100 // the least that a group can have

	// hotKey has more records in partition 0 than the window holds.
	hotKey     = "hot"
	hotRecords = 120
)

// shares runs two share groups, one of them in order by key, whose members speak Kafka's protocol.
// They accept, release, reject, renew and abandon records, and they close, crash and vanish.
// shares_history.go checks what they have seen against the topic and the dead letters.
type shares struct {
	c       *cluster
	client  *client
	topic   wire.TopicID // 0 until the groups can start
	groups  []*shareGroup
	sent    map[string]*sentJob // by value
	writing int                 // requests and transactions

	stuck      bool          // the ordered group's members keep the hot key's record, and renew its lock
	desertAt   time.Duration // from then on, all members vanish after the next rejection; or never
	calm       bool          // the members accept every record, as they do after the faults
	deserted   bool
	expendable bool // a blackout or an unclean election may take records of the topic
	copied     bool // a shareCopy will take it over, so it must lose nothing

	// In a copy of another cluster; see shareCopy.
	mayRepeat bool  // the state may be older than the dead letters
	fastest   int64 // clock rate there
}

type shareRules struct {
	byKey         bool
	readCommitted bool
	lock          time.Duration
	backoff       [2]time.Duration // after the first release, and after the others
	limit         int16            // of deliveries
}

type shareGroup struct {
	shareRules
	name     string
	members  []*shareMember
	history  map[string][]*delivery // by value
	redrives []redrive              // in order of position

	committed []wire.FetchedOffset // as last fetched
	fetching  bool
}

// A sentJob is a record that a producer has tried to write.
type sentJob struct {
	key         string // "" stands for null
	poison      bool   // members release it until the faults end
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
		if c.OneIn("plan slow broker", 8) {
			c.faults.slowBroker()
		}
		if !c.OneIn("plan share faults", 4) {
			c.faults.scheduleFaults()
		}
		c.every("share leaders", time.Second, w.disturbLeader)
		c.Run(c.Now.Mono + faultTime)
	})
}

func newShares(c *cluster) workload {
	c.listenForKafka()
	w := &shares{c: c, client: c.newClient(), sent: map[string]*sentJob{}, desertAt: never}
	random := c.Rand("plan shares")
	for _, name := range []string{"queue-ordered", "queue-plain"} {
		pause := []time.Duration{0, 40 * time.Millisecond, 800 * time.Millisecond}[random.IntN(3)]
		rules := shareRules{
			byKey: name == "queue-ordered", readCommitted: random.IntN(4) > 0,
			lock: time.Duration(1+random.IntN(3)) * time.Second, backoff: [2]time.Duration{pause, 2 * pause},
			limit: int16(2 + random.IntN(4)),
		}
		w.groups = append(w.groups, &shareGroup{shareRules: rules, name: name, history: map[string][]*delivery{}})
	}
	return w
}

func (g *shareGroup) settings() [][2]string {
	order, isolation := "none", "read_uncommitted"
	if g.byKey {
		order = "key"
	}
	if g.readCommitted {
		isolation = "read_committed"
	}
	return [][2]string{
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
}

func (w *shares) partition(n int32) wire.PartitionID {
	return wire.PartitionID{Topic: w.topic, Partition: n}
}

func (w *shares) start() {
	c, settings := w.c, w.c.durableSettings()
	if w.expendable = !w.copied && !c.standalone() && c.OneIn("plan share losses", 3); w.expendable {
		c.faults.expendable, settings = append(c.faults.expendable, shareTopic), nil
	}
	c.createTopic(shareTopic, sharePartitions, settings, func(topic wire.TopicID) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator}, func() {
			w.configure(w.groups, func() {
				w.topic = topic
				w.run()
			})
		})
	})
}

// configure waits until no broker could serve a group with the default settings.
func (w *shares) configure(groups []*shareGroup, done func()) {
	c := w.c
	if len(groups) > 0 {
		w.configureGroup(groups[0].name, groups[0].settings(), func() { w.configure(groups[1:], done) })
		return
	}
	lacks := func(n *node) bool {
		return n.serving() && slices.ContainsFunc(w.groups, func(g *shareGroup) bool { return g.stored(n.process.b.Image()) == "" })
	}
	if slices.ContainsFunc(c.nodes, lacks) {
		c.backOff(func() { w.configure(nil, done) })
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
	c.every("share restarts", 700*time.Millisecond, func() {
		if g := w.groups[c.Rand("shares").IntN(len(w.groups))]; len(g.members) > 0 {
			i := c.Rand("shares").IntN(len(g.members))
			g.members[i].stop()
			g.members[i] = w.startMember(g)
		}
	})
	c.every("share writes", 120*time.Millisecond, func() { w.write(wire.TxnProducer{}, w.drawJobs(), func(bool) {}) })
	c.every("share transactions", 600*time.Millisecond, w.transact)
	if w.stuck = c.OneIn("plan hot key", 2); w.stuck {
		w.writeHot(hotRecords)
	}
	if c.OneIn("plan hot key", 2) { // so that faults meet the scan for parked records
		c.After(c.Between("plan hot key", 2*time.Second, 4*time.Second), func() { w.stuck = false })
	}
	if c.OneIn("plan desertion", 4) {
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
	if c.OneIn("share redrives", 2) {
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

// disturbLeader ends a leadership of the topic or of a group's coordinator, mostly so briefly that locks outlast it.
func (w *shares) disturbLeader() {
	c, random := w.c, w.c.Rand("share leaders")
	id := w.partition(random.Int32N(sharePartitions))
	if random.IntN(3) == 0 {
		id = c.shardOf(coord.GroupsTopic, w.groups[random.IntN(len(w.groups))].name)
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

func (w *shares) drawJobs() []*sentJob {
	random := w.c.Rand("share writes")
	jobs := make([]*sentJob, 1+random.IntN(5))
	for i := range jobs {
		jobs[i] = &sentJob{poison: random.IntN(25) == 0}
		if n := random.IntN(12); n < 9 {
			jobs[i].key = fmt.Sprint("key-", n)
		}
	}
	return jobs
}

// write makes one attempt, in p's transaction if it has one.
func (w *shares) write(p wire.TxnProducer, jobs []*sentJob, done func(ok bool)) {
	c, id := w.c, w.partition(0)
	if jobs[0].key != hotKey {
		id.Partition = c.Rand("share writes").Int32N(sharePartitions)
	}
	var records []wire.Record
	for _, j := range jobs {
		value := fmt.Sprint("job-", len(w.sent))
		w.sent[value] = j
		records = append(records, wire.Record{Time: c.Now.Wall, Key: keyBytes(j.key), Value: []byte(value)})
	}
	w.produce(id, p, records, func(_ wire.Offset, ok bool) {
		for _, j := range jobs {
			j.acked = ok
		}
		done(ok)
	})
}

func keyBytes(key string) []byte {
	if key == "" {
		return nil
	}
	return []byte(key)
}

func (w *shares) produce(id wire.PartitionID, p wire.TxnProducer, records []wire.Record, done func(base wire.Offset, ok bool)) {
	builder := wire.NewBuilder(wire.BuilderOptions{
		Topic: id.Topic, Partition: id.Partition, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: p.TxnID != "",
	})
	for _, r := range records {
		_, err := builder.Add(r.Time, r.Key, r.Value, r.Headers)
		w.c.expect(err)
	}
	buf, err := builder.Build()
	w.c.expect(err)
	defer buf.Release()
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: p.TxnID, Batches: []wire.Batch{slices.Clone(buf.B)}}
	resp := new(wire.ProduceResponse)
	w.writing++
	w.client.callLeader(id, req, resp, func(err error) {
		if w.writing--; err != nil {
			done(0, false)
			return
		}
		done(resp.Results[0].Base, resp.Results[0].Code == wire.CodeOK)
	})
}

func (w *shares) writeHot(left int) {
	if left <= 0 || w.c.healed {
		return
	}
	jobs := make([]*sentJob, hotRecords/4)
	for i := range jobs {
		jobs[i] = &sentJob{key: hotKey}
	}
	w.write(wire.TxnProducer{}, jobs, func(ok bool) {
		if ok {
			left -= len(jobs)
		}
		w.c.backOff(func() { w.writeHot(left) })
	})
}

// transact runs one transaction. Its commit may fail, so only the log shows the outcome.
func (w *shares) transact() {
	c, resp, jobs := w.c, new(wire.InitTxnResponse), w.drawJobs()
	name, commit := c.newID().String(), !c.OneIn("share transactions", 3)
	for _, j := range jobs {
		j.uncommitted = true
	}
	req := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 1500, Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer}}
	end := func() {
		for _, j := range jobs {
			j.uncommitted = !commit
		}
		req := &wire.EndTxnRequest{Producer: resp.Producer, Commit: commit}
		w.client.askShard(coord.TransactionsTopic, name, req, new(wire.EndTxnResponse), func(error) { w.writing-- })
	}
	w.writing++
	w.client.askShard(coord.TransactionsTopic, name, req, resp, func(err error) {
		c.expect(err)
		w.write(resp.Producer, jobs, func(bool) { c.After(c.Between("share transactions", 0, 300*time.Millisecond), end) })
	})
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
		w.stuck = false
	}
	w.await(w.undrained)
	w.stopMembers((*shareMember).crash)
	w.await(func(g *shareGroup, o *shareOutcome) string {
		w.checkHistory(g, o)
		return ""
	})
}

// await runs the simulation until the cluster is at rest and pending returns "" for each group.
func (w *shares) await(pending func(*shareGroup, *shareOutcome) string) {
	for _, g := range w.groups {
		w.c.settle(healTime, func() string {
			if what := cmp.Or(w.c.unhealthy(), w.c.lagging()); what != "" {
				return what
			}
			if o, stable := w.readOutcome(g); stable {
				return pending(g, o)
			}
			return "a transaction of the jobs or of their dead letters is open"
		})
	}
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
	for _, r := range g.redrives {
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
