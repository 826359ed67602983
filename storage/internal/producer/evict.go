package producer

import (
	"maps"
	"math"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A producer may retry for minRetryWindow after its last append, or for the retention
// divided by retentionPerWindow if that is longer. Clients give up after 2 to 5 minutes by default.
const (
	minRetryWindow     = 15 * time.Minute
	retentionPerWindow = 100
)

func (p *State) retryWindow() int64 {
	return max(minRetryWindow.Milliseconds(), p.retention/retentionPerWindow)
}

func (p *State) mayRetry(x *producer, now mem.Now) bool {
	return now.Age(x.lastAppend) <= p.retryWindow()
}

// followerGrace exceeds the difference between two brokers' times and a follower's lag in the ISR.
const followerGrace = 30 * time.Second

// ExpireAs implements storage.Producers.Expire.
func (p *State) ExpireAs(now mem.Now, follower, early bool) (next int64) {
	var grace, sooner int64
	if follower {
		grace = followerGrace.Milliseconds()
	}
	if early {
		sooner = max(p.retention-p.retryWindow(), 0)
	}
	next = math.MaxInt64
	defer p.maybeShrink()
	for x := p.oldest; x != nil; x = x.newer {
		switch left := p.retention + grace - now.Age(x.lastAppend); {
		case x.pinned():
		case left >= sooner || p.staged(x):
			return min(next, now.Wall+left-sooner+1)
		case left >= 0 && x.txn.number > 0: // its last marker identifies its next transaction after a loss
			next = min(next, now.Wall+left+1)
		default:
			p.remove(x)
		}
	}
	return next
}

// maybeShrink frees the memory that a map keeps after deletions.
func (p *State) maybeShrink() {
	if len(p.byID) < p.peak/4 {
		p.byID, p.peak = maps.Collect(maps.All(p.byID)), len(p.byID)
	}
}

// victim reports whether the unknown producer of b needs the place of another, and returns
// the longest idle one that is not pinned, if any. It uses no clock, so that a replay picks
// the same one as the leader did.
func (p *State) victim(b wire.Batch) (_ *producer, needed bool) {
	// Markers and releases pass the limit, since they cannot be refused.
	if id, _, _ := b.Producer(); len(p.byID) < p.max || b.Control() || id == wire.ReleaseProducer {
		return nil, false
	}
	x := p.oldest
	for x != nil && (x.pinned() || p.staged(x)) {
		x = x.newer
	}
	return x, true
}

// makeRoom prepares a leader for the unknown producer of b. It returns the producer that
// it has evicted, if any, or BUSY.
func (p *State) makeRoom(b wire.Batch, now mem.Now) (*producer, error) {
	p.Expire(now)
	x, needed := p.victim(b)
	if !needed {
		return nil, nil
	}
	if x == nil || p.mayRetry(x, now) {
		return nil, wire.CodeBusy
	}
	p.remove(x)
	return x, nil
}

// Unfinished counts the producers that cannot be evicted. To save the scan, it returns 0
// while the State is less than half full.
func (p *State) Unfinished(now mem.Now) (n int) {
	if len(p.byID) < p.max/2 {
		return 0
	}
	for x := p.oldest; x != nil; x = x.newer {
		if x.pinned() || p.mayRetry(x, now) {
			n++
		}
	}
	return n
}
