package client

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/teralog/teralog/client/emit"
	"github.com/teralog/teralog/wire"
)

// jobOverhead estimates the memory of a job beyond its record's bytes.
const jobOverhead = 320

// A job is a record from when it is read until its offset may be committed.
type job struct {
	envelope
	window *window
	offset wire.Offset // in the window's partition
	epoch  wire.Epoch
	key    keyHash
	size   int

	successor *job           // the next job with its key
	timer     *time.Timer    // while it waits for a retry
	write     *emit.Emission // while its emitted records are being stored
	blocking  bool           // it holds up its window
	finished  bool
	diverts   bool           // its move begins a diversion
	erased    bool           // a failure finishes it
	move      *DelayedRecord // to write together with the commit that passes it
}

// A keyHash stands for a key, and 0 for the null key. A collision only makes two
// keys wait for each other.
type keyHash uint64

var keySeed = maphash.MakeSeed()

func hashKey(key []byte) keyHash {
	if key == nil {
		return 0
	}
	return keyHash(maphash.Bytes(keySeed, key) | 1)
}

// A window holds the jobs of one partition and decides which may start.
type window struct {
	TopicPartition
	owner  *handledPartition
	cursor *cursor
	paused bool
	queued bool // in the dispatcher's queue
	bytes  int  // of the jobs not released yet

	jobs    []*job           // from the first unfinished one on
	newest  map[keyHash]*job // the last unfinished job of each key
	ready   []*job           // first of their keys and not started, by offset
	due     []*job           // their retry delay is over
	blocked int              // jobs that are being retried in place

	recovered int // successful attempts from soloAttempt on, since the last failure

	passed    wire.GroupOffset // everything below it is finished
	committed wire.Offset      // sent, or being sent
}

func (w *window) start(c *cursor, from wire.Offset, before wire.Epoch) {
	w.cursor, w.newest = c, map[keyHash]*job{}
	w.passed, w.committed = wire.GroupOffset{ID: c.id, Offset: from, Epoch: before}, from
}

// add appends a job and reports whether it is the first of its key.
func (w *window) add(j *job) (first bool) {
	w.jobs = append(w.jobs, j)
	if j.key == 0 {
		return true
	}
	previous := w.newest[j.key]
	if w.newest[j.key] = j; previous != nil {
		previous.successor = j
	}
	return previous == nil
}

// makeReady keeps offset order, so that a single worker follows the partition.
func (w *window) makeReady(j *job) {
	i, _ := slices.BinarySearchFunc(w.ready, j, func(a, b *job) int { return cmp.Compare(a.offset, b.offset) })
	w.ready = slices.Insert(w.ready, i, j)
}

// take returns the jobs of the next call, at most limit. Each is the first of its key.
func (w *window) take(limit int, retry *RetryPolicy) (jobs []*job) {
	from := &w.due
	if len(w.due) == 0 && w.blocked == 0 {
		from = &w.ready
	}
	for len(*from) > 0 {
		limit = min(limit, w.maxBatch((*from)[0].Attempt+1, retry))
		if len(jobs) >= limit {
			break
		}
		jobs = append(jobs, popFront(from))
	}
	return jobs
}

// soloAttempt is the attempt at which batches have shrunk to one record.
const soloAttempt = 5

// maxBatch returns how many records may share a call with one that is at an attempt. Batches shrink
// as on a queue, so that a record which fails its whole batch stops holding up the others. They
// grow again while such late attempts succeed, as after an outage.
func (w *window) maxBatch(attempt int, retry *RetryPolicy) int {
	switch {
	case retry.isLastRetry(attempt):
		return 1
	case attempt >= soloAttempt:
		return 1 + w.recovered/8
	case attempt == soloAttempt-1:
		return 8
	case attempt == soloAttempt-2:
		return 64
	}
	return maxMaxBatch
}

// noteAttempt takes the outcome of an attempt at one of w's jobs.
func (w *window) noteAttempt(attempt int, err error) {
	if err != nil {
		w.recovered = 0
	} else if attempt >= soloAttempt {
		w.recovered++
	}
}

func (w *window) block(j *job) {
	if !j.blocking {
		j.blocking = true
		w.blocked++
	}
}

// finish ends a job and calls pass for each one that a commit may now pass.
func (w *window) finish(j *job, pass func(*job)) {
	if j.finished = true; j.blocking {
		w.blocked--
	}
	if j.successor == nil {
		delete(w.newest, j.key)
	}
	for len(w.jobs) > 0 && w.jobs[0].finished {
		first := popFront(&w.jobs)
		w.passed.Offset, w.passed.Epoch = first.offset+1, first.epoch
		pass(first)
	}
}

// passGap moves on over markers and other offsets without records. The
// consumer's mutex is held.
func (w *window) passGap() {
	if len(w.jobs) == 0 {
		w.passed.Offset, w.passed.Epoch = w.cursor.pos, w.cursor.seen
	}
}

func popFront[T any](s *[]*T) *T {
	first := (*s)[0]
	(*s)[0], *s = nil, (*s)[1:]
	return first
}
