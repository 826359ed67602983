package group

import (
	"sync"
	"time"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// A generation of the cache ends at so many entries, about 12 MB, or at that age.
	maxCachedLags    = 1 << 16
	lagCacheLifetime = 5 * time.Minute
	// largeBacklog is the number of records from which later markers may count as records.
	largeBacklog = 1024
)

// A lagCache spares the disk the reads for offsets that stand still, as those of stopped groups do.
// The zero value is ready, and it is safe for concurrent use.
type lagCache struct {
	mu           sync.Mutex
	newer, older map[lagKey]cachedLag
	began        time.Duration
}

// A lagKey changes whenever the log changes otherwise than by growing.
type lagKey struct {
	id                   wire.PartitionID
	epoch                wire.Epoch
	from, start, cleaned wire.Offset
}

type cachedLag struct {
	storage.Backlog
	bound, stable wire.Offset
	logBytes      int64 // below bound
	allBytes      int64 // of the log; they fall when tombstones expire
	at            time.Duration
}

func (c *lagCache) get(key lagKey) (cachedLag, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	lag, ok := c.newer[key]
	if !ok {
		lag, ok = c.older[key]
	}
	return lag, ok
}

func (c *lagCache) put(key lagKey, lag cachedLag, now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil || len(c.newer) == maxCachedLags || now-c.began > lagCacheLifetime {
		c.older, c.newer, c.began = c.newer, map[lagKey]cachedLag{}, now
	}
	c.newer[key] = lag
}

// backlog is storage.View.Backlog up to v.Bound.
func (c *lagCache) backlog(id wire.PartitionID, v *repl.View, from wire.Offset, exact int, now time.Duration) (storage.Backlog, error) {
	key, bound := lagKey{id, v.Epoch, from, v.Log.Start(), v.Log.Cleaned()}, v.Bound()
	if from >= bound {
		return storage.Backlog{}, nil
	}
	old, known := c.get(key)
	known = known && now-old.at < 2*lagCacheLifetime && v.Log.Bytes() >= old.allBytes
	if known && old.bound == bound && old.stable == v.Stable {
		return old.Backlog, nil
	}
	_, uncommitted, tailErr := v.Log.Unread(bound, bound)
	logBytes := v.Log.Bytes() - uncommitted
	settled := old.Records-int64(old.bound-old.stable) >= largeBacklog // whatever becomes of open transactions
	if known && settled && exact == usualExactBatches && tailErr == nil && bound > old.bound && logBytes >= old.logBytes {
		old.Records += int64(bound - old.bound)
		old.Bytes += logBytes - old.logBytes
		return old.Backlog, nil
	}
	backlog, err := v.Log.Backlog(from, bound, exact)
	if err == nil && tailErr == nil {
		c.put(key, cachedLag{backlog, bound, v.Stable, logBytes, v.Log.Bytes(), now}, now)
	}
	return backlog, err
}
