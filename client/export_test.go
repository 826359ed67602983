package client

// MinSessionPartitions is for tests that start brokers, which import this package.
const MinSessionPartitions = minSessionPartitions

// ActiveCursors counts the cursors that are outside the fetch sessions.
func ActiveCursors(x *Consumer) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.active)
}

var Detach = detach
