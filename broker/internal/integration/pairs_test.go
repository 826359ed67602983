package integration

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// The files pairs*_test.go test features together: one flow of orders, which each
// feature changes in its own way, and one set of checks. The topic is disturbed while its group
// has a backlog, a retry and a dead letter, a transaction is open and delayed records are pending.
// Every committed record must then arrive once and in key order, no aborted one may, and the
// cluster must be healthy. Faults are left to the simulator.
//
// By default all features run at once; -each-pair runs every pair.

var eachPair = flag.Bool("each-pair", false, "also run each pair of features alone")

const (
	pairCompaction      = "compaction"
	pairTiering         = "tiering"
	pairTransactions    = "transactions"
	pairMirroring       = "mirroring"
	pairDelays          = "delays"
	pairDelayTopics     = "delay-topics"
	pairRacks           = "racks"
	pairHandlers        = "handlers"
	pairAddedPartitions = "added-partitions"
	pairMoves           = "moves"
	pairTrash           = "trash"
	pairQuotas          = "quotas"
	pairBackups         = "backups"
	pairACLs            = "ACLs"

	pairTopic, pairGroup = "orders", "team/billing"
	pairDelayTopic       = pairTopic + "-later"
	grownPartitions      = 3
	pairVersions         = 3
)

// The first two exclude each other.
var pairFeatures = []string{pairCompaction, pairTiering, pairTransactions, pairMirroring, pairDelays, pairDelayTopics, pairRacks, pairHandlers, pairAddedPartitions, pairMoves, pairTrash, pairQuotas, pairACLs, pairBackups}

func TestAllFeaturesAtOnce(t *testing.T) {
	testTogether(t, slices.Concat(pairFeatures[:1], pairFeatures[2:])...)
	testTogether(t, pairFeatures[1:]...)
}

func TestEachPair(t *testing.T) {
	if !*eachPair {
		t.Skip("needs -each-pair")
	}
	for i, a := range pairFeatures {
		for _, b := range pairFeatures[max(i+1, 2):] {
			testTogether(t, a, b)
		}
	}
}

// A pairRun is the flow with some features.
type pairRun struct {
	t            *testing.T
	ctx          context.Context
	features     []string
	net          *rpc.MemNet
	store        vfs.FS
	passwordFile string
	id           wire.TopicID // at the first site

	mu   sync.Mutex
	seen map[string][]int // the versions of each key, as the group got them
}

func (r *pairRun) has(feature string) bool { return slices.Contains(r.features, feature) }

func (r *pairRun) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func testTogether(t *testing.T, features ...string) {
	t.Run(strings.Join(features, ","), func(t *testing.T) {
		file := testca.Write(t, t.TempDir(), "password", []byte(pairPassword), 0o600)
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			t.Cleanup(cancel)
			r := &pairRun{t: t, ctx: ctx, features: features, net: rpc.NewMemNet(), store: vfs.NewMemFS(1), passwordFile: file, seen: map[string][]int{}}
			r.flow()
		})
	})
}

// flow disturbs the topic while the group has a backlog, a retry and a dead letter, a
// transaction is open, and delayed records are pending.
func (r *pairRun) flow() {
	s := r.newSite("a")
	r.create(s)
	last := s
	if r.has(pairMirroring) {
		last = r.startMirror(s)
	}
	stop := r.consume(s)
	r.produce(s, 0)()
	s.Await("the group has the first version", func() bool { return r.lacks(2, 1) == "" })
	stop()

	commit := r.produce(s, 1)
	finishBackup := r.startBackup(last)
	r.disturb(s, commit)
	finishBackup()
	if r.has(pairFromKafka) {
		r.verifyCopy(last)
	}
	if r.has(pairMirroring) {
		_, err := last.admin.PromoteMirror(r.ctx, "dr", false)
		r.ok(err)
		if r.has(pairFromKafka) {
			r.createDelayTopic(last)
		}
	}
	if r.has(pairBackups) {
		last = r.restore(last)
	}
	r.produce(last, 2)()
	r.consume(last)
	if r.has(pairHandlers) {
		if moved, err := last.users.Redrive(r.ctx, pairGroup, client.RedriveOptions{}); err != nil || moved.Moved != 1 {
			r.t.Fatalf("redrive: %+v, %v", moved, err)
		}
	}
	r.check(last)
}

