package clustersim

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// idleFeatures lists the settings of a populated cluster's topics, which take turns. GROUP
// stands for the topic's stopped group.
var idleFeatures = [][]string{
	{"tier=on", "local.retention.bytes=1", "index.keys=on", "audit=on"},
	{"tier=on", "local.retention.age=1d", "backlog.groups=GROUP", "backlog.bytes=1GiB"},
	{"cleanup.policy=compact", "compaction.max.lag=1d", "flush=sync"},
	{"index.keys=on", "index.headers=trace", "quota.bytes=1MiB", "retention.bytes=1GiB"},
	{"hold=on", "protected=on", "flush=interval"},
}

// A population fills a cluster through its clients' requests.
type population struct {
	c       *cluster
	client  *client
	shares  *shares
	standby *cluster
}

// found starts a cluster with the brokers' features turned on.
func (p population) found() {
	c := p.c
	c.evenClocks, c.healed, c.invariants.off = true, true, true
	c.addObjectStore()
	c.configure = append(c.configure, func(config *broker.Config, env *broker.Env) {
		config.Audit, config.TierCache, config.HealAfter = true, 1<<20, time.Hour
		config.PurgeWithin, config.BackupRoot = time.Minute, backupURL
		config.DataDirs = []string{dataDir, dataDir + "2"}
		env.SnapshotEvery, env.TidyEvery = 0, 0
	})
	p.standby.evenClocks, p.standby.healed, p.standby.invariants.off = true, true, true
	p.standby.configure = append(p.standby.configure, func(_ *broker.Config, env *broker.Env) { env.SnapshotEvery, env.TidyEvery = 0, 0 })
	c.found(3, 3)
	c.await("the coordinators are being created", func(done func()) {
		p.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}, done)
	})
	p.ask(&wire.SetQuotaRequest{Request: c.newID(), Quota: wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 1 << 40, Partitions: 1 << 20}})
	p.shares.topic = p.createTopic(shareTopic, nil).Topic
}

func (p population) await(req wire.Message, send func(resp wire.Message, done func(error))) wire.Message {
	resp := req.API().NewResponse()
	p.c.await(fmt.Sprint(req.API(), " has no response"), func(done func()) {
		send(resp, func(err error) {
			p.c.expect(err)
			done()
		})
	})
	return resp
}

func (p population) ask(req wire.Message) wire.Message {
	return p.await(req, func(resp wire.Message, done func(error)) { p.client.insist(req, resp, done) })
}

func (p population) askShard(topic wire.TopicID, key string, req wire.Message) wire.Message {
	return p.await(req, func(resp wire.Message, done func(error)) { p.client.askShard(topic, key, req, resp, done) })
}

func (p population) createTopic(name string, features []string) (id wire.PartitionID) {
	settings := []string{"owner=user:ann"}
	for _, s := range features {
		settings = append(settings, strings.Replace(s, "GROUP", name, 1))
	}
	p.c.await("a topic is being created", func(done func()) {
		p.c.createTopic(name, 1, settings, func(topic wire.TopicID) {
			id.Topic = topic
			done()
		})
	})
	return id
}

// write commits a transaction that fills more than a segment.
func (p population) write(id wire.PartitionID, txnID string) {
	c := p.c
	init := &wire.InitTxnRequest{Producer: wire.TxnProducer{TxnID: txnID, ID: wire.NoProducer}, Instance: c.newID(), TimeoutMillis: 60_000}
	producer := p.askShard(coord.TransactionsTopic, txnID, init).(*wire.InitTxnResponse).Producer
	for n := range int32(2) {
		o := wire.BuilderOptions{Topic: id.Topic, Producer: producer.ID, ProducerEpoch: producer.Epoch, BaseSequence: n, Transactional: true}
		req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: txnID, Batches: []wire.Batch{c.keyedBatch(o, make([]byte, 1200))}}
		c.await("a record is being written", func(done func()) { p.produce(id, req, done) })
	}
	p.askShard(coord.TransactionsTopic, txnID, &wire.EndTxnRequest{Producer: producer, Commit: true})
}

// produce repeats a request until it succeeds.
func (p population) produce(id wire.PartitionID, req *wire.ProduceRequest, done func()) {
	resp := new(wire.ProduceResponse)
	p.client.callLeader(id, req, resp, func(err error) {
		if err != nil || resp.Results[0].Code != wire.CodeOK {
			p.c.backOff(func() { p.produce(id, req, done) })
			return
		}
		done()
	})
}

