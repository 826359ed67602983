package backlog

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	// From half of the limit on, producers get the rate that would use up the rest in horizon.
	horizon = 2 * time.Second
	// The rate falls no further in the last sixteenth, or the limit would never be reached.
	minHeadroomShare = 16
	// maxPause bounds the wait after a batch that is large for its limit.
	maxPause = time.Second
)

// A level is the largest backlog among a topic's groups.
type level struct {
	group string
	bytes int64
}

// A reading is what a round has found.
type reading struct {
	all     level
	stable  level // without what lies behind open transactions
	leaders int64 // brokers that admit writes to the topic; 0: no round has ended
	partial bool  // some leader has not reported
}

// An offer is a batch as a gate sees it.
type offer struct {
	bytes         int64
	retries       bool // its producer will learn of a refusal
	transactional bool
	open          bool // its transaction has records in the partition
}

// A verdict is a gate's decision. The zero value admits the batch.
type verdict struct {
	wait time.Duration
	full bool // the backlog has reached the limit
	level
}

// A gate admits one broker's writes to a topic. It has no lock and no clock.
type gate struct {
	reading
	admitted int64         // bytes, ever
	measured int64         // the part of admitted that reading covers
	paidAt   time.Duration // when the slowed batches so far will have had their time
}

// admit decides on a batch, and counts it unless it must wait.
func (g *gate) admit(o offer, limit int64, now time.Duration) verdict {
	unseen := (g.admitted - g.measured) * g.leaders
	// A read_committed group cannot pass an open transaction. If what lies behind
	// one counted against transactions, each would wait for the other.
	binding := g.all
	if o.transactional {
		binding = g.stable
	}
	headroom := limit - g.all.bytes - unseen
	switch {
	case o.open:
	case binding.bytes+unseen >= limit && (o.retries || binding.bytes >= limit):
		return verdict{limitedRound, binding.bytes >= limit, binding}
	case headroom > limit/2 && !g.partial || !o.retries:
	case g.paidAt > now+limitedRound: // a round's bytes may come at once
		return verdict{wait: g.paidAt - now, level: g.all}
	default:
		share := float64(o.bytes*g.leaders) / float64(max(headroom, limit/minHeadroomShare))
		g.paidAt = max(g.paidAt, now) + time.Duration(min(share*float64(horizon), float64(maxPause)))
	}
	g.admitted += o.bytes
	return verdict{}
}

// refusal returns the producer's error. The group comes first, since the Kafka listener shortens messages.
func (v verdict) refusal(t *coord.Topic) error {
	outcome := "slowed as the backlog nears"
	if v.full {
		outcome = "refused until the backlog is below"
	}
	message := fmt.Sprintf("group %q is behind: writes to %s are %s backlog.bytes=%s",
		v.group, t.Name, outcome, units.FormatSize(t.Config.BacklogBytes))
	return &wire.Error{Code: wire.CodeBusy, Message: message, RetryAfter: v.wait}
}
