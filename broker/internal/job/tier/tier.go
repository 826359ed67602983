package tier

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ErrNoStore says that the broker has no object store.
var ErrNoStore = wire.Errorf(wire.CodeInvalidSetting, "tiered storage is not configured; start every broker with --tier-url")

// Config connects a Tier to its broker.
type Config struct {
	Store   objstore.Store    // nil: none is configured
	Keys    *objstore.Keyring // those of Store
	Cluster wire.UUID
	// RecoveredAt orders the generations of the cluster; 0: its quorum was never recovered.
	RecoveredAt int64
	Work        *work.Set
	Now         func() mem.Now
	NewID       func() wire.UUID

	// RetentionHeld, if set before the broker serves, reports that no object may expire now.
	RetentionHeld func() bool
	// Committed, likewise, returns the offset below which a topic's backlog.groups need no record.
	// It is asked while an object that ends at expired is due for deletion, and again after repl.Set.Notify.
	Committed func(t *coord.Topic, partition int32, expired wire.Offset) wire.Offset
	// Unread, likewise, is told that the oldest object, with the offsets [from, to), has expired, or that none has.
	// It returns the offset from which groups may need records, and calls repl.Set.Notify when that rises.
	Unread func(p *repl.Partition, from, to wire.Offset) wire.Offset
	// Settled, likewise, returns the offset from which records may still be taken back.
	Settled func(wire.PartitionID) wire.Offset

	Image        func() *coord.Image
	Replica      func(wire.PartitionID) *repl.Partition
	Watch        *repl.Watch
	Submit       func(coord.Command, func(coord.Result, error))
	Barrier      func(func(error))
	IsController func() bool
	// Report is told of each failure, and with a nil error when uploads work again.
	// id is zero if no partition is concerned.
	Report func(id wire.PartitionID, err error)

	// PurgeDue returns the offset below which trimmed records must leave the store now.
	PurgeDue func(wire.PartitionID) wire.Offset
	// PurgeCharge counts bytes against the rate of a directory's purges, and returns how long to wait.
	PurgeCharge func(dir *storage.Dir, bytes int64) time.Duration
	// PurgeInterval separates the deletions of old object versions; 0: only for PurgeDue.
	PurgeInterval time.Duration

	CacheBytes int64
	Uploads    int // partitions that upload at once
}

// limits are the sizes of the tree, which tests reduce.
type limits struct {
	objectBytes, blockBytes int64
	pageObjects             int
}

const (
	pollEvery  = 250 * time.Millisecond
	maxBackoff = 8 * time.Second
	// The downloads at once grow with the cache.
	minReaders, maxReaders = 16, 256
)

// A Tier is one broker's access to tiered storage. It is safe for concurrent use.
type Tier struct {
	Config
	limits
	ctx    context.Context
	cancel context.CancelFunc

	uploads, admin *work.Queue
	nodes          *cache[*node]
	blocks         *cache[*block]
	queries        *cache[keyindex.Candidates]
	buffers        *mem.Pool // of blocks
	bookmarks      bookmarks
	dispatcher     dispatcher // starts with the first archiver
	scans          scanLine
	janitor        janitor
	monitor        monitor
	erasures       erasureWatch
	seen           *coord.Image // by Changed

	mu        sync.Mutex
	archivers map[wire.PartitionID]*archiver

	count struct{ gets, downloaded, uploaded, deleted, errors, damaged atomic.Int64 }
}

