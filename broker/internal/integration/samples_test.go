package integration

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// openSample starts a cluster on the frozen data directories of a feature level, and upgrades them if need be.
func openSample(t *testing.T, level, nodes int) clusterRig {
	r := loadSample(t, level, nodes)
	r.Restart()
	return r
}

// loadSample is openSample without the start.
func loadSample(t *testing.T, level, nodes int, options ...testcluster.Option) clusterRig {
	upgrading := func(c *broker.Config, _ *broker.Env) { c.PeerListen, c.UpgradeData = "", level < feature.MinLevel }
	c := testcluster.New(t, nodes, append([]testcluster.Option{upgrading}, options...)...)
	r := connectTo(t, c, c.Addrs()...)
	packed, err := os.ReadFile(fmt.Sprintf("../../../testdata/data/level%d-nodes%d.tar.gz", level, nodes))
	r.ok(err)
	unzipped, err := gzip.NewReader(bytes.NewReader(packed))
	r.ok(err)
	for archive := tar.NewReader(unzipped); ; {
		h, err := archive.Next()
		if err == io.EOF {
			break
		}
		r.ok(err)
		disk, name := c.Disk(int(h.Name[0]-'0')), path.Join("data", h.Name[1:])
		if h.Typeflag == tar.TypeDir {
			r.ok(disk.Mkdir(name))
			r.ok(disk.SyncDir(path.Dir(name)))
			continue
		}
		content, err := io.ReadAll(archive)
		r.ok(err)
		r.ok(storage.ReplaceFile(disk, name, content))
	}
	return r
}

// expectSample checks the topics that every sample has.
func (r clusterRig) expectSample(level coord.Level, rolled int) {
	r.t.Helper()
	r.expect("rolled", rolled)
	r.expect("packed", 1000)
	for n := 1; n <= len(r.Addrs()); n++ {
		b := r.Broker(n)
		orphans, err := r.Disk(n).ReadDir("data/orphans")
		if image := b.Image(); image.Level() != level || image.Topic("gone") != nil || image.Topic("packed").Config.Flush != coord.FlushSync || len(orphans) > 0 || err != nil {
			r.t.Fatalf("node %d: level %d, topics %v, orphans %v, %v", n, image.Level(), image.Topics(), orphans, err)
		}
		for _, p := range b.Set().Partitions() {
			if p.Dir().Level() != int(level) {
				r.t.Fatalf("node %d: its directory is at level %d", n, p.Dir().Level())
			}
		}
	}
}

func TestLevel1Sample(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			r := openSample(t, 1, nodes)
			holder := int(r.state(1, "rolled").Leader)
			r.write("rolled", 1000, 1005)
			r.expectSample(feature.MinLevel, 1005)
			r.ok(r.client.AlterTopic(t.Context(), "rolled", client.TopicChange{Replication: int16(nodes)}))
			r.awaitISR(holder, "rolled", nodes)
			r.ok(r.client.UpgradeCluster(t.Context(), false))
			r.Kill(holder)
			r.Restart()
			r.expectSample(coord.MaxLevel, 1005)
		})
	}
}

// expectCoordinators checks what the samples have from level 2 on.
func (r clusterRig) expectCoordinators() {
	r.expect("atomic", 1000)
	offsets, err := r.client.GroupOffsets(r.t.Context(), "readers", "rolled")
	if err != nil || len(offsets) != 1 || offsets[0].Offset != 400 {
		r.t.Errorf("group offsets: %+v, %v", offsets, err)
	}
	_, err = r.client.DescribeTxn(r.t.Context(), "writer")
	r.ok(err)
	if delays, err := r.client.ListDelays(r.t.Context(), "atomic", 10); err != nil || len(delays.Records) != 1 {
		r.t.Errorf("delayed records: %+v, %v", delays, err)
	}
}

func TestLevel2Sample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openSample(t, 2, 3)
		r.write("rolled", 1000, 1005)
		r.expectSample(feature.MinLevel, 1005)
		r.expectCoordinators()

		r.ok(r.client.UpgradeCluster(t.Context(), false))
		r.write("rolled", 1005, 1010)
		r.expectSample(coord.MaxLevel, 1010)
		r.expectCoordinators()
	})
}

func TestLevel3Sample(t *testing.T) { checkSample(t, 3) }
func TestLevel4Sample(t *testing.T) { checkSample(t, 4) }
func TestLevel5Sample(t *testing.T) { checkSample(t, 5) }
func TestLevel6Sample(t *testing.T) { checkSample(t, 6) }

// checkSample checks what the samples have from level 3 on.
func checkSample(t *testing.T, level int) {
	synctest.Test(t, func(t *testing.T) {
		r := openSample(t, level, 3)
		if level >= 4 {
			r.expect("synced", 1000)
			r.expect("journaled", 100)
			r.expectStoredIndex()
			if c := r.Broker(1).Image().Topic("indexed").Config; !c.Hold || c.HoldUntil == 0 {
				t.Errorf("got hold=%t and hold.until=%d, want both holds", c.Hold, c.HoldUntil)
			}
			if got := r.Broker(1).Set().Partitions()[0].Dir().Journal().Stats(); got.Replayed == 0 || got.Damage != nil {
				t.Errorf("got %+v, want the replay of an intact journal", got)
			}
		}
		r.write("rolled", 1000, 1005)
		r.expectSample(feature.MinLevel, 1005)
		r.expectCoordinators()
		r.expect("purged", 1000)
		f := func(op wire.Op, topic string, want bool) {
			got, err := r.client.CheckACL(t.Context(), wire.CheckACLRequest{Principal: "alice", Op: op, Type: wire.ResourceTopic, Name: topic})
			if err != nil || got.Allowed != want {
				t.Errorf("%v on %s: %+v, %v", op, topic, got, err)
			}
		}
		f(wire.OpRead, wire.DeadLetterTopic("team/jobs"), true)
		f(wire.OpAlter, "jobs", true)
		f(wire.OpAlterConfigs, "jobs", false)

		time.Sleep(5 * time.Second) // without its stored position, the delay topic would be read again
		if delays, err := r.client.ListDelays(t.Context(), "due", 10); err != nil || len(delays.Records) != 1 {
			t.Errorf("records from the delay topic: %+v, %v", delays, err)
		}
		due := r.Broker(1).Image().Topic("due")
		for _, want := range []string{"{retention.age none}", "{leader.rack east}", "{kafka.compression.type lz4}"} {
			if got := fmt.Sprint(due.Settings, due.Config.Settings()); !strings.Contains(got, want) {
				t.Errorf("%s lacks %s", got, want)
			}
		}
	})
}

