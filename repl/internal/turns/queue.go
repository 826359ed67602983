package turns

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/wire"
)

// Slots is how many copies of a node run at a time.
const Slots = 4

// A Class says why a replica copies a backlog.
type Class uint8

// The classes.
const (
	None    Class = iota // it has no backlog
	Routine              // its partition has all of its replicas
	Urgent               // it restores redundancy
	Exempt               // it needs no turn, and routine copies yield to it as to an urgent one
	classes
)

// A Queue holds a node's copies. The zero value is ready, and it is safe for concurrent use.
type Queue struct {
	arrivals atomic.Uint64

	mu      sync.Mutex
	count   [classes]int                     // running and waiting
	running [classes][]*Copy                 // in the order of their turns
	waiting [classes]map[wire.NodeID][]*Copy // by leader, ascending by number; no list is empty
}

// A place is a copy's entry in the queue.
type place struct {
	class  Class
	leader wire.NodeID
	number uint64 // of its arrival
}

// Waiting returns how many copies wait for a turn.
func (q *Queue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.count[Routine] + q.count[Urgent] - len(q.running[Routine]) - len(q.running[Urgent])
}

// move gives c another place, and wakes the other copies whose turn that begins or ends.
func (q *Queue) move(c *Copy, to place) {
	q.mu.Lock()
	q.remove(c)
	c.place = to
	q.add(c)
	q.assignAndUnlock(c)
}

// Refresh follows a change of a flag that NewCopy got.
func (q *Queue) Refresh() {
	q.mu.Lock()
	q.assignAndUnlock(nil)
}

// assignAndUnlock hands out the turns. c, whose loop is running, needs no wake-up.
func (q *Queue) assignAndUnlock(c *Copy) {
	routine := min(q.count[Routine], max(Slots-q.count[Urgent]-q.count[Exempt], 1))
	changed := append(q.resize(Routine, routine), q.resize(Urgent, Slots-routine)...)
	q.mu.Unlock()
	for _, other := range changed {
		if other != c {
			other.loop.Wake()
		}
	}
}

func (q *Queue) add(c *Copy) {
	if c.class != None {
		q.count[c.class]++
	}
	if c.class == Routine || c.class == Urgent {
		q.enqueue(c)
	}
}

func (q *Queue) remove(c *Copy) {
	if c.class != None {
		q.count[c.class]--
	}
	if c.Waiting() {
		q.dequeue(c)
	}
	q.running[c.class] = slices.DeleteFunc(q.running[c.class], func(r *Copy) bool { return r == c })
}

func byNumber(a, b *Copy) int { return cmp.Compare(a.number, b.number) }

func (q *Queue) enqueue(c *Copy) {
	if q.waiting[c.class] == nil {
		q.waiting[c.class] = map[wire.NodeID][]*Copy{}
	}
	lists := q.waiting[c.class]
	at, _ := slices.BinarySearchFunc(lists[c.leader], c, byNumber)
	lists[c.leader] = slices.Insert(lists[c.leader], at, c)
	c.waiting.Store(true)
}

func (q *Queue) dequeue(c *Copy) {
	lists := q.waiting[c.class]
	at, _ := slices.BinarySearchFunc(lists[c.leader], c, byNumber)
	lists[c.leader] = slices.Delete(lists[c.leader], at, at+1)
	if len(lists[c.leader]) == 0 {
		delete(lists, c.leader)
	}
	c.waiting.Store(false)
}

// resize lets up to n copies of a class run, and returns those that it started or stopped.
func (q *Queue) resize(class Class, n int) (changed []*Copy) {
	q.running[class] = slices.DeleteFunc(q.running[class], func(c *Copy) bool {
		switch {
		case c.stalled.Load(): // its loop may hang, and could not end the turn
			return false
		case n > 0:
			n--
			return false
		}
		q.enqueue(c)
		changed = append(changed, c)
		return true
	})
	for n > 0 && len(q.waiting[class]) > 0 {
		c := q.next(class)
		if !c.stalled.Load() {
			n--
		}
		q.dequeue(c)
		q.running[class] = append(q.running[class], c)
		changed = append(changed, c)
	}
	return changed
}

// next returns the waiting copy of a class that gets the next turn.
func (q *Queue) next(class Class) (best *Copy) {
	serves := map[wire.NodeID]int{}
	for _, c := range q.running[class] {
		serves[c.leader]++
	}
	for leader, list := range q.waiting[class] {
		if best == nil || cmp.Or(cmp.Compare(serves[leader], serves[best.leader]), byNumber(list[0], best)) < 0 {
			best = list[0]
		}
	}
	return best
}