func (p population) commit(group string, id wire.PartitionID) {
	offsets := []wire.GroupOffset{{ID: id, Epoch: wire.NoEpoch}}
	p.askShard(coord.GroupsTopic, group, &wire.OffsetCommitRequest{Group: group, Offsets: offsets})
}

// addUser creates a user with a quota, who may read the topic of the same name.
func (p population) addUser(name string) {
	p.ask(&wire.AlterUserRequest{Request: p.c.newID(), Action: wire.UserCreate, User: wire.User{Name: name, Tenant: "default"}})
	p.ask(&wire.AlterACLsRequest{Add: []wire.ACL{{Principal: name, Type: wire.ResourceTopic, Name: name, Op: wire.OpRead}}})
	p.ask(&wire.SetQuotaRequest{Request: p.c.newID(), Quota: wire.Quota{Scope: wire.QuotaUser, Name: name, Bytes: 1 << 20}})
	p.ask(&wire.SetClientQuotasRequest{Request: p.c.newID(), Quotas: []wire.ClientQuota{{Client: name, Limit: wire.FetchRate, Value: 1 << 20}}})
}

// addHandler gives a topic's group a retry and a dead-letter topic, and returns the latter.
func (p population) addHandler(name string) wire.PartitionID {
	p.ask(&wire.PrepareHandlerRequest{Group: name, Topic: name})
	p.pass(100 * time.Millisecond) // for the metadata
	return wire.PartitionID{Topic: p.c.node(1).process.b.Image().Topic(wire.DeadLetterTopic(name)).ID}
}

// requireLogins restarts the brokers with access control. Only the Kafka listener then refuses the simulator's clients.
func (p population) requireLogins() {
	c := p.c
	c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.Auth, config.AllowInsecureAuth = "scram", true })
	for _, n := range c.nodes {
		n.crash(false)
		n.start()
		c.settle(healTime, c.unhealthy)
	}
}

// addShareGroup creates a share group whose member closes after a second.
func (p population) addShareGroup(name string) {
	g := &shareGroup{shareRules: p.shares.groups[0].shareRules, name: name}
	p.shares.configureGroup(name, g.settings(), func() {})
	m := p.shares.startMember(g)
	p.c.After(time.Second, func() { m.closing = true })
}

// subscribe starts a group whose member reads nothing, but stays.
func (p population) subscribe(group string, topics []string) {
	who := wire.GroupMember{Group: group, Member: "member"}
	join := &wire.JoinGroupRequest{GroupMember: who, Topics: topics, SessionMillis: 30_000, RebalanceMillis: 30_000}
	who.Generation = p.askShard(coord.GroupsTopic, group, join).(*wire.JoinGroupResponse).Generation
	var heartbeat func()
	heartbeat = func() {
		resp := new(wire.GroupHeartbeatResponse)
		p.client.askShard(coord.GroupsTopic, group, &wire.GroupHeartbeatRequest{GroupMember: who}, resp, func(err error) {
			p.c.expect(err)
			if resp.Generation > who.Generation {
				who.Generation = resp.Generation
				p.client.askShard(coord.GroupsTopic, group, &wire.SyncGroupRequest{GroupMember: who}, new(wire.SyncGroupResponse), p.c.expect)
			}
			p.c.After(time.Second, heartbeat)
		})
	}
	heartbeat()
}

// backUp takes a backup and schedules more.
func (p population) backUp() {
	p.c.await("a backup is being taken", func(done func()) {
		p.client.runJob(backupapi.Request{Action: backupapi.Create}, func(backupapi.Job) { done() })
	})
	p.ask(backupapi.Request{Action: backupapi.Schedule, URL: backupURL, Every: (24 * time.Hour).Milliseconds(), Keep: 2}.Message())
}

// mirror copies everything to the standby.
func (p population) mirror() {
	all := []string{"*"}
	spec := wire.MirrorSpec{Name: mirroredTopic, Source: []string{address(1, clientPort)}, Topics: all, Groups: all, ACLs: true}
	p.c.await("the mirror has no cut", func(done func()) {
		p.standby.steerMirror(&wire.AlterMirrorRequest{Request: p.c.newID(), Action: wire.MirrorCreate, Spec: spec},
			func(m *wire.MirrorStatus) bool { return m.Cut.Time != 0 }, func(*wire.MirrorStatus) { done() })
	})
}

