package clustersim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	backupURL  = "file:///backups"
	maxBackups = 3
	tallyName  = "tally"
)

// backups takes backups under faults while other workloads run, deletes some, and then
// restores each of the rest into a new cluster. There those workloads resume, and make
// their usual checks against what was acknowledged when the backup began.
type backups struct {
	c      *cluster
	store  *backupStore
	bank   *bank
	delays *delays
	later  *delayTopics
	groups *groups

	tally     wire.PartitionID      // see count
	tallied   wire.Offset           // the last acknowledged commit
	scheduled map[wire.Offset]int64 // how many delayed records preceded each commit
	taken     []takenBackup
	busy      bool
}

type takenBackup struct {
	id                     string
	bank                   func(*ledger.Bank)
	delays, valid, invalid func(*ledger.Timetable)
	offsets                []wire.Offset // of groups
	tallied                wire.Offset
}

// A backupStore is the object store of a cluster, which also takes its backups.
type backupStore struct {
	c         *cluster
	fs        vfs.FS
	encrypted bool
}

// configure lets a broker take backups. It must follow the configuration of addObjectStore.
func (s *backupStore) configure(config *broker.Config, env *broker.Env) {
	config.BackupRoot, s.fs, s.encrypted = backupURL, env.TierFS, config.StoreKeyFile != ""
}

// newCluster returns a cluster without nodes, into which a backup can be restored.
func (s *backupStore) newCluster(backup string) *cluster {
	site := newCluster(s.c.Seed, nil)
	site.World, site.minLevel = s.c.World, int(s.c.image.Level())
	site.Note("restore " + backup)
	site.configure = append(site.configure, func(config *broker.Config, env *broker.Env) {
		config.BackupRoot = backupURL
		config.TierURL, config.TierCache, env.TierFS, env.Log = "file:///tier-"+backup, 1<<20, s.fs, site.Logger("restored "+config.Listen+" ")
	})
	if s.encrypted {
		site.configure = append(site.configure, site.encrypt)
	}
	return site
}

// runBackups is Run for a seed that takes backups.
func runBackups(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	c.blackouts = c.OneIn("plan", 5)
	return c.play(func() {
		w := &backups{c: c, bank: newBank(c).(*bank), delays: newDelays(c).(*delays), later: newDelayTopics(c).(*delayTopics), groups: newGroups(c).(*groups)}
		if !w.bank.tiered {
			c.addObjectStore()
		}
		w.store = &backupStore{c: c}
		c.configure = append(c.configure, w.store.configure)
		c.chooseWorkloads(func(k workloadKind) bool { return k.name == "operator" || k.name == "audits" })
		c.workloads = append(c.workloads, w.bank, w.delays, w.later, w.groups, w)
		c.found(3, 3)
		c.settle(healTime, w.unready)
		c.faults.scheduleFaults()
		w.delayOrders()
		c.every("backups", 300*time.Millisecond, w.take)
		c.Run(c.Now.Mono + 2*faultTime)
	})
}

func (w *backups) start() {
	w.c.createTopic(tallyName, 1, []string{"cleanup.policy=compact", "flush=sync", "compaction.max.lag=100ms"}, func(id wire.TopicID) {
		client := w.c.newClient()
		client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.DelayCoordinator}, func() {
			w.tally.Topic, w.scheduled = id, map[wire.Offset]int64{}
			w.count(client)
		})
	})
}

func (w *backups) unready() string {
	if !w.bank.ready || w.delays.topic == 0 || w.later.source == 0 || w.groups.offsets == nil || w.tallied == 0 {
		return "the workloads have not started"
	}
	return ""
}

// count overwrites one key of a compacted topic, schedules a distant record, and then commits.
func (w *backups) count(cl *client) {
	c, resp := w.c, new(wire.ProduceResponse)
	if c.healed {
		return
	}
	again := func() { c.After(c.Between(tallyName, 0, 80*time.Millisecond), func() { w.count(cl) }) }
	batch := c.keyedBatch(wire.BuilderOptions{Topic: w.tally.Topic}, []byte(tallyName))
	cl.callLeader(w.tally, &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, resp, func(err error) {
		if err != nil || resp.Results[0].Code != wire.CodeOK {
			again()
			return
		}
		next := resp.Results[0].Base + 1
		req := &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: tallyName}, Offsets: []wire.GroupOffset{{ID: w.tally, Offset: next}},
			Order: wire.CommitOrder{Sender: 1, Sequence: uint64(next)}}
		schedule := &wire.ScheduleRequest{Session: wire.DelaySession{ID: c.newID()}, Times: []wire.DelayTime{{Millis: c.Now.Wall + time.Hour.Milliseconds()}}, Batch: batch}
		cl.askShard(coord.DelaysTopic, w.tally.String(), schedule, new(wire.ScheduleResponse), func(err error) {
			c.expect(err)
			w.scheduled[next] = int64(len(w.scheduled) + 1)
			cl.askShard(coord.GroupsTopic, tallyName, req, new(wire.OffsetCommitResponse), func(err error) {
				if again(); err == nil {
					w.tallied = next
				}
			})
		})
	})
}

