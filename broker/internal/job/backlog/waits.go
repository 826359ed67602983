package backlog

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// An expiry is a way in which a replica deletes by age.
type expiry uint8

const (
	segments   expiry = iota // by the leader; followers take its log start
	objects                  // by the leader of a tiered partition
	tombstones               // by each replica
)

// recheckAfter is the least time between two questions about the same records. A response that lets
// them go is valid for twice as long.
func (e expiry) recheckAfter() time.Duration {
	if e == tombstones {
		return 10 * time.Minute // each step of a slow group would cost a pass over the log
	}
	return 30 * time.Second
}

type waitKey struct {
	partition int32
	expiry    expiry
}

// A wait lasts while one replica, in one leader epoch, has something that stays only if a group has not read it.
type wait struct {
	replica *repl.Partition
	expiry  expiry
	epoch   wire.Epoch

	// These are guarded by Waits.mu.
	to        wire.Offset   // the end of what has expired
	unread    wire.Offset   // what lies below may go; 0 without a valid response for to
	grantedAt time.Duration // when unread was set
	group     string        // the slowest, if the last response held something back
	notBefore time.Duration // of the next question

	err          error // of the last question
	failingSince time.Duration
}

func (x *wait) key() waitKey { return waitKey{x.replica.ID().Partition, x.expiry} }

func compareWaits(a, b *wait) int {
	p, q := a.replica.ID(), b.replica.ID()
	return cmp.Or(cmp.Compare(p.Topic, q.Topic), cmp.Compare(p.Partition, q.Partition), cmp.Compare(a.expiry, b.expiry))
}

// Waits holds back the built-in periods of retention for the groups that have not read what expires.
// The code that deletes reports what has expired, and applies the end of the grace by itself.
// Nothing is stored, and nothing runs while there is no wait.
//
// Its methods are safe for concurrent use and do not block.
type Waits struct {
	Config
	loop   *task.Group
	active atomic.Bool // run is going on; it changes under mu
	rounds rounds      // belongs to run

	mu      sync.Mutex
	byTopic map[wire.TopicID]map[waitKey]*wait
	due     map[*wait]bool // for the first round from their notBefore on
}

func newWaits(c Config) *Waits {
	return &Waits{
		Config: c, loop: c.Work.NewQueue("retention's wait for groups", 1, 1).NewGroup(),
		rounds:  rounds{cursor: c.Changes.NewCursor()},
		byTopic: map[wire.TopicID]map[waitKey]*wait{}, due: map[*wait]bool{},
	}
}

// Segments implements repl.Readers.
func (w *Waits) Segments(p *repl.Partition, from, to wire.Offset) wire.Offset {
	return w.note(p, segments, from, to)
}

// Objects implements tier.Tier.Unread.
func (w *Waits) Objects(p *repl.Partition, from, to wire.Offset) wire.Offset {
	return w.note(p, objects, from, to)
}

// Tombstones implements compactor.Compactor.Unread.
func (w *Waits) Tombstones(p *repl.Partition, from, to wire.Offset) wire.Offset {
	return w.note(p, tombstones, from, to)
}

// note begins, continues or ends a wait for the offsets [from, to). It returns the offset from which
// they must stay, which is 0 until the coordinators have responded to a question that was asked after they expired.
func (w *Waits) note(p *repl.Partition, e expiry, from, to wire.Offset) wire.Offset {
	if from >= to && !w.active.Load() {
		return 0
	}
	id, epoch, now := p.ID(), p.View().Epoch, w.Node.Now().Mono
	w.mu.Lock()
	defer w.mu.Unlock()
	x := w.byTopic[id.Topic][waitKey{id.Partition, e}]
	if x != nil && (from >= to || x.replica != p || x.epoch != epoch) {
		w.remove(x)
		x = nil
	}
	if from >= to {
		return 0
	}
	if x == nil {
		x = &wait{replica: p, expiry: e, epoch: epoch}
		w.add(x)
	}
	stale := x.unread > from && now-x.grantedAt > 2*e.recheckAfter() // a group may have gone back since
	if x.to != to || stale {
		x.to, x.unread, x.notBefore = to, 0, 0
		w.due[x] = true
	}
	return x.unread
}