// add creates a topic with records, and for it a transactional id, a user and two stopped groups.
func (p population) add(name string, features []string) wire.PartitionID {
	id := p.createTopic(name, features)
	p.write(id, name)
	p.commit(name, id)
	p.addUser(name)
	p.addShareGroup(name + "-queue")
	return id
}

func (p population) pass(d time.Duration) { p.c.Run(p.c.Now.Mono + d) }

// electController makes a broker the controller, by making it the only voter for a while.
func (p population) electController(id wire.NodeID) {
	for _, voters := range [][]wire.NodeID{{id}, {1, 2, 3}} {
		p.ask(&wire.AlterClusterRequest{Request: p.c.newID(), Action: wire.ClusterSetVoters, Nodes: voters})
		p.pass(5 * time.Second)
	}
	if q := p.c.node(id).process.b.Quorum(); wire.NodeID(q.Leader.ID) != id || len(q.Members.Voters) != 3 {
		p.c.Violate("node %d leads the voters %v", q.Leader.ID, q.Members.Voters)
	}
}

// exercise measures an idle minute, and then each kind of change. suffix ends the names of the phases.
func (p population) exercise(busy, letters wire.PartitionID, suffix string, measure func(phase string, run func())) {
	p.write(letters, "busy") // the first access indexes the origins of all copies
	p.pass(3 * time.Minute)
	measure("an idle minute"+suffix, func() { p.pass(time.Minute) })
	name := func(n int) string { return fmt.Sprint("new-", n, strings.ReplaceAll(suffix, " ", "-")) }
	repeat := func(phase string, change func(n int)) {
		measure(phase+suffix, func() {
			for n := range 5 {
				change(n)
				p.pass(3 * time.Second)
			}
		})
	}
	repeat("writes, uploads and commits", func(int) {
		p.write(busy, "busy")
		p.write(letters, "busy")
		p.commit("busy", busy)
	})
	repeat("changes of a setting", func(n int) {
		p.ask(&wire.AlterTopicRequest{Request: p.c.newID(), Name: "busy", Set: []wire.Setting{{Key: "retention.age", Value: fmt.Sprint(n+10, "d")}}})
	})
	repeat("changes of a leader", func(int) {
		p.ask(&wire.AlterClusterRequest{Request: p.c.newID(), Action: wire.ClusterTransferLeader, Partition: busy, Node: wire.NoNode})
		p.ask(&wire.ListPartitionsRequest{Topic: "busy"})
	})
	repeat("creations of a user with a rule and quotas", func(n int) { p.addUser(name(n)) })
	var created []wire.PartitionID
	repeat("creations of a topic", func(n int) { created = append(created, p.createTopic(name(n), idleFeatures[0])) })
	repeat("deletions of a topic", func(n int) { p.ask(&wire.DeleteTopicRequest{Request: p.c.newID(), ID: created[n].Topic}) })
	repeat("a new handler", func(n int) {
		p.createTopic(name(n)+"-handled", nil)
		p.addHandler(name(n) + "-handled")
	})
	repeat("a new delay topic", func(n int) { p.createTopic(name(n)+"-later", []string{"delay.target=busy"}) })
}

// RunPopulated fills a cluster with so many idle topics, groups and transactional ids. It then
// passes each phase of a fixed workload to measure, which must run it.
func RunPopulated(size int, measure func(phase string, run func())) world.Report {
	c := newCluster(1, nil)
	return c.play(func() {
		p := population{c, c.newClient(), newShares(c).(*shares), c.newSite()}
		p.found()
		busy := p.add("busy", idleFeatures[0])
		letters := p.addHandler("busy")
		p.createTopic("later", []string{"delay.target=busy"})
		var idle []string
		for n := 0; n < size && c.Violation == ""; n++ {
			idle = append(idle, fmt.Sprint("idle-", n))
			p.add(idle[n], idleFeatures[n%len(idleFeatures)])
			if n%10 == 0 {
				p.write(p.addHandler(idle[n]), idle[n])
			}
		}
		p.subscribe("readers", idle)
		p.backUp()
		p.exercise(busy, letters, "", measure)
		p.requireLogins()
		p.exercise(busy, letters, " with logins", measure)

		p.electController(3) // else it depends on the size whether the mirror's barriers are forwarded
		p.mirror()
		p.pass(time.Minute)
		measure("an idle minute with a standby", func() { p.pass(time.Minute) })
	})
}
