package cut

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// scopeLifetime is how long a leader keeps a scope's topics without a cut that uses them.
const scopeLifetime = time.Hour

// A scope tells the leaders what a cut covers.
type scope struct {
	Topics []wire.TopicID // ascending
	Routes []delay.Route  // into those
	Groups []string       // patterns

	// Holes and Partial are those of the Request, for brokers of 0.7.0.
	Holes   bool  `json:",omitzero"`
	Partial bool  `json:",omitzero"`
	Base    Marks `json:",omitempty"`

	// The leader keeps the topics under ID. With From, they are those of an earlier ID, with Topics and without Removed.
	ID, From wire.UUID      `json:",omitzero"`
	Removed  []wire.TopicID `json:",omitempty"`
	// The leader reports its changes since these positions, and all of the topics in Unknown.
	Logs    peer.FeedPosition            `json:",omitzero"`
	Offsets map[int32]group.SnapshotMark `json:",omitempty"`
	Unknown []wire.TopicID               `json:",omitempty"`
}

// scopes holds the topics of a leader's recent cuts, the least recently used first.
type scopes []keptScope

type keptScope struct {
	id, from wire.UUID
	topics   Set
	usedAt   time.Duration
}

// resolve returns the topics of s, unless it refers to forgotten ones. It keeps those of s.From, since the cut may fail.
func (all *scopes) resolve(s scope, now time.Duration) (_ Set, known bool) {
	var from keptScope
	if s.From != (wire.UUID{}) {
		i := slices.IndexFunc(*all, func(k keptScope) bool { return k.id == s.From })
		if i < 0 {
			return Set{}, false
		}
		from = (*all)[i]
		*all = slices.DeleteFunc(*all, func(k keptScope) bool { return k.id == from.id || k.id == from.from || k.from == from.id })
		from.usedAt = now
		*all = append(*all, from)
	}
	topics := from.topics.Apply(SetChange{s.Topics, s.Removed})
	*all = append(*all, keptScope{s.ID, s.From, topics, now})
	for len(*all) > 2*maxRequests || len(*all) > 0 && now-(*all)[0].usedAt > scopeLifetime {
		*all = slices.Delete(*all, 0, 1)
	}
	return topics, true
}
