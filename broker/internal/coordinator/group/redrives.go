package group

import "github.com/teralog/teralog/wire"

// tracksLetters reports whether a group holds the progress of redrives in an existing dead-letter topic.
// That is the only trace of the discarded letters, so it must last as long as the topic.
func tracksLetters(cluster Cluster, name string, offsets map[wire.PartitionID]offset) bool {
	if !wire.IsDeadLetterTopic(name) {
		return false
	}
	_, tracks := offsets[wire.PartitionID{Topic: cluster.Topic(name).ID}]
	return tracks
}
