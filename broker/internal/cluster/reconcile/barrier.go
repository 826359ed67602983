package reconcile

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	barrierTimeout = time.Second
	maxAbsent      = 4096 // topic ids whose absence is known or being checked
)

var (
	errNoBarrier   = wire.Errorf(wire.CodeTimeout, "the controller did not confirm in time that this broker's metadata is current")
	errUnconfirmed = wire.Errorf(wire.CodeNotLeader, "this broker does not know the topic id yet")
	errTrashed     = wire.Errorf(wire.CodeNotLeader, "the topic is in the trash, as far as this broker knows")
)

// Barriers brings a broker's metadata up to date on demand. Concurrent callers
// share one round trip to the controller.
type Barriers struct {
	metadata  *coord.Coord
	wheel     *mem.Wheel
	now       func() mem.Now
	clustered bool

	mu      sync.Mutex
	running bool
	next    []func(error)         // came after the running barrier began
	absent  map[wire.TopicID]bool // true once confirmed
}

// NewBarriers returns the barriers of a broker. Unless it is clustered, its
// metadata is always current.
func NewBarriers(metadata *coord.Coord, wheel *mem.Wheel, now func() mem.Now, clustered bool) *Barriers {
	return &Barriers{metadata: metadata, wheel: wheel, now: now, clustered: clustered, absent: map[wire.TopicID]bool{}}
}

// Wait calls done once the image holds everything that was committed before the
// call, or with a retriable error.
func (b *Barriers) Wait(done func(error)) {
	if !b.clustered {
		done(nil)
		return
	}
	b.mu.Lock()
	full, start := len(b.next) >= maxWaiters, !b.running
	if !full {
		b.next, b.running = append(b.next, done), true
	}
	b.mu.Unlock()
	if full {
		done(errNoBarrier)
	} else if start {
		b.startNext()
	}
}

func (b *Barriers) startNext() {
	b.mu.Lock()
	waiting := b.next
	b.next, b.running = nil, len(waiting) > 0
	b.mu.Unlock()
	if len(waiting) == 0 {
		return
	}
	var ended atomic.Bool
	end := func(err error) {
		if ended.Swap(true) {
			return
		}
		for _, done := range waiting {
			done(err)
		}
		b.startNext()
	}
	cancel := b.wheel.At(b.now().Mono+barrierTimeout, func() { end(errNoBarrier) })
	b.metadata.Submit(coord.Barrier{}, func(_ coord.Result, err error) {
		cancel()
		end(err)
	})
}

// Resolve is Image.Resolve for a client's request. Clients take TOPIC_RECREATED
// as final, so it is given only once stale metadata is ruled out. Until then the
// error is NOT_LEADER. A topic in the trash can return at any moment, so its
// clients learn of the deletion from the metadata request that this error causes.
func (b *Barriers) Resolve(image *coord.Image, id wire.PartitionID) (*coord.Topic, error) {
	t, err := image.Resolve(id)
	if err == nil || !b.clustered {
		return t, err
	}
	switch t = image.TopicByID(id.Topic); {
	case t != nil && t.Trashed():
		return nil, errTrashed
	case t != nil || image.Deleted(id.Topic) || b.confirmAbsent(id.Topic):
		return nil, err
	}
	return nil, errUnconfirmed
}

// Confirm passes done an error of Resolve, made final if the topic is still in the
// trash. It serves requests that a client repeats without asking for metadata.
func (b *Barriers) Confirm(id wire.PartitionID, err error, done func(error)) {
	if err != errTrashed {
		done(err)
		return
	}
	b.Wait(func(failed error) {
		_, gone := b.metadata.Image().Resolve(id)
		done(cmp.Or(failed, gone, err))
	})
}

// confirmAbsent reports whether a barrier has shown that a topic does not exist,
// and otherwise starts one. Ids are never reused, so the finding stays valid.
func (b *Barriers) confirmAbsent(id wire.TopicID) bool {
	b.mu.Lock()
	confirmed, known := b.absent[id]
	if !known && len(b.absent) >= maxAbsent {
		clear(b.absent)
	}
	b.absent[id] = confirmed
	b.mu.Unlock()
	if !known {
		b.Wait(func(err error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.absent[id] = true; err != nil || b.metadata.Image().TopicByID(id) != nil {
				delete(b.absent, id)
			}
		})
	}
	return confirmed
}