// add needs mu, as do has and remove.
func (w *Waits) add(x *wait) {
	topic := x.replica.ID().Topic
	if w.byTopic[topic] == nil {
		w.byTopic[topic] = map[waitKey]*wait{}
	}
	w.byTopic[topic][x.key()] = x
	if !w.active.Swap(true) {
		w.loop.Go(w.run, func(error) {})
	}
}

func (w *Waits) has(x *wait) bool { return w.byTopic[x.replica.ID().Topic][x.key()] == x }

func (w *Waits) remove(x *wait) {
	topic := x.replica.ID().Topic
	delete(w.due, x)
	if delete(w.byTopic[topic], x.key()); len(w.byTopic[topic]) == 0 {
		delete(w.byTopic, topic)
	}
}

// end removes a wait that no longer applies. Its replica reports again if it does.
func (w *Waits) end(x *wait) {
	w.mu.Lock()
	if w.has(x) {
		w.remove(x)
	}
	w.mu.Unlock()
	w.Node.Set().Notify(x.replica)
}

// stopIfIdle ends run if there is no wait.
func (w *Waits) stopIfIdle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.active.Store(len(w.byTopic) > 0)
	return len(w.byTopic) == 0
}

// topics returns those with waits, in no order.
func (w *Waits) topics() []wire.TopicID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Keys(w.byTopic))
}

// recheck makes the waits of topics due. If urgent, they are due at once.
func (w *Waits) recheck(topics []wire.TopicID, urgent bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, topic := range topics {
		for _, x := range w.byTopic[topic] {
			w.due[x] = true
			if urgent {
				x.notBefore = 0
			}
		}
	}
}

// A check is a wait as a round has found it.
type check struct {
	*wait
	below   wire.Offset // its to
	granted bool        // all of that may go
}

func (w *Waits) takeDue(now time.Duration) (checks []check) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for x := range w.due {
		if x.notBefore <= now {
			delete(w.due, x)
			x.notBefore = now + x.expiry.recheckAfter()
			checks = append(checks, check{x, x.to, x.unread >= x.to})
		}
	}
	slices.SortFunc(checks, func(a, b check) int { return compareWaits(a.wait, b.wait) })
	return checks
}

// repeat leaves a check to a later round. err says why the coordinators gave no response, if they were asked.
func (w *Waits) repeat(c check, err error, now time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.has(c.wait) {
		return
	}
	if c.err == nil {
		c.failingSince = now
	}
	c.err, c.notBefore = err, min(c.notBefore, now+segments.recheckAfter())
	w.due[c.wait] = true
}

// grant lets the records below unread go, unless more have expired since the check began.
func (w *Waits) grant(c check, unread wire.Offset, group string, now time.Duration) {
	w.mu.Lock()
	rises := c.to == c.below && unread > c.unread
	if c.to == c.below {
		c.unread, c.grantedAt, c.group, c.err = unread, now, "", nil
		if unread < c.to {
			c.group = group
		}
	}
	w.mu.Unlock()
	if rises {
		w.Node.Set().Notify(c.replica)
	}
}

// GiveWay lets all that has expired in some partitions go, since one of their replicas lacks space.
func (w *Waits) GiveWay(ids []wire.PartitionID) {
	var checks []check
	w.mu.Lock()
	for _, id := range ids {
		for _, e := range [...]expiry{segments, objects, tombstones} {
			if x := w.byTopic[id.Topic][waitKey{id.Partition, e}]; x != nil {
				checks = append(checks, check{wait: x, below: x.to})
			}
		}
	}
	w.mu.Unlock()
	for _, c := range checks {
		w.grant(c, math.MaxInt64, "", w.Node.Now().Mono)
	}
}
