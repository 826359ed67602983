package shard

import (
	"log/slog"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Record is one entry of a shard's log. A nil Value deletes the key. The key
// {0} is reserved for the runtime.
type Record struct{ Key, Value []byte }

// Size returns an upper bound of the record's length in a batch.
func (r Record) Size() int { return len(r.Key) + len(r.Value) + recordOverhead }

// A Machine is the state of one shard during one term of leadership. Its
// methods, requests, timers and callbacks never run concurrently.
type Machine interface {
	// Replay applies a stored record, whose bytes are valid during the call.
	Replay(offset wire.Offset, r Record) error
	// Start is called after the last Replay and before the first request.
	Start()
	// Close fails the requests that the machine still holds. It may come before Start.
	Close(err error)
}

// A Topic is the runtime's access to the local replicas of its internal topic.
type Topic interface {
	// Partitions returns their number, or 0 before the topic is created.
	Partitions() int
	State(partition int32) State
	// Read returns whole batches in [from, bound), at least one, and the offset
	// after them. It may wait for the disk.
	Read(partition int32, from, bound wire.Offset, maxBytes int) (batches []byte, next wire.Offset, err error)
	// ReadPart fills buf from a position in the batch that holds an offset, and checks nothing. It may wait for the disk.
	ReadPart(partition int32, offset wire.Offset, position int64, buf []byte) error
	// Append writes b with acks=all if this broker leads in exactly that epoch. Appends reach
	// the log in the order of the calls. One that would not get the offset at fails with CONFLICT.
	Append(partition int32, epoch wire.Epoch, at wire.Offset, b wire.Batch, done func(error))
}

// A State describes the local replica of a shard.
type State = internaltopic.State

// A Config connects a Runtime to its broker.
type Config struct {
	Kind    wire.CoordinatorKind
	TopicID wire.TopicID
	Topic   Topic
	Now     func() mem.Now
	Wheel   *mem.Wheel
	Log     *slog.Logger
	// Standby makes followers replay the log as it grows, so that the time of a
	// failover does not depend on its size. They need the memory of a leader.
	Standby bool
	// NewTask returns a function that schedules f without blocking. f may wait
	// for the disk and never runs concurrently with itself.
	NewTask func(f func()) (wake func())
}

// A Runtime routes requests to the machines of one internal topic. Its methods
// may be called from any goroutine and do not block.
type Runtime[M Machine] struct {
	config     Config
	newMachine func(*Shard) M
	slots      atomic.Pointer[[]*slot] // nil until the topic exists
	closed     atomic.Bool
}

// New returns a runtime that loads nothing before the first Refresh.
func New[M Machine](c Config, newMachine func(*Shard) M) *Runtime[M] {
	return &Runtime[M]{config: c, newMachine: newMachine}
}

func (r *Runtime[M]) all() []*slot {
	if slots := r.slots.Load(); slots != nil {
		return *slots
	}
	slots := make([]*slot, r.config.Topic.Partitions())
	if len(slots) == 0 {
		return nil
	}
	for p := range slots {
		slots[p] = newSlot(&r.config, int32(p), &r.closed, func(s *Shard) Machine { return r.newMachine(s) })
	}
	if r.slots.CompareAndSwap(nil, &slots) && r.config.Standby {
		for _, s := range slots {
			s.wake()
		}
	}
	return *r.slots.Load()
}

// Refresh loads and unloads machines after a change of the metadata.
func (r *Runtime[M]) Refresh() {
	for _, s := range r.all() {
		if s.term() != wire.Epoch(s.seenTerm.Load()) {
			s.wake()
		}
	}
}

// Close unloads every machine, in its next turn, and refuses further requests.
func (r *Runtime[M]) Close() {
	r.closed.Store(true)
	r.Refresh()
}

// Partition returns the shard of key, or false if the topic does not exist yet.
func (r *Runtime[M]) Partition(key string) (int32, bool) {
	n := len(r.all())
	if n == 0 {
		return -1, false
	}
	return wire.ShardOf(key, n), true
}

// Do runs f in the machine that holds key, or else calls fail with
// NOT_COORDINATOR, COORDINATOR_LOADING or BUSY.
func (r *Runtime[M]) Do(key string, f func(M), fail func(error)) {
	p, _ := r.Partition(key)
	r.DoAt(p, f, fail)
}

// DoAt is Do for a shard given by number.
func (r *Runtime[M]) DoAt(partition int32, f func(M), fail func(error)) {
	slots := r.all()
	if partition < 0 || int(partition) >= len(slots) || r.closed.Load() {
		fail(errNotCoordinator)
		return
	}
	slots[partition].push(message{run: func(m Machine) { f(m.(M)) }, fail: fail})
}

// Each runs f in every machine led here, one after the other, and then calls
// done. The error is that of a shard that was skipped as loading or busy. One
// with lasting damage is skipped without an error, since retries would not help.
func (r *Runtime[M]) Each(f func(M), done func(error)) { r.each(0, f, done, nil) }

func (r *Runtime[M]) each(p int32, f func(M), done func(error), skipped error) {
	if int(p) == len(r.all()) {
		done(skipped)
		return
	}
	r.DoAt(p, func(m M) {
		f(m)
		r.each(p+1, f, done, skipped)
	}, func(err error) {
		if _, damaged := err.(lastingDamage); damaged || err == errNotCoordinator {
			err = skipped
		}
		r.each(p+1, f, done, err)
	})
}
