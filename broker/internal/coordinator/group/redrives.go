package group

import "github.com/teralog/teralog/wire"

// tracksLetters reports whether g holds the progress of redrives in an existing dead-letter topic.
// That is the only trace of the discarded letters, so it must last as long as the topic.
func tracksLetters(g *group) bool {
	if !wire.IsDeadLetterTopic(g.name) {
		return false
	}
	_, tracks := g.offsets[wire.PartitionID{Topic: g.shard.config.Cluster.Topic(g.name).ID}]
	return tracks
}
