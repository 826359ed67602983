package native

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// minCachedPartitions is the width below which a digest is as cheap to compute as to verify.
	minCachedPartitions = 32
	// localCheckInterval bounds for how long a cached digest hides a change of a local replica
	// that the metadata does not show. Other brokers never know of one.
	localCheckInterval = 250 * time.Millisecond
	// digestLifetime keeps deleted topics from piling up in the cache.
	digestLifetime = 5 * time.Minute
)

// A digest is a hash that every broker computes alike. It is never 0.
type digest uint64

func (d digest) add(n uint64) digest {
	mixed := (uint64(d) ^ n) * 0x9e3779b97f4a7c15
	return digest(max(mixed^mixed>>32, 1))
}

func topicDigest(t *coord.Topic, partitions []wire.PartitionMeta) uint64 {
	d := digest(1).add(uint64(t.ID))
	for _, p := range partitions {
		d = d.add(uint64(p.Code)).add(uint64(p.Leader)).add(uint64(p.Epoch))
	}
	for _, g := range t.Growths {
		d = d.add(uint64(len(g.Epochs)))
		for _, epoch := range g.Epochs {
			d = d.add(uint64(epoch))
		}
	}
	return uint64(d)
}

// A cachedDigest is a topic's digest with the codes that it rests on. It is safe for concurrent use.
type cachedDigest struct {
	topic   *coord.Topic
	digest  uint64
	remote  []wire.PartitionMeta // one for each other leader, whose partitions share a code
	local   []wire.PartitionMeta
	checkAt atomic.Int64 // when local is due
}

func newCachedDigest(t *coord.Topic, digest uint64, partitions []wire.PartitionMeta, self wire.NodeID, now time.Duration) *cachedDigest {
	d, leaders := &cachedDigest{topic: t, digest: digest}, map[wire.NodeID]bool{}
	for _, p := range partitions {
		switch {
		case p.Leader == self:
			d.local = append(d.local, p)
		case !leaders[p.Leader]:
			leaders[p.Leader] = true
			d.remote = append(d.remote, p)
		}
	}
	d.postponeCheck(now)
	return d
}

// postponeCheck does nothing while a local replica is unavailable, since clients wait for that.
func (d *cachedDigest) postponeCheck(now time.Duration) {
	if !slices.ContainsFunc(d.local, func(p wire.PartitionMeta) bool { return p.Code != wire.CodeOK }) {
		d.checkAt.Store(int64(now + localCheckInterval))
	}
}

// holds reports whether known is still the topic's digest. d may be nil.
func (d *cachedDigest) holds(known uint64, code func(partition int32) wire.Code, now time.Duration) bool {
	changed := func(p wire.PartitionMeta) bool { return code(p.Partition) != p.Code }
	switch {
	case d == nil || d.digest != known || slices.ContainsFunc(d.remote, changed):
		return false
	case int64(now) < d.checkAt.Load():
		return true
	case slices.ContainsFunc(d.local, changed):
		return false
	}
	d.postponeCheck(now)
	return true
}

// A digestCache has at most one entry for each topic. The zero value is empty. It is safe for concurrent use.
type digestCache struct {
	mu      sync.Mutex
	topics  map[wire.TopicID]*cachedDigest
	clearAt time.Duration
}

func (c *digestCache) get(t *coord.Topic, now time.Duration) *cachedDigest {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.topics == nil || now >= c.clearAt {
		c.topics, c.clearAt = map[wire.TopicID]*cachedDigest{}, now+digestLifetime
	}
	if d := c.topics[t.ID]; d != nil && d.topic == t {
		return d
	}
	return nil
}

// put follows get.
func (c *digestCache) put(d *cachedDigest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[d.topic.ID] = d
}
