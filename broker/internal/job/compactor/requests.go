package compactor

import (
	"maps"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// requestLifetime is how long a request outlives its last poll.
const requestLifetime = 10 * time.Minute

// A request is an operator's wish to compact a partition up to target now.
type request struct {
	target wire.Offset
	polled time.Duration
	done   bool
	err    error
}

// requests holds at most one request for each partition.
type requests struct {
	mu          sync.Mutex
	byPartition map[*repl.Partition]*request
}

// poll returns the state of p's request, which it starts anew if restart is set
// or the target is new.
func (rs *requests) poll(p *repl.Partition, target wire.Offset, restart bool, now mem.Now) (done bool, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.byPartition[p]
	if r == nil || restart || r.target < target {
		r = &request{target: target}
		rs.byPartition[p] = r
	}
	if r.polled = now.Mono; r.err != nil {
		delete(rs.byPartition, p)
	}
	return r.done, r.err
}

// target returns the target of p's open request, or -1.
func (rs *requests) target(p *repl.Partition) wire.Offset {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byPartition[p]; r != nil && !r.done {
		return r.target
	}
	return -1
}

// settle ends p's open request if it has failed or cleaned has reached its target.
func (rs *requests) settle(p *repl.Partition, cleaned wire.Offset, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byPartition[p]; r != nil && !r.done {
		r.done, r.err = err != nil || cleaned >= r.target, err
	}
}

func (rs *requests) expire(now mem.Now) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.byPartition, func(_ *repl.Partition, r *request) bool { return now.Mono-r.polled > requestLifetime })
}

// Request starts or polls the compaction of a partition that this broker leads.
// A negative target means everything that is stable and older than the topic's lag.
func (c *Compactor) Request(p *repl.Partition, target wire.Offset, done func(*wire.CompactResponse, error)) {
	s, v, t := c.settings(p), p.View(), c.Image().TopicByID(p.ID().Topic)
	switch {
	case t != nil && t.Config.Held():
		done(nil, t.CheckRemoval())
		return
	case s == nil || !s.Cleanup.Compacts():
		done(nil, wire.Errorf(wire.CodeInvalidRequest, "topic %[1]s is not compacted; run `teralog topic alter %[1]s -c cleanup.policy=compact` first", p.Topic()))
		return
	case !v.Ready():
		done(nil, wire.CodeOffsetNotAvailable)
		return
	}
	first := target < 0
	if first || target > v.Stable {
		target = v.Stable
	}
	resp := &wire.CompactResponse{End: v.Committed}
	p.Maintain(func(l *storage.Log, now mem.Now) (err error) {
		if l.View().ActiveBase() < target {
			if err := l.Roll(); err != nil {
				return err
			}
		}
		resp.Target, resp.Bytes = min(target, l.View().CompactableEnd(s.CompactionLag, now)), l.View().Bytes()
		resp.Done, err = c.requests.poll(p, resp.Target, first, now)
		return err
	}, func(err error) {
		for _, r := range p.Progress() {
			resp.Done = resp.Done && (!r.InSync || max(r.Cleaned, r.Start) >= resp.Target)
		}
		c.wake(p)
		done(resp, err)
	})
}

// Follow compacts a follower's log up to the target that its leader has chosen.
func (c *Compactor) Follow(p *repl.Partition, target wire.Offset) {
	c.requests.poll(p, target, p.View().Log.Cleaned() < target, c.Now())
	c.wake(p)
}