// delayOrders spreads the rounds of a cut, at times beyond its hold, and lets uploads begin late.
func (w *backups) delayOrders() {
	c, previous := w.c, w.c.net.hold
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch order, ok := req.(*wire.BackupRequest); {
		case ok && strings.Contains(order.Body, `"mark-`) && c.OneIn("orders", 12):
			return c.Between("orders", 0, 400*time.Millisecond)
		case ok && strings.Contains(order.Body, `"mark-`), req.API() == peer.APIWriteMarkers && c.OneIn("orders", 4):
			return c.Between("orders", 0, 40*time.Millisecond)
		case ok && strings.Contains(order.Body, `"copy"`) && c.OneIn("orders", 32):
			return c.Between("orders", 0, 2500*time.Millisecond)
		case previous != nil:
			return previous(from, to, req)
		}
		return 0
	}
}

// runJob repeats a request, which starts its job only once, until that has ended.
func (cl *client) runJob(r backupapi.Request, done func(backupapi.Job)) {
	if r.URL = backupURL; r.Job == "" {
		r.Job = cl.c.newID().String()
	}
	resp := new(wire.BackupResponse)
	cl.insist(r.Message(), resp, func(err error) {
		var body backupapi.Response
		if cl.c.expect(cmp.Or(err, json.Unmarshal([]byte(resp.Body), &body))); cl.c.Violation != "" {
			return
		}
		j := body.Jobs[0]
		cl.c.Note(fmt.Sprintf("backup %s %s %s", j.Action, j.State, j.Error), int64(j.Finished))
		switch {
		case j.State == backupapi.Running:
			r.Action = backupapi.Status
			cl.c.backOff(func() { cl.runJob(r, done) })
		case j.State == backupapi.Done, j.Error == "it was cancelled":
			done(j)
		case j.Action == backupapi.Delete && strings.HasPrefix(j.Error, "not all of its objects were removed") && strings.HasSuffix(j.Error, syscall.EIO.Error()):
			cl.c.Count("clean-up given up for a failing store") // each of its few attempts has met an injected error
			done(j)
		default:
			cl.c.Violate("backup %s is %s: %s", j.Action, j.State, j.Error)
		}
	})
}

func (w *backups) take() {
	if w.busy {
		return
	}
	if w.busy = true; len(w.taken) == maxBackups {
		w.c.newClient().runJob(backupapi.Request{Action: backupapi.Delete, ID: w.taken[0].id}, func(backupapi.Job) {
			w.c.Count("backup deleted")
			w.taken, w.busy = w.taken[1:], false
		})
		return
	}
	b := takenBackup{bank: w.bank.Mark(), delays: w.delays.Mark(), valid: w.later.valid.Mark(), invalid: w.later.invalid.Mark(), tallied: w.tallied}
	for _, o := range w.groups.offsets {
		b.offsets = append(b.offsets, o.acked)
	}
	w.c.newClient().runJob(backupapi.Request{Action: backupapi.Create}, func(j backupapi.Job) {
		if b.id = j.ID; !w.c.healed {
			w.c.Count("backup taken under faults")
		}
		w.taken, w.busy = append(w.taken, b), false
	})
}

func (w *backups) unsettled() string {
	if w.busy {
		return "a backup job is running"
	}
	return ""
}

func (w *backups) check() {
	for _, b := range w.taken {
		if w.c.Violation == "" {
			w.restore(b)
		}
	}
}

