package backup

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// defaultHold leaves a held commit 50 ms to finish within 200 ms.
	defaultHold      = 150 * time.Millisecond
	minHold, maxHold = 10 * time.Millisecond, 2500 * time.Millisecond

	collectPause    = 50 * time.Millisecond
	collectAttempts = 100
)

// A cut is one attempt to choose consistent ends for all logs. Every broker finishes a
// round before any begins the next:
//
//  1. survey: compaction and trims are held, and the log starts noted.
//  2. hold: no commit is decided and no release begun; earlier commits get their markers.
//  3. markGroups: the ends of the group coordinators' logs are noted.
//  4. markDelays: so are the delay coordinators', which thus have what was scheduled before a noted commit.
//  5. markTopics: so are the partitions', which have what was written before it, or taken from a delay topic.
//  6. release: each coordinator confirms that its hold has lasted.
//  7. mirrorCuts: on a standby, the mirrors' cuts are read. Those with delayed records have paused since the survey; see copies.go.
//
// A barrier then shows that no partition has had another leader, so none of the brokers
// was deposed. No step relies on a clock.
type cut struct {
	d       *driver
	nodes   []wire.NodeID
	attempt cutAttempt

	before    *coord.Image // from before the first round
	image     *coord.Image // from after the hold
	positions map[wire.PartitionID]repo.Position
	mirrors   checkpoint.Snapshot
	unpaused  error // why the mirrors' cuts may have moved during the hold
}

func (d *driver) newCut() *cut {
	image := d.s.Node.Image()
	limit := cmp.Or(time.Duration(d.job.Request.MaxPause)*time.Millisecond, defaultHold)
	return &cut{d: d, nodes: d.s.Node.LiveNodes(image), attempt: cutAttempt{d.envelope(image), d.s.NewID(), limit}, before: image,
		positions: map[wire.PartitionID]repo.Position{}}
}

// take returns the plan of the backup.
func (c *cut) take() (*repo.Manifest, error) {
	if err := c.d.steps(c.round(surveyOrder{c.attempt}), c.pauseMirrorCuts, c.underHold, c.readMirrorCuts); err != nil {
		return nil, err
	}
	if err := c.d.co.Wait(c.d.s.Node.Barrier); err != nil {
		return nil, err
	}
	c.image = c.d.s.Node.Image()
	if err := c.collect(); err != nil {
		return nil, err
	}
	return c.plan()
}

// checkReady spares the clients a hold that cannot succeed.
func (d *driver) checkReady() error {
	image := d.s.Node.Image()
	for t := range included(image) {
		for n, p := range t.States {
			if p.Leader == wire.NoNode || !image.CanCommit(t, p, p.ISR) {
				return waiting("%s/%d has no leader, or too few in-sync replicas", t.Name, n)
			}
		}
	}
	for item := range image.Items(coord.AuditTable, "") {
		if item.Version <= d.firstVersion {
			return waiting("recent records have not reached the audit topic")
		}
	}
	return checkNoneVoid(image)
}

func (c *cut) round(o any) func() error {
	return func() error {
		_, err := c.d.broadcast(c.nodes, o)
		return err
	}
}

func (c *cut) underHold() error {
	began := c.d.s.Node.Now().Mono
	failure := c.d.steps(c.round(holdOrder{c.attempt}), c.round(markGroupsOrder{c.attempt}), c.round(markDelaysOrder{c.attempt}), c.round(markTopicsOrder{c.attempt}))
	lapse := c.d.steps(c.round(releaseOrder{c.attempt}))
	took := c.d.s.Node.Now().Mono - began
	c.d.pause = max(c.d.pause, min(took, c.attempt.Limit))
	if mem.Mutant("lapsed hold accepted") {
		lapse = nil
	}
	err := cmp.Or(failure, lapse)
	if err != nil && took >= c.attempt.Limit {
		return waiting("the cut took over %v; if disks or links are that slow, raise --max-pause (%v)", c.attempt.Limit, err)
	}
	return err
}

// collect asks for the positions until all are committed.
func (c *cut) collect() error {
	for attempt := 0; ; attempt++ {
		reports, err := c.d.broadcast(c.nodes, collectOrder{c.attempt})
		problem := ""
		for _, r := range reports {
			problem = cmp.Or(problem, r.Problem)
			for in := wire.NewReader(r.Positions); in.Left() > 0 && in.Err() == nil; {
				if p := repo.ReadPosition(in); p.Epoch >= c.positions[p.ID].Epoch {
					c.positions[p.ID] = p
				}
			}
		}
		if err != nil || problem == "" {
			return err
		}
		if attempt == collectAttempts {
			return waiting("%s", problem)
		}
		c.d.co.Sleep(collectPause)
	}
}

// tables lists the metadata tables of a backup. A restore writes them in this order,
// so that no user can log in before all rules are in force.
var tables = []string{
	acl.Table, admission.QuotaTable, admission.ClientQuotaTable, group.SettingsTable, ownership.Table, delay.ClaimTable,
	ownership.OriginTable, auth.MemberTable, auth.UserTable,
}

// plan describes the cluster at the cut.
func (c *cut) plan() (*repo.Manifest, error) {
	// A claim is valid only with the positions that the delay coordinators had at its time.
	if c.image.TableVersion(delay.ClaimTable) != c.before.TableVersion(delay.ClaimTable) {
		return nil, waiting("a delay topic changed its target during the cut")
	}
	if err := cmp.Or(checkNoneVoid(c.before), checkNoneVoid(c.image)); err != nil {
		return nil, err
	}
	s, j := c.d.s, &c.d.job
	m := &repo.Manifest{ID: j.ID, Time: s.Node.Now().Wall, Scheduled: j.scheduled(), Cluster: s.Node.Cluster(), TierURL: s.TierURL, Brokers: c.nodes, Defaults: c.image.TopicDefaults()}
	m.Version2, m.Version3 = true, true
	for _, table := range tables {
		if table == ownership.OriginTable {
			m.Items = append(m.Items, originItems(c.image)...)
			continue
		}
		for item := range c.image.Items(table, "") {
			if isLevel3Origin(table, item.Key) {
				continue // an older version has restored it
			}
			m.Items = append(m.Items, repo.Item{Table: table, Key: item.Key, Value: item.Value})
		}
	}
	m.Items = append(m.Items, loginItems(c.image)...)
	for t := range included(c.image) {
		topic := &repo.Topic{Name: t.Name, ID: t.ID, Created: t.Created, Replication: int16(t.Replication()),
			Compacted: t.Config.Cleanup.Compacts(), Volatile: isVolatile(t), Settings: t.Overrides(), Growths: t.Growths}
		if c.image.GrowsReplicas(t) && !t.Internal() { // a larger cluster is to give it the default
			topic.Replication = max(topic.Replication, coord.DefaultReplication)
		}
		for n, state := range t.States {
			p, ok := c.positions[wire.PartitionID{Topic: t.ID, Partition: int32(n)}]
			if !ok || p.Epoch != state.LeaderEpoch || p.Start > p.End {
				return nil, waiting("%s/%d got a new leader during the cut", t.Name, n)
			}
			topic.Partitions = append(topic.Partitions, &repo.Partition{Position: p, Topic: topic})
		}
		m.Topics = append(m.Topics, topic)
	}
	return m, nil
}
