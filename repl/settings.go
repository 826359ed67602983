package repl

import (
	"cmp"
	"fmt"
	"time"

	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/storage"
)

// A FlushMode says what an acknowledgement waits for on this node's disk.
type FlushMode uint8

// The flush modes of a topic. docs/start/guarantees.md says what each may lose.
const (
	Async    FlushMode = iota // an ack waits for the write; a flush follows in the background
	Interval                  // an ack waits for a flush only if more than a bound would be at stake otherwise
	Sync                      // an ack waits for a flush that covers it
)

// String returns the mode as topic settings name it.
func (m FlushMode) String() string {
	switch m {
	case Async:
		return "async"
	case Interval:
		return "interval"
	case Sync:
		return "sync"
	}
	return fmt.Sprintf("FlushMode(%d)", uint8(m))
}

// Settings are a topic's settings for each of its partitions.
type Settings struct {
	Flush FlushMode
	// FlushBytes and FlushEvery are, in async mode, when the background flush
	// starts at the latest; in interval mode, how much may be acknowledged and
	// not yet flushed, in bytes and in age, both inclusive. 0 is the default:
	// 64 MiB and 1 s in async mode, 1 MiB and 100 ms in interval mode. Sync
	// mode has no use for them.
	FlushBytes int64
	FlushEvery time.Duration
	Log        storage.Options

	// A follower leaves the ISR when it has not caught up for LagTime (0: 5 s),
	// or is more than LagRecords behind (0: no limit).
	LagTime    time.Duration
	LagRecords int64

	// WarmTail is how many durable bytes a follower keeps in the page cache, unless
	// Log.CacheBytes is set. 0: no limit.
	WarmTail int64

	// ManualRetention leaves the deletion of expired segments to Partition.Retain.
	ManualRetention bool
	// A segment whose age is at least ReadersFrom and below ReadersUntil is deleted only if the set's
	// Readers no longer need it. Log.RetentionBytes does not wait. Zero: nothing waits.
	ReadersFrom, ReadersUntil time.Duration

	// Held, if not nil, is the error for every trim. A rewind then quarantines all that it removes.
	Held error

	Sealed   bool // only transaction markers are accepted
	Mirrored bool // only AppendMirrored is
}

const defaultLagTime = 5 * time.Second

func (s *Settings) lagTime() time.Duration { return cmp.Or(s.LagTime, defaultLagTime) }

func (s *Settings) flushPolicy() flush.Policy {
	return flush.Policy{Mode: flush.Mode(s.Flush), Bytes: s.FlushBytes, Every: s.FlushEvery}
}

// Configure changes the settings of a running partition.
func (p *Partition) Configure(st Settings) {
	p.configured.Store(&st)
	p.loop.Poll()
}

// applySettings puts the newest settings into effect, if the log allows it yet.
func (p *Partition) applySettings() {
	if p.loop.Err() == nil && p.log.maybeConfigure(p.configured.Load()) {
		p.source.MarkChanged() // the flush mode decides how positions count
		p.set.Notify(p)
	}
	switch {
	case !p.log.usable():
	case p.role.leading:
		p.log.storage.SetWarmTail(0)
	default:
		p.log.storage.SetWarmTail(p.log.settings.WarmTail)
	}
}
