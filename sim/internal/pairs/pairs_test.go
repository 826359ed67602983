package pairs

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testca"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var eachPair = flag.Bool("each-pair", false, "also run each pair of features alone")

const (
	compaction      = "compaction"
	tiering         = "tiering"
	transactions    = "transactions"
	mirroring       = "mirroring"
	delays          = "delays"
	delayTopics     = "delay-topics"
	racks           = "racks"
	handlers        = "handlers"
	addedPartitions = "added-partitions"
	moves           = "moves"
	trash           = "trash"
	quotas          = "quotas"
	backups         = "backups"
	acls            = "ACLs"

	topic, group    = "orders", "team/billing"
	delayTopic      = topic + "-later"
	grownPartitions = 3
	versions        = 3
)

// The first two exclude each other.
var features = []string{compaction, tiering, transactions, mirroring, delays, delayTopics, racks, handlers, addedPartitions, moves, trash, quotas, acls, backups}

func TestAllAtOnce(t *testing.T) {
	test(t, slices.Concat(features[:1], features[2:])...)
	test(t, features[1:]...)
}

func TestEachPair(t *testing.T) {
	if !*eachPair {
		t.Skip("needs -each-pair")
	}
	for i, a := range features {
		for _, b := range features[max(i+1, 2):] {
			test(t, a, b)
		}
	}
}

// A run is the flow with some features.
type run struct {
	t            *testing.T
	ctx          context.Context
	features     []string
	net          *wire.MemNet
	store        storage.FS
	passwordFile string
	id           wire.TopicID // at the first site

	mu   sync.Mutex
	seen map[string][]int // the versions of each key, as the group got them
}

func (r *run) has(feature string) bool { return slices.Contains(r.features, feature) }

func (r *run) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func test(t *testing.T, features ...string) {
	t.Run(strings.Join(features, ","), func(t *testing.T) {
		file := testca.Write(t, t.TempDir(), "password", []byte(password), 0o600)
		testenv.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			t.Cleanup(cancel)
			r := &run{t: t, ctx: ctx, features: features, net: wire.NewMemNet(), store: storage.NewMemFS(1), passwordFile: file, seen: map[string][]int{}}
			r.flow()
		})
	})
}

// flow disturbs the topic while the group has a backlog, a retry and a dead letter, a
// transaction is open, and delayed records are pending.
func (r *run) flow() {
	s := r.newSite("a")
	r.create(s)
	last := s
	if r.has(mirroring) {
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
	if r.has(fromKafka) {
		r.verifyCopy(last)
	}
	if r.has(mirroring) {
		_, err := last.admin.PromoteMirror(r.ctx, "dr", false)
		r.ok(err)
		r.createDelayTopic(last)
	}
	if r.has(backups) {
		last = r.restore(last)
	}
	r.produce(last, 2)()
	r.consume(last)
	if r.has(handlers) {
		if moved, err := last.users.Redrive(r.ctx, group, client.RedriveOptions{}); err != nil || moved.Moved != 1 {
			r.t.Fatalf("redrive: %+v, %v", moved, err)
		}
	}
	r.check(last)
}

func (r *run) create(s *site) {
	settings := []wire.Setting{{Key: "segment.bytes", Value: "4KiB"}, {Key: "max.batch.bytes", Value: "4KiB"}, {Key: "trash.period", Value: "1h"}}
	if r.has(compaction) {
		settings = append(settings, wire.Setting{Key: "cleanup.policy", Value: "compact"})
	}
	if r.has(tiering) {
		settings = append(settings, wire.Setting{Key: "tier", Value: "on"}, wire.Setting{Key: "local.retention.bytes", Value: "1"})
	}
	if r.has(racks) {
		settings = append(settings, wire.Setting{Key: "leader.rack", Value: "1"})
	}
	var err error
	r.id, err = s.admin.CreateTopic(r.ctx, client.TopicSpec{Name: topic, Partitions: 2, Replication: 2, Settings: settings})
	r.ok(err)
	r.createDelayTopic(s)
}

func (r *run) createDelayTopic(s *site) {
	if r.has(delayTopics) {
		_, err := s.admin.CreateTopic(r.ctx, client.TopicSpec{Name: delayTopic, Partitions: 2, Settings: []wire.Setting{{Key: "delay.target", Value: topic}}})
		r.ok(err)
	}
}

func (r *run) startMirror(source *site) *site {
	target, spec := r.newSite("b"), wire.MirrorSpec{Name: "dr", Source: source.addrs, Topics: []string{topic + "*"}, Groups: []string{"team*"}}
	if r.has(acls) {
		spec.Access = wire.MirrorAccess{User: "mirror", Password: password}
	}
	if r.has(fromKafka) {
		spec.Source, spec.Topics = []string{"kafka://anode1:9092"}, []string{topic}
	}
	r.ok(target.admin.CreateMirror(r.ctx, spec))
	return target
}

func (r *run) disturb(s *site, commit func()) {
	if r.has(compaction) {
		_, err := s.admin.CompactTopic(r.ctx, topic)
		r.ok(err)
	}
	if r.has(tiering) {
		s.Await("records have left the disks", func() bool {
			ranges, err := s.admin.DescribeTier(r.ctx, topic)
			return err == nil && ranges[0].Bytes+ranges[1].Bytes > 0
		})
	}
	if r.has(moves) {
		for n, p := range s.Broker(1).Image().TopicByID(r.id).States {
			spare := 1 + 2 + 3 - p.Replicas[0] - p.Replicas[1]
			move := wire.PartitionMove{ID: wire.PartitionID{Topic: r.id, Partition: int32(n)}, Replicas: []wire.NodeID{spare, p.Replicas[1]}}
			r.ok(s.admin.MovePartitions(r.ctx, []wire.PartitionMove{move}, false))
		}
	}
	if r.has(addedPartitions) {
		r.ok(s.admin.AddPartitions(r.ctx, topic, grownPartitions, false))
	}
	if !r.has(trash) {
		commit()
		return
	}
	r.ok(s.admin.DeleteTopic(r.ctx, r.id))
	commit()
	time.Sleep(pendingFor + time.Second)
	r.ok(s.admin.UndeleteTopic(r.ctx, topic))
}

// lacks names a version below end, of a key from first on, that the group has not got.
func (r *run) lacks(first, end int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for version := range end {
		for k := first; k < keys; k++ {
			superseded := r.has(compaction) && version == 1 && end == versions // the group was stopped
			if key := fmt.Sprint("key", k); !slices.Contains(r.seen[key], version) && !superseded {
				return fmt.Sprintf("%s lacks version %d: %v", key, version, r.seen)
			}
		}
		for _, key := range slices.Concat(r.delayedKeys(delays, version), r.delayedKeys(delayTopics, version)) {
			if end == versions && len(r.seen[key]) == 0 {
				return fmt.Sprintf("%s is missing: %v", key, r.seen)
			}
		}
	}
	return ""
}

// check wants every record once, each key in order unless its handler failed, and a
// healthy cluster.
func (r *run) check(s *site) {
	for began := time.Now(); r.lacks(0, versions) != ""; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			r.t.Fatal(r.lacks(0, versions))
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
		if r.has(handlers) && (key == "key0" || key == "key1") {
			slices.Sort(got)
		}
		if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) < len(got) {
			r.t.Errorf("the group got %s in the versions %v", key, got)
		}
	}
}