func (w *backups) restore(b takenBackup) {
	site := w.store.newCluster(b.id)
	resumed := &bank{c: site, client: site.newClient(), topic: w.bank.topic, delayed: w.bank.delayed, ready: true}
	site.play(func() {
		size := []int{1, 1, 3, 3, 4}[site.Rand("restore").IntN(5)]
		if site.found(size, min(size, 3)); site.OneIn("early clients", 3) {
			kinds := []wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}
			site.await("the coordinators", func(done func()) { site.newClient().createCoordinators(kinds, done) })
		}
		if size > 1 {
			site.net.jitter = true
			site.faults.scheduleFaults()
		}
		finished := "the restore has not ended"
		request := backupapi.Request{Action: backupapi.Restore, ID: b.id, Replication: int16(min(size, 3))}
		site.newClient().restoreBackup(request, site.OneIn("restore", 3), func() { finished = "" })
		site.Run(site.Now.Mono + 1500*time.Millisecond)
		site.faults.heal()
		if site.settle(healTime, func() string { return cmp.Or(finished, site.unsettled()) }); site.Violation == "" {
			site.Count("backup restored")
			w.checkOffsets(site, b)
			w.resume(site, resumed, b)
		}
	})
	resumed.audits++ // stops the auditor
}

// restoreBackup may first cancel a restore, so that the next one uses its topic ids again.
func (cl *client) restoreBackup(r backupapi.Request, cancel bool, done func()) {
	if r.Job = cl.c.newID().String(); cancel {
		cl.c.After(cl.c.Between("restore", 0, 500*time.Millisecond), func() {
			cl.insist(backupapi.Request{Action: backupapi.Cancel, Job: r.Job}.Message(), new(wire.BackupResponse), func(error) {}) // it may be too late
		})
	}
	cl.runJob(r, func(j backupapi.Job) {
		if j.State == backupapi.Done {
			done()
			return
		}
		cl.c.Count("restore cancelled")
		cl.restoreBackup(r, false, done)
	})
}

func (w *backups) resume(site *cluster, resumed *bank, b takenBackup) {
	reminders := &delays{c: site, client: site.newClient(), topic: w.delays.topic}
	later := &delayTopics{c: site, client: site.newClient(), source: w.later.source, target: w.later.target}
	b.delays(&reminders.Timetable)
	b.valid(&later.valid)
	b.invalid(&later.invalid)
	if site.workloads = []workload{reminders, later}; w.bank.lossy() {
		return
	}
	b.bank(&resumed.Bank)
	resumed.restoredAt = site.Now.Wall
	for n := range int32(bankTellers) {
		site.await("offsets that were staged at the cut remain", func(done func()) { resumed.committedOffset(n, func(int64) { done() }) })
	}
	site.workloads, site.healed = append(site.workloads, resumed), false
	for n := range int32(bankTellers) {
		resumed.hire(n, nil)
	}
	resumed.startAudit()
	site.Run(site.Now.Mono + 200*time.Millisecond)
}

func (w *backups) checkOffsets(site *cluster, b takenBackup) {
	client := site.newClient()
	fetch := func(group string, id wire.PartitionID, acked wire.Offset) (offset wire.Offset) {
		resp := new(wire.OffsetFetchResponse)
		site.await("a restored group has no coordinator", func(done func()) {
			client.askShard(coord.GroupsTopic, group, &wire.OffsetFetchRequest{Group: group, Partitions: []wire.PartitionID{id}}, resp, func(err error) {
				if done(); err != nil || counterIn(site, resp.Offsets[0]) < acked {
					site.Violate("group %s had committed %d before the backup, but is restored with %+v, %v", group, acked, resp.Offsets, err)
					return
				}
				offset = resp.Offsets[0].Offset
			})
		})
		return offset
	}
	for i, o := range w.groups.offsets {
		fetch(o.group, o.id, b.offsets[i])
	}
	committed := fetch(tallyName, w.tally, b.tallied)
	req, resp := &wire.ListDelaysRequest{Shard: site.shardOf(coord.DelaysTopic, w.tally.String()).Partition, Topic: w.tally.Topic}, new(wire.ListDelaysResponse)
	site.await("restored delays have no coordinator", func(done func()) {
		client.askShard(coord.DelaysTopic, w.tally.String(), req, resp, func(err error) {
			if done(); len(resp.Targets) == 0 || resp.Targets[0].Pending < w.scheduled[committed] {
				site.Violate("the restored group had scheduled %d records, but there are %+v, %v", w.scheduled[committed], resp.Targets, err)
			}
		})
	})
	if site.settle(healTime, site.unsettled); site.Violation != "" {
		return
	}
	if !slices.ContainsFunc(site.logs.readLog(w.tally), func(b wire.Batch) bool { return b.Count() > 0 && b.NextOffset() >= committed }) {
		site.Violate("the restored group is at offset %d, but the record that it wrote before is missing", committed)
	}
}
