package coord

import "time"

// readerGrace is how long beyond a built-in period a topic keeps what a group or queue has not read.
const readerGrace = 7 * day

// RetentionGrace returns for how long beyond RetentionAge unread records stay, while there is space.
func (c *TopicConfig) RetentionGrace() time.Duration {
	if !c.RetentionWaits || c.expiresQueues || !c.Expires() || c.RetentionAge == 0 || c.Held() {
		return 0
	}
	return readerGrace
}

// TombstoneGrace returns for how long beyond TombstoneRetention unread tombstones stay, while there is space.
func (c *TopicConfig) TombstoneGrace() time.Duration {
	if !c.TombstonesWait || c.expiresQueues || !c.Cleanup.Compacts() {
		return 0
	}
	return readerGrace
}
