package clustersim

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// tiering runs the clients of records on a topic that keeps almost nothing on the
// brokers, over an object store that fails, loses writes and goes away.
type tiering struct {
	records
	*objectStore
	seen *coord.Image // by the last checkCommit
}

// An objectStore is the tier of a cluster.
type objectStore struct {
	store     *vfs.MemFS
	downUntil time.Duration
}

var tierSettings = []string{"tier=on", "local.retention.bytes=1", "segment.age=1s", "replica.lag.time=1s"}

const tierDir = "/tier"

func newTiering(c *cluster) workload {
	return &tiering{records: records{c: c, creating: 1}, objectStore: c.addObjectStore()}
}

// addObjectStore is for the constructor of at most one workload.
func (c *cluster) addObjectStore() *objectStore {
	w := &objectStore{store: vfs.NewMemFS(c.Seed)}
	c.configure = append(c.configure, func(config *broker.Config, env *broker.Env) {
		config.TierURL, config.TierCache, env.TierFS = "file://"+tierDir, 32<<10, w.store
		if c.lasting { // the manifest of a long run needs the minimum of tier-cache
			config.TierCache = 1 << 20
		}
	})
	if c.OneIn("plan encryption", 2) {
		c.configure = append(c.configure, c.encrypt)
	}
	w.store.BeforeOp(func(op vfs.Op) error {
		switch {
		case c.healed:
		case op.Kind == vfs.OpWrite && c.OneIn("store", 40):
			return vfs.ErrLostWrite
		case op.Kind != vfs.OpDropCache && (c.Now.Mono < w.downUntil || c.OneIn("store", 500)):
			c.Count("object store failure")
			return syscall.EIO
		}
		return nil
	})
	return w
}

// encrypt gives a broker two keys, in an order that changes between its starts, as during a rotation.
func (c *cluster) encrypt(config *broker.Config, env *broker.Env) {
	keys := []string{strings.Repeat("A", 43), strings.Repeat("Q", 43)}
	if c.OneIn("store keys", 2) {
		slices.Reverse(keys)
	}
	c.Count("start with encryption")
	config.StoreKeyFile, config.StoreRefusePlain = "keys", true
	env.ReadStoreKeys = func() ([]byte, error) { return []byte(strings.Join(keys, "\n")), nil }
}

func (w *tiering) start() {
	c := w.c
	c.faults.expendable = append(c.faults.expendable, "tiered")
	c.createTopic("tiered", 1, append(slices.Clip(tierSettings), "time.max.ahead=none"), func(topic wire.TopicID) {
		w.creating--
		w.use(wire.PartitionID{Topic: topic}, true)
		c.every("store", 4*time.Second, func() { w.downUntil = c.Now.Mono + c.Between("store", 0, time.Second) })
		c.every("replay", 2*time.Second, func() {
			if len(w.consumers) > 4 {
				return
			}
			reader := &consumer{history: w.logs[0], client: c.newClient(), epoch: wire.NoEpoch}
			w.consumers = append(w.consumers, reader)
			reader.fetch()
		})
		w.seen = c.image
		c.every("commits", 5*time.Millisecond, w.checkCommit)
	})
}

var manifestEpoch = regexp.MustCompile(`-(\d+)-[0-9a-f]+\.manifest`)

// checkCommit verifies that no manifest is committed after its uploader's epoch.
func (w *tiering) checkCommit() {
	id, old := w.logs[0].id, w.seen
	w.seen = w.c.image
	before, _ := old.Get("tier", id.String())
	after, _ := w.seen.Get("tier", id.String())
	if _, recovering := old.Get(coord.ArchiveCheckTable, id.String()); recovering || before.Version == after.Version {
		return
	}
	if m := manifestEpoch.FindSubmatch(after.Value); m != nil {
		w.c.Count("upload committed")
		epoch, _ := strconv.Atoi(string(m[1]))
		if p := old.Partition(id); wire.Epoch(epoch) < p.LeaderEpoch || wire.Epoch(epoch) == p.LeaderEpoch && p.Leader == wire.NoNode {
			w.c.Violate("%s: an upload of epoch %d was committed after that epoch", w.c.name(id), epoch)
		}
	}
}

func (w *tiering) check() {
	c, h := w.c, w.logs[0]
	c.settle(healTime, func() string {
		if what := c.unsettled(); what != "" {
			return what
		}
		if v := c.node(c.image.Partition(h.id).Leader).view(h.id); v.Log.Bytes() > 2*4096 || w.count(tierDir, ".manifest") > 1 || w.count(tierDir, ".head") > 1 {
			return fmt.Sprintf("%s has not been moved to the store, or old manifests remain", c.name(h.id))
		}
		return ""
	})
	h.checkLog(0, w.fetchAll(h.id))
}

// fetchAll reads the partition as a client does.
func (w *tiering) fetchAll(id wire.PartitionID) (batches []wire.Batch) {
	c, client := w.c, w.c.newClient().maybeInRack()
	var fetch func(from wire.Offset, done func())
	fetch = func(from wire.Offset, done func()) {
		at := wire.FetchPartition{Topic: id.Topic, Offset: from, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
		resp := new(wire.FetchResponse)
		client.callLeader(id, &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}, resp, func(err error) {
			if err != nil || resp.Partitions[0].Code.Retriable() {
				c.backOff(func() { fetch(from, done) })
				return
			}
			switch r := resp.Partitions[0]; {
			case r.Code != wire.CodeOK:
				c.Violate("%s: read at offset %d: %v", c.name(id), from, r.Code)
			case from == r.Committed:
				done()
			default:
				batches = append(batches, c.logs.splitBatches(r.Data)...)
				fetch(r.Next, done)
			}
		})
	}
	c.await("the tiered topic is being read", func(done func()) { fetch(0, done) })
	return batches
}

// count returns the number of objects of the kind with a suffix under dir.
func (w *tiering) count(dir, suffix string) (n int) {
	entries, _ := w.store.ReadDir(dir)
	for _, e := range entries {
		if e.Dir {
			n += w.count(path.Join(dir, e.Name), suffix)
		} else if strings.Contains(e.Name, suffix) {
			n++
		}
	}
	return n
}