func TestLevel4SampleOfCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openSample(t, 4, 3)
		for _, name := range []string{"ready", "landed"} {
			m, err := r.client.PromoteMirror(t.Context(), name, true)
			if r.ok(err); len(m.Cut.Topics) != 1 || m.Cut.Topics[0].Delays != 1 {
				t.Errorf("the cut of %s: got %+v, want one delayed record", name, m.Cut)
			}
			if delays, err := r.client.ListDelays(t.Context(), name, 10); err != nil || len(delays.Records) != 1 {
				t.Errorf("delayed records of %s: got %+v, %v; want one", name, delays, err)
			}
			if offsets, err := r.client.GroupOffsets(t.Context(), "cutters", name); err != nil || offsets[0].Offset != 4 {
				t.Errorf("group offsets in %s: got %+v, %v; want 4", name, offsets, err)
			}
		}
	})
}

func TestLevel4SampleOfAShareGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openSample(t, 4, 3)
		offsets, err := r.client.GroupOffsets(t.Context(), "workers", "queued")
		r.ok(err)
		s := state.Decode(offsets[0].Offset, offsets[0].Metadata)
		var unfinished []string
		for _, run := range s.Runs {
			unfinished = append(unfinished, fmt.Sprintf("%d+%d kind %d delivery %d", run.First, run.Length, run.Kind, run.Deliveries))
		}
		for _, p := range s.Parked {
			unfinished = append(unfinished, fmt.Sprintf("%d parked from %d", p.Records, p.From))
		}
		want := fmt.Sprintf("[2+1 kind %d delivery 1 153+1 kind %d delivery 1 150 parked from 3]", state.BackingOff, state.Locked)
		if got := fmt.Sprint(unfinished); got != want || s.Next != 155 {
			t.Fatalf("unfinished records: got %s below %d, want %s below 155", got, s.Next, want)
		}
		if got, want := s.Parked[0].Key, queue.Hash([]byte("hot")); got != want {
			t.Errorf("hash of the parked key: got %x, want %x", got, want)
		}

		settings := group.SettingsOf(r.Broker(1).Image(), "workers").Share()
		if got, want := fmt.Sprint(settings.ByKey, settings.Backoff, settings.MaxRecords, settings.Lock), "true [24h0m0s] 100 1h0m0s"; got != want {
			t.Errorf("settings: got %s, want %s", got, want)
		}
		groups, err := r.client.ListGroups(t.Context())
		r.ok(err)
		if !slices.ContainsFunc(groups, func(g wire.GroupSummary) bool { return g.Name == "workers" && g.ProtocolType == kafkagroup.ShareType }) {
			t.Errorf("got the groups %+v, want the share group workers among them", groups)
		}
		var letters []string
		for l, err := range r.client.DeadLetters(t.Context(), "workers") {
			r.ok(err)
			letters = append(letters, fmt.Sprintf("%s at %d: %s", l.Value, l.Offset, l.Reason))
		}
		if got, want := fmt.Sprint(letters), "[reject at 1: rejected by the consumer]"; got != want {
			t.Errorf("dead letters: got %s, want %s", got, want)
		}
	})
}

func TestLevel3SampleOfAKafkaMirror(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openSample(t, 3, 3)
		r.write("moved", 10, 15)
		r.expect("moved", 15)
		m, err := r.client.PromoteMirror(t.Context(), "move", true)
		if r.ok(err); !m.Spec.FromKafka() || !m.Spec.ACLs || !strings.Contains(m.Problem(), "moving/0: the source deleted records within offsets 0 to 0") {
			t.Errorf("the mirror: %+v", m)
		}
		c, err := r.client.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
		r.ok(err)
		defer c.Close()
		r.ok(c.Assign(t.Context(), "moving", 0, client.Range{From: client.Start(), To: client.End()}))
		if ms, err := c.Poll(t.Context()); err != nil || ms[0].Offset != 3 || string(ms[0].Value) != "0" {
			t.Errorf("after the gap and the aborted transaction: %+v, %v", ms, err)
		}
	})
}

// expectStoredIndex checks that the sample's key indexes hide no record.
func (r clusterRig) expectStoredIndex() {
	trace := []wire.Header{{Key: []byte("trace"), Value: []byte("t300")}}
	for _, f := range []wire.Filter{{Key: []byte("k100")}, {Headers: trace}} {
		if found, err := r.client.Lookup(r.t.Context(), "indexed", client.LookupOptions{Filter: f}); err != nil || len(found) != 100 {
			r.t.Errorf("%q: got %d records and %v, want 100", f, len(found), err)
		}
	}
}
