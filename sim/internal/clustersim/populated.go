package clustersim

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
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
	c      *cluster
	client *client
}

// found starts a cluster with the brokers' features turned on.
func (p population) found() {
	c := p.c
	c.evenClocks, c.healed, c.invariants.off = true, true, true
	c.addObjectStore()
	c.configure = append(c.configure, func(config *broker.Config, env *broker.Env) {
		config.Audit, config.TierCache, config.HealAfter = true, 1<<20, time.Hour
		config.PurgeWithin = time.Minute
		config.DataDirs = []string{dataDir, dataDir + "2"}
		env.SnapshotEvery, env.TidyEvery = 0, 0
	})
	c.listenForKafka()
	c.found(3, 3)
	c.await("the coordinators are being created", func(done func()) {
		p.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}, done)
	})
	p.ask(&wire.SetQuotaRequest{Request: c.newID(), Quota: wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 1 << 40}})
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
		var send func(wire.Message, func(error))
		send = func(resp wire.Message, done func(error)) {
			p.client.callLeader(id, req, resp, func(err error) {
				if err != nil || resp.(*wire.ProduceResponse).Results[0].Code != wire.CodeOK {
					c.backOff(func() { send(resp, done) })
					return
				}
				done(nil)
			})
		}
		p.await(req, send)
	}
	p.askShard(coord.TransactionsTopic, txnID, &wire.EndTxnRequest{Producer: producer, Commit: true})
}

func (p population) commit(group string, id wire.PartitionID) {
	offsets := []wire.GroupOffset{{ID: id, Epoch: wire.NoEpoch}}
	p.askShard(coord.GroupsTopic, group, &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: group}, Offsets: offsets})
}

// add creates a topic with records, and a transactional id and a stopped group of the same name.
func (p population) add(name string, features []string) wire.PartitionID {
	id := p.createTopic(name, features)
	p.write(id, name)
	p.commit(name, id)
	return id
}

func (p population) pass(d time.Duration) { p.c.Run(p.c.Now.Mono + d) }

// RunPopulated fills a cluster with so many idle topics, groups and transactional ids. It then
// passes each phase of a fixed workload to measure, which must run it.
func RunPopulated(size int, measure func(phase string, run func())) world.Report {
	c := newCluster(1, nil)
	return c.play(func() {
		p := population{c, c.newClient()}
		p.found()
		busy := p.add("busy", idleFeatures[0])
		for n := 0; n < size && c.Violation == ""; n++ {
			p.add(fmt.Sprint("idle-", n), idleFeatures[n%len(idleFeatures)])
		}
		p.pass(3 * time.Minute)
		measure("an idle minute", func() { p.pass(time.Minute) })
		repeat := func(phase string, change func(n int)) {
			measure(phase, func() {
				for n := range 5 {
					change(n)
					p.pass(3 * time.Second)
				}
			})
		}
		repeat("writes, uploads and commits", func(int) {
			p.write(busy, "busy")
			p.commit("busy", busy)
		})
		repeat("changes of a setting", func(n int) {
			p.ask(&wire.AlterTopicRequest{Request: c.newID(), Name: "busy", Set: []wire.Setting{{Key: "retention.age", Value: fmt.Sprint(n+10, "d")}}})
		})
		repeat("changes of a leader", func(int) {
			p.ask(&wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterTransferLeader, Partition: busy, Node: wire.NoNode})
		})
		var created []wire.PartitionID
		repeat("creations of a topic", func(n int) { created = append(created, p.createTopic(fmt.Sprint("new-", n), idleFeatures[0])) })
		repeat("deletions of a topic", func(n int) { p.ask(&wire.DeleteTopicRequest{Request: c.newID(), ID: created[n].Topic}) })
	})
}
