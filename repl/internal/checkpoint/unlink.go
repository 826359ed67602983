package checkpoint

import (
	"slices"

	"github.com/teralog/teralog/storage"
)

// maxUnlinkers is how many logs of a directory are unlinked at once. Unlinking is not
// throttled, because the disk fills if it falls behind the writers. One worker is too
// few where each call waits behind their writes, as with online discard.
const maxUnlinkers = 4

// startUnlinking queues the logs that have old segments, and starts workers for them.
// Dropping a segment's pages takes 10 ms of CPU time or more, which is too long for an
// event loop.
func (c *Checkpointer) startUnlinking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.retries {
		c.queueUnlink(l)
	}
	c.retries = nil
	if !c.anyObsolete.Swap(false) {
		return
	}
	for _, l := range c.schedule.update() {
		c.queueUnlink(l)
	}
}

// queueUnlink needs mu.
func (c *Checkpointer) queueUnlink(l *Log) {
	if l.queued || !l.hasObsolete() && l.postponedUnlink == nil {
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
			c.retries = append(c.retries, l)
			continue
		}
		segments := l.postponedUnlink
		l.postponedUnlink = nil
		if newer := l.obsolete.Swap(nil); newer != nil {
			segments = slices.Concat(segments, *newer)
		}
		if len(segments) > 0 {
			l.inUse = true
			return l, segments
		}
	}
	c.unlinkQueue = nil
	c.unlinkers--
	return nil, nil
}

func (c *Checkpointer) unlink(l *Log, segments storage.Doomed) {
	defer c.release(l)
	err := segments.Prepare()
	if err == nil {
		_, err = segments.Remove()
	} else if !storage.Shortage(err) || !c.postpone(l, segments) {
		segments.Leave()
	}
	if err != nil {
		c.deleteFailed(err)
	}
}

// postpone keeps segments for the next round, unless their log is closing.
func (c *Checkpointer) postpone(l *Log, segments storage.Doomed) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.loop.Closing() {
		return false
	}
	l.postponedUnlink, c.retries = segments, append(c.retries, l)
	return true
}

// leavePostponed gives up a postponed unlink, which must not follow an edit or a close. It needs Checkpointer.mu.
func (l *Log) leavePostponed() {
	l.postponedUnlink.Leave()
	l.postponedUnlink = nil
}