func (r *pairRun) create(s *pairSite) {
	settings := []wire.Setting{{Key: "segment.bytes", Value: "4KiB"}, {Key: "max.batch.bytes", Value: "4KiB"}, {Key: "trash.period", Value: "1h"}}
	if r.has(pairCompaction) {
		settings = append(settings, settingsFrom("cleanup.policy=compact", "compaction.repartition=allow")...)
	}
	if r.has(pairTiering) {
		settings = append(settings, wire.Setting{Key: "tier", Value: "on"}, wire.Setting{Key: "local.retention.bytes", Value: "1"})
	}
	if r.has(pairRacks) {
		settings = append(settings, wire.Setting{Key: "leader.rack", Value: "1"})
	}
	var err error
	r.id, err = s.admin.CreateTopic(r.ctx, client.TopicSpec{Name: pairTopic, Partitions: 2, Replication: 2, Settings: settings})
	r.ok(err)
	r.createDelayTopic(s)
}

func (r *pairRun) createDelayTopic(s *pairSite) {
	if r.has(pairDelayTopics) {
		_, err := s.admin.CreateTopic(r.ctx, client.TopicSpec{Name: pairDelayTopic, Partitions: 2, Settings: []wire.Setting{{Key: "delay.target", Value: pairTopic}}})
		r.ok(err)
	}
}

func (r *pairRun) startMirror(source *pairSite) *pairSite {
	target, spec := r.newSite("b"), wire.MirrorSpec{Name: "dr", Source: source.addrs, Topics: []string{pairTopic + "*"}, Groups: []string{"team*"}}
	if r.has(pairACLs) {
		spec.Access = wire.MirrorAccess{User: "mirror", Password: pairPassword}
	}
	if r.has(pairFromKafka) {
		spec.Source, spec.Topics = []string{"kafka://anode1:9092"}, []string{pairTopic}
	}
	r.ok(target.admin.CreateMirror(r.ctx, spec))
	return target
}

func (r *pairRun) disturb(s *pairSite, commit func()) {
	if r.has(pairCompaction) {
		_, err := s.admin.CompactTopic(r.ctx, pairTopic)
		r.ok(err)
	}
	if r.has(pairTiering) {
		s.Await("records have left the disks", func() bool {
			ranges, err := s.admin.DescribeTier(r.ctx, pairTopic)
			return err == nil && ranges[0].Bytes+ranges[1].Bytes > 0
		})
	}
	if r.has(pairMoves) {
		for n, p := range s.Broker(1).Image().TopicByID(r.id).States {
			spare := 1 + 2 + 3 - p.Replicas[0] - p.Replicas[1]
			move := wire.PartitionMove{ID: wire.PartitionID{Topic: r.id, Partition: int32(n)}, Replicas: []wire.NodeID{spare, p.Replicas[1]}}
			r.ok(s.admin.MovePartitions(r.ctx, []wire.PartitionMove{move}, false))
		}
	}
	if r.has(pairAddedPartitions) {
		r.ok(s.admin.AddPartitions(r.ctx, pairTopic, grownPartitions, false))
	}
	if !r.has(pairTrash) {
		commit()
		return
	}
	r.ok(s.admin.DeleteTopic(r.ctx, r.id))
	commit()
	time.Sleep(pendingFor + time.Second)
	r.ok(s.admin.UndeleteTopic(r.ctx, pairTopic))
}

// lacks names a version below end, of a key from first on, that the group has not got.
func (r *pairRun) lacks(first, end int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for version := range end {
		for k := first; k < pairKeys; k++ {
			superseded := r.has(pairCompaction) && version == 1 && end == pairVersions // the group was stopped
			if key := fmt.Sprint("key", k); !slices.Contains(r.seen[key], version) && !superseded {
				return fmt.Sprintf("%s lacks version %d: %v", key, version, r.seen)
			}
		}
		for _, key := range slices.Concat(r.delayedKeys(pairDelays, version), r.delayedKeys(pairDelayTopics, version)) {
			if end == pairVersions && len(r.seen[key]) == 0 {
				return fmt.Sprintf("%s is missing: %v", key, r.seen)
			}
		}
	}
	return ""
}

// check wants every record once, each key in order unless its handler failed, and a
// healthy cluster.
func (r *pairRun) check(s *pairSite) {
	for began := time.Now(); r.lacks(0, pairVersions) != ""; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			r.t.Fatal(r.lacks(0, pairVersions))
		}
	}
	time.Sleep(2 * time.Second) // for a duplicate to show
	h, err := s.admin.Health(r.ctx)
	if r.ok(err); h.Cluster.Moving > 0 || slices.ContainsFunc(h.Findings, func(f wire.Finding) bool { return f.Severity == wire.SeverityProblem }) {
		r.t.Errorf("health: %+v", h)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, got := range r.seen {
		if r.has(pairHandlers) && (key == "key0" || key == "key1") {
			slices.Sort(got)
		}
		if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) < len(got) {
			r.t.Errorf("the group got %s in the versions %v", key, got)
		}
	}
}
