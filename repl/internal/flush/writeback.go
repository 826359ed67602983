package flush

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/storage"
)

// A writeBack limits a directory's dirty bytes: those appended and not known to be
// on the disk.
//
// Below half of the limit it only counts, because writing early costs the broker
// a quarter more CPU time. Above that, logs with many dirty bytes are queued and
// written one chunk at a time, so that neither the kernel nor a flush monopolizes
// the disk with one huge write. Above the limit, produce requests are refused.
type writeBack struct {
	limit     int64         // 0: none
	manual    bool          // no goroutine drains the queue
	dirty     mem.Counter   // exact
	level     atomic.Int64  // dirty with each log's counts rounded down, so that small appends rarely write it
	submitted atomic.Int64  // bytes written early, in total
	wake      chan struct{} // signals that the queue is not empty

	mu    sync.Mutex
	queue *mem.Ring[*Log] // each log at most once
}

// dirtyBytes are one log's marks, in bytes appended since it was opened. They only rise.
type dirtyBytes struct {
	written   atomic.Int64 // appended; the event loop writes it
	clean     atomic.Int64 // flushed or written back
	submitted atomic.Int64 // handed to the disk by the write-back goroutine
	previous  int64        // submitted at its last success; private to that goroutine
	queued    atomic.Bool  // the log is in writeBack.queue
}

const (
	chunkBytes       = 8 << 20   // smaller chunks cost seeks and system calls
	urgentChunkBytes = 256 << 10 // above three quarters of the limit
)

// OverDirtyLimit reports whether writes to the directory must be refused.
func (s *Scheduler) OverDirtyLimit() bool {
	b := &s.writeBack
	return b.limit > 0 && b.level.Load() > b.limit
}

// DirtyBytes returns the bytes appended and not known to be on the disk.
func (s *Scheduler) DirtyBytes() int64 { return s.writeBack.dirty.Load() }

// WrittenBack returns the total of bytes written before their flush was due.
func (s *Scheduler) WrittenBack() int64 { return s.writeBack.submitted.Load() }

// threshold returns the dirty bytes at which a log is queued, given the directory's.
func (b *writeBack) threshold(dirty int64) int64 {
	switch {
	case dirty <= b.limit/2 || b.limit == 0:
		return math.MaxInt64
	case dirty <= b.limit/4*3:
		return chunkBytes
	}
	return urgentChunkBytes
}

// dirtied records n bytes appended to l.
func (b *writeBack) dirtied(l *Log, n int64) {
	d := &l.dirty
	written := d.written.Add(n)
	b.account(written-n, written)
	unsubmitted := written - max(d.clean.Load(), d.submitted.Load())
	if unsubmitted >= b.threshold(b.level.Load()) && !b.manual && d.queued.CompareAndSwap(false, true) {
		b.push(l)
	}
}

// cleaned records that the first n bytes appended to l are on the disk.
func (b *writeBack) cleaned(l *Log, n int64) {
	for {
		was := l.dirty.clean.Load()
		if n <= was {
			return
		}
		if l.dirty.clean.CompareAndSwap(was, n) {
			b.account(n, was)
			return
		}
	}
}

// account adds the distance between two byte offsets of a log to the dirty bytes.
func (b *writeBack) account(from, to int64) {
	b.dirty.Add(to - from)
	step := max(b.limit>>17, 1) // 16 KiB at the default limit
	if n := (to/step - from/step) * step; n != 0 && b.limit > 0 {
		b.level.Add(n)
	}
}

func (b *writeBack) push(l *Log) {
	b.mu.Lock()
	b.queue.Push(l)
	b.mu.Unlock()
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

func (b *writeBack) pop() *Log {
	b.mu.Lock()
	defer b.mu.Unlock()
	l, _ := b.queue.Pop()
	return l
}

// drain writes the queued logs. It blocks.
func (b *writeBack) drain(d *disk.Monitor) {
	for l := b.pop(); l != nil && d.Err() == nil; l = b.pop() {
		if err := b.write(l); errors.Is(err, storage.ErrSync) {
			d.Fail(err)
		}
	}
}

// write submits l's dirty bytes and waits for those submitted the time before.
func (b *writeBack) write(l *Log) error {
	d := &l.dirty
	d.queued.Store(false)
	written := d.written.Load()
	var n int64
	err := l.guard.Run("write-back", func() (err error) {
		n, err = l.log.WriteBack()
		return err
	})
	d.submitted.Store(written)
	b.submitted.Add(n)
	if err == nil {
		b.cleaned(l, d.previous)
		d.previous = written
	}
	return err
}
