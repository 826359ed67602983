package group

import (
	"math"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// An unused group outlasts its retention while its expiry would make it skip or repeat records.

// A keep is what the last lag sample says of that. The zero value stands for no sample.
type keep struct {
	sampled bool
	until   int64              // in stamp-clock milliseconds
	lost    []wire.PartitionID // where unfinished records of a queue may have left the log
	ending  bool               // the queue has expired but for their notices, which are no sign of life
}

// kept reports whether g must stay for its position, or has yet to learn that.
func (g *group) kept() bool {
	// An operator who has set group-retention gets it for consumer groups.
	applies := g.isShare() || g.shard.config.Retention == DefaultRetention && !wire.IsDeadLetterTopic(g.name)
	return applies && (!g.keep.sampled || g.shard.Now().Wall < g.keep.until)
}

// sampleKeep takes a lag sample.
func (g *group) sampleKeep(sample []wire.GroupPartition) {
	image := g.shard.config.Image()
	g.keep = keep{sampled: true, ending: g.keep.ending}
	for _, p := range sample {
		if g.isShare() && p.Offset >= 0 && (p.Offset < p.Start || p.Code != wire.CodeOK) && !wire.IsRetryTopic(p.Topic) {
			g.keep.lost = append(g.keep.lost, p.ID)
		}
		if g.keep.until < math.MaxInt64 {
			g.keep.until = max(g.keep.until, g.keepFor(p, image.TopicByID(p.ID.Topic)))
		}
	}
}

// awaitsNotices reports whether g is a queue that must leave notices before it expires, and asks the leaders for them.
func (g *group) awaitsNotices() bool {
	image := g.shard.config.Image()
	share, ok := g.kind.(*shareGroup)
	if !ok || image.Level() < feature.SafeTopicDefaults || !SettingsOf(image, g.name).Share().DeadLetters {
		return false
	}
	g.keep.ending = true
	return share.remindLeaders(g.keep.lost)
}

// keepFor returns until when g must stay for one partition of t, which may be nil.
func (g *group) keepFor(p wire.GroupPartition, t *coord.Topic) int64 {
	switch {
	case p.Offset < 0:
		return 0
	case p.Code != wire.CodeOK:
		return math.MaxInt64
	case g.isShare():
		idleRetries := wire.IsRetryTopic(p.Topic) && p.Records == 0 // it is trimmed as it is read
		if g.offsets[p.ID].shareState().Next >= p.Start && !idleRetries {
			return math.MaxInt64
		}
	case t == nil || p.Records == 0 || p.Offset < p.Start:
	case t.Config.RetentionGrace() > 0:
		return math.MaxInt64 // retention ends it
	case t.Config.TombstoneGrace() > 0:
		return g.shard.Now().Wall - p.Millis + (t.Config.TombstoneRetention + t.Config.TombstoneGrace()).Milliseconds()
	}
	return 0
}
