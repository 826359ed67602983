package client

import (
	"context"
	"time"

	"github.com/teralog/teralog/wire"
)

const keyHold, keyHoldUntil = "hold", "hold.until"

// A Hold keeps every record of a topic from retention, trims, compaction and deletion.
// A topic can have an open and a dated hold at once.
type Hold struct {
	Open  bool      // it lasts until ReleaseHold
	Until time.Time // the end of the dated hold; zero: none
}

// Active reports whether there is a hold of either kind.
func (h Hold) Active() bool { return h.Open || !h.Until.IsZero() }

// HoldOf returns the holds of a described topic.
func HoldOf(t wire.TopicDescription) (h Hold) {
	for _, s := range t.Settings {
		switch s.Key {
		case keyHold:
			h.Open = s.Value == "on"
		case keyHoldUntil:
			h.Until, _ = time.Parse(time.RFC3339, s.Value) // zero for "none"
		}
	}
	return h
}

// HoldTopic places an open hold on a topic or on @audit if until is zero, and otherwise a dated
// one. Nobody can end a dated hold early; a later call can only extend it. After TIMEOUT the hold
// may be stored but not yet in force, so repeat the call.
func (o Operator) HoldTopic(ctx context.Context, name string, until time.Time) error {
	s := wire.Setting{Key: keyHold, Value: "on"}
	if !until.IsZero() {
		s = wire.Setting{Key: keyHoldUntil, Value: until.UTC().Format(time.RFC3339Nano)}
	}
	return o.AlterTopic(ctx, name, TopicChange{Set: []wire.Setting{s}})
}

// ReleaseHold ends a topic's open hold, if it has one. A dated hold stays. A mirror's copy stays
// on hold until its mirror has seen that the source is not.
func (o Operator) ReleaseHold(ctx context.Context, name string) error {
	return o.AlterTopic(ctx, name, TopicChange{Unset: []string{keyHold}})
}