// New returns a Tier that runs on c.Work.
func New(c Config) *Tier {
	t := &Tier{Config: c, limits: limits{objectBytes: 128 << 20, blockBytes: 4 << 20, pageObjects: 256},
		buffers: mem.NewPool("tier"), archivers: map[wire.PartitionID]*archiver{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	readers := min(max(int(c.CacheBytes/(t.blockBytes/2)), minReaders), maxReaders)
	if c.Store == nil {
		c.Uploads, readers = 1, 1 // they only report ErrNoStore
	}
	t.uploads = c.Work.NewDetachedQueue("an upload", c.Uploads, 1)
	t.admin = c.Work.NewDetachedQueue("tier administration", 2, 16)
	reads := c.Work.NewDetachedQueue("a remote read", readers, 1024)
	t.nodes = newCache[*node](c.CacheBytes/8, reads, c.Now, t.judge)
	indexReads := c.Work.NewDetachedQueue("a remote index read", readers, 1024) // so that look-ups hold up no replay
	t.queries = newCache[keyindex.Candidates](c.CacheBytes/32, indexReads, c.Now,
		func(_ wire.PartitionID, _ ref, err error, done func(error)) { done(err) })
	t.queries.sizeOf = sizeOfCandidates
	t.blocks = newCache[*block](c.CacheBytes-t.nodes.capacity-t.queries.capacity, reads, c.Now, t.judge)
	t.blocks.retain, t.blocks.release = (*block).retain, (*block).release
	t.blocks.sizeOf = func(k *block) int64 { return bufferSize(int64(len(k.buf.B))) }
	t.janitor.start(t)
	t.monitor.start(t)
	t.erasures.start(t)
	return t
}

// Close cancels the requests in flight.
func (t *Tier) Close() { t.cancel() }

// Changed starts the uploads of the tiered partitions that node self has come to lead.
// Call it with each image, never concurrently.
func (t *Tier) Changed(self wire.NodeID, image *coord.Image) {
	for c := range image.Changes(t.seen) {
		if c.New != nil && c.Topic.Config.Tiered && c.New.Leader == self {
			t.Lead(c.ID, c.New.LeaderEpoch)
		} else if c.Old != nil && c.Old.Leader == self {
			t.wake(c.ID)
		}
	}
	for key := range image.ChangedKeys(t.seen, table) {
		t.wake(partitionOf(key))
	}
	if awaitsCatchUp(image) {
		t.janitor.task.Wake()
	}
	t.erasures.follow(t.seen, image)
	t.seen = image
}

// Lead starts the uploads of a partition that this broker leads in epoch, unless
// they are running. They end by themselves with the epoch.
func (t *Tier) Lead(id wire.PartitionID, epoch wire.Epoch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	_, restores := t.Image().Imported(id.Topic)
	if t.dispatcher.tier == nil {
		t.dispatcher.tier = t
		t.Work.Every(t.Work.NewQueue("the dispatch of uploads", 1, 1), pollEvery, t.dispatcher.run)
	}
	old := t.archivers[id]
	if old != nil {
		old.task.Wake()
	}
	if old == nil || old.epoch != epoch || old.restores != restores {
		t.archivers[id] = newArchiver(t, id, epoch, restores)
	}
}

// Holds reports whether a topic is tiered.
func (t *Tier) Holds(topic wire.TopicID) bool {
	found := t.Image().TopicByID(topic)
	return found != nil && found.Config.Tiered
}

// Start returns the log start of a partition whose local log starts at local.
// The caller reads local first: the pointer then reaches at least that far.
func (t *Tier) Start(id wire.PartitionID, local wire.Offset) wire.Offset {
	return Start(t.Image(), id, local)
}

// End returns the offset below which a partition's records are in the store.
func (t *Tier) End(id wire.PartitionID) wire.Offset {
	end, _ := Archived(t.Image(), id)
	return end
}

// Start is Tier.Start for a given image.
func Start(image *coord.Image, id wire.PartitionID, local wire.Offset) wire.Offset {
	item, _ := image.Get(table, id.String())
	if len(item.Value) == 0 {
		return local
	}
	in := wire.NewReader(item.Value) // every request comes here, so the rest is not decoded
	start, end := wire.Offset(in.Varint()), wire.Offset(in.Varint())
	if start < end {
		return start
	}
	return max(start, local)
}

// Trim moves the log start of a partition that this broker leads. It needs only
// the metadata; the objects are deleted later.
func (t *Tier) Trim(p *repl.Partition, before wire.Offset, done func(wire.Offset, error)) {
	v := p.View()
	local := func(err error) {
		if err != nil {
			done(-1, err)
			return
		}
		p.Trim(before, func(start wire.Offset, err error) { done(t.Start(p.ID(), start), err) })
	}
	switch {
	case !v.Ready():
		done(-1, wire.CodeOffsetNotAvailable)
	case before > v.Stable:
		done(-1, wire.Errorf(wire.CodeOutOfRange, "trim before offset %d, but the last stable offset is %d", before, v.Stable))
	default:
		t.update(p, v.Epoch, func(ptr *pointer) error {
			// This image is at least as new as v.Epoch, and a later hold ends that epoch.
			if topic := t.Image().TopicByID(p.ID().Topic); topic != nil && before > ptr.start && topic.Config.Mirror != coord.MirrorRestoring {
				if err := topic.CheckRemoval(); err != nil {
					return err
				}
			}
			ptr.start = max(ptr.start, before)
			return nil
		}, local)
	}
}

// update commits an edit of p's pointer as the leader of epoch. It edits again if
// another update came first.
func (t *Tier) update(p *repl.Partition, epoch wire.Epoch, edit func(*pointer) error, done func(error)) {
	id := p.ID()
	ptr, version := lookup(t.Image(), id)
	if version == coord.Absent {
		ptr.topic, ptr.start = p.Topic(), p.View().Start
		if _, restores := t.Image().Imported(id.Topic); restores > 0 {
			ptr.generation = int64(t.Image().Version()) // beyond a late upload of the earlier topic with this id
		}
	}
	if err := edit(&ptr); err != nil {
		done(err)
		return
	}
	put := coord.Put{Ops: []coord.Op{{Table: table, Key: id.String(), Value: ptr.encode(), Expect: version}}, Fence: id, FenceEpoch: epoch}
	if mem.Mutant("upload by a deposed leader") {
		put.Fence = wire.PartitionID{}
	}
	t.Submit(put, func(_ coord.Result, err error) {
		if !errors.Is(err, wire.CodeConflict) {
			done(err)
			return
		}
		t.Barrier(func(err error) {
			if err != nil {
				done(err)
				return
			}
			t.update(p, epoch, edit, done)
		})
	})
}

func (t *Tier) fail(id wire.PartitionID, err error) {
	if t.ctx.Err() == nil {
		t.count.errors.Add(1)
		t.Report(id, err)
	}
}

// Metrics writes the metrics of tiered storage.
func (t *Tier) Metrics(w *metrics.Writer) {
	var remote, pending, failing int64
	t.mu.Lock()
	for _, a := range t.archivers {
		remote, pending = remote+a.remoteBytes.Load(), pending+a.pendingBytes.Load()
		if a.failing.Load() {
			failing++
		}
	}
	t.mu.Unlock()
	c := &t.count
	w.Gauge("teralog_tier_remote_bytes", "Bytes in the object store of the partitions led here.", float64(remote))
	w.Gauge("teralog_tier_pending_bytes", "Sealed bytes of the partitions led here that wait for upload.", float64(pending))
	w.Gauge("teralog_tier_failing_partitions", "Partitions whose last upload or deletion failed.", float64(failing))
	w.Gauge("teralog_tier_cache_bytes", "Memory used by cached remote data.", float64(t.nodes.used()+t.queries.used()+t.blocks.used()))
	w.Counter("teralog_tier_uploaded_bytes_total", "Bytes of batches uploaded.", float64(c.uploaded.Load()))
	w.Counter("teralog_tier_downloaded_bytes_total", "Bytes read from the object store.", float64(c.downloaded.Load()))
	w.Counter("teralog_tier_get_requests_total", "Ranged reads from the object store.", float64(c.gets.Load()))
	w.Counter("teralog_tier_deleted_objects_total", "Objects deleted from the store.", float64(c.deleted.Load()))
	w.Counter("teralog_tier_errors_total", "Failed operations of tiered storage.", float64(c.errors.Load()))
	w.Counter("teralog_tier_damaged_reads_total", "Reads that met a missing or damaged object.", float64(c.damaged.Load()))
}
