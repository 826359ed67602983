package fetch

import (
	"time"
)

const (
	minFetchBytes = 16 << 10
	// slowFetch is well below the timeouts of a session and of the transport.
	slowFetch = time.Second
)

// A fetchLimit sizes responses to the bandwidth of a link. A response that outlasts
// the transport's timeout is discarded, so with a fixed size a follower on a slow
// link would never advance. The zero value allows maxFetchBytes.
type fetchLimit struct{ reduction int }

func (l fetchLimit) bytes() int { return maxFetchBytes - l.reduction }

func (l *fetchLimit) set(n int) {
	l.reduction = maxFetchBytes - min(max(n, minFetchBytes), maxFetchBytes)
}

// received notes a response with n bytes of records.
func (l *fetchLimit) received(n int, took time.Duration) {
	switch {
	case took < slowFetch/2 && n > 0:
		l.set(2 * l.bytes())
	case took > slowFetch && n > 0:
		l.set(int(int64(n) * int64(slowFetch) / int64(took)))
	}
}

// failed notes a request that got no response.
func (l *fetchLimit) failed(took time.Duration) {
	if took > slowFetch {
		l.set(l.bytes() / 16)
	}
}
