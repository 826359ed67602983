package repl

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var errUnclosed = errors.New("the log was not closed")

// close ends the partition and waits until none of its work runs. If closing the
// log hangs, it waits only until the directory fails.
func (p *Partition) close(why *wire.Error) error {
	p.loop.beginClose(why)
	if p.set.rt.Manual() {
		p.closeManual()
		return p.closeErr
	}
	select {
	case <-p.loop.stopped:
		return p.closeErr
	case <-p.dir.disk.Failed():
	}
	if p.dir.closeSlots.heldBy(p.log.storage) {
		return p.dir.disk.Err()
	}
	<-p.loop.stopped
	return p.closeErr
}

// quiesce reports whether the log may be closed. The loop calls it once its inbox
// is closed and drained. A failed log is not touched again, so it need not wait.
func (p *Partition) quiesce() (idle bool) {
	p.log.checkpoints.Reclaim()
	p.log.flush.Withdraw()
	if p.loop.Err() != nil && !p.Interrupted() {
		return true
	}
	return !p.log.flush.Running() && !p.log.editor.Running() && !p.log.checkpoints.InUse()
}

// shutDown is the last work of the loop's goroutine.
func (p *Partition) shutDown() {
	rt, slots := p.set.rt, p.dir.closeSlots
	acquired := slots.acquire(p.log.storage)
	p.iterate(dueClose, rt.Now()) // the directory may have failed during the wait
	p.closeLog(rt.Now())
	if acquired {
		slots.release(p.log.storage)
	}
}

// closeLog closes the log, which makes all of it durable, and completes every
// request that still waits.
func (p *Partition) closeLog(now mem.Now) {
	defer p.recoverPanic()
	defer p.loop.completions.close(now)
	p.closeErr = errUnclosed
	p.loop.stopTimer()
	if offline := p.loop.Err(); offline != nil {
		if p.Interrupted() {
			p.log.storage.Close() // only releases the files of a broken log
		}
		p.closeErr = offline
		return
	}
	var err error
	if p.cleanEnd, err = p.log.close(); err != nil {
		p.closeErr = fmt.Errorf("close %v: %w", p.name, err)
		if !storage.Shortage(err) {
			p.dir.disk.Fail(p.closeErr)
		}
		p.goOffline(p.closeErr)
		return
	}
	p.loop.withUpkeep = true
	p.advance(true, now)
	p.loop.err = p.loop.closing.Load()
	p.publish()
	p.failWaiting(wire.Errorf(wire.CodeStorageError, "not known to be durable: %v", p.loop.Err()))
	p.closeErr = nil
}

// closeSlots limit how many logs of a directory are closed at once: a stopping
// node must not fsync ten thousand together. They are safe for concurrent use.
type closeSlots struct {
	rt     *sched.Runtime
	disk   *disk.Monitor
	tokens chan struct{} // holds one per slot in use

	mu    sync.Mutex
	since map[*storage.Log]time.Duration // the holders; none is added after the directory has failed
}

func newCloseSlots(rt *sched.Runtime, d *disk.Monitor, n int) *closeSlots {
	return &closeSlots{rt: rt, disk: d, tokens: make(chan struct{}, n), since: map[*storage.Log]time.Duration{}}
}

// acquire waits for a slot. It returns false if the directory has failed.
func (c *closeSlots) acquire(log *storage.Log) bool {
	select {
	case c.tokens <- struct{}{}:
	case <-c.disk.Failed():
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.disk.Err() != nil {
		<-c.tokens
		return false
	}
	c.since[log] = c.rt.Mono()
	return true
}

func (c *closeSlots) release(log *storage.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.since, log)
	<-c.tokens
}

func (c *closeSlots) heldBy(log *storage.Log) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, held := c.since[log]
	return held
}

// busySince returns when the oldest running close began, or now.
func (c *closeSlots) busySince(now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := now
	for _, at := range c.since {
		oldest = min(oldest, at)
	}
	return oldest
}
