package checkpoint

import "github.com/teralog/teralog/storage"

// maxUnlinkers is how many logs of a directory are unlinked at once. Unlinking is not
// throttled, because the disk fills if it falls behind the writers. One worker is too
// few where each call waits behind their writes, as with online discard.
const maxUnlinkers = 4

// startUnlinking queues the logs that have old segments, and starts workers for them.
// Dropping a segment's pages takes 10 ms of CPU time or more, which is too long for an
// event loop.
func (c *Checkpointer) startUnlinking() {
	if !c.anyObsolete.Swap(false) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.schedule.update() {
		c.queueUnlink(l)
	}
}

// queueUnlink needs mu.
func (c *Checkpointer) queueUnlink(l *Log) {
	if l.queued || !l.hasObsolete() {
		return
	}
	l.queued, c.unlinkQueue = true, append(c.unlinkQueue, l)
	if c.unlinkers < maxUnlinkers {
		c.unlinkers++
		c.config.Runtime.Spawn(c.unlinkQueued)
	}
}

func (c *Checkpointer) unlinkQueued() {
	defer c.config.Disk.FailOnPanic("checkpointer")
	for l, segments := c.takeObsolete(); l != nil; l, segments = c.takeObsolete() {
		c.unlink(l, segments)
	}
}

// takeObsolete returns the next log, marked as in use, and its old segments. If it
// returns nil, the worker must end.
func (c *Checkpointer) takeObsolete() (*Log, storage.Doomed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.unlinkQueue) > 0 && c.config.Disk.Err() == nil {
		l := c.unlinkQueue[0]
		l.queued, c.unlinkQueue = false, c.unlinkQueue[1:]
		if l.inUse {
			c.anyObsolete.Store(true) // the next round queues it again
		} else if segments := l.obsolete.Swap(nil); segments != nil {
			l.inUse = true
			return l, *segments
		}
	}
	c.unlinkQueue = nil
	c.unlinkers--
	return nil, nil
}

func (c *Checkpointer) unlink(l *Log, segments storage.Doomed) {
	defer c.release(l)
	if _, err := segments.Unlink(); err != nil {
		c.deleteFailed(err)
	}
}
