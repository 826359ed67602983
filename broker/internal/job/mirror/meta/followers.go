package meta

import (
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// FollowersTable holds, on a source, the role and version of other clusters' mirrors by "topic id/mirror@cluster".
//
//	| role u8 | the version of the mirror's record when it took that role i64 | its user |
const FollowersTable = "mirror.followers"

// SourceSubject is that of the statement with which a standby's receipt waits for its source.
const SourceSubject = "the mirror's source"

// ReadFollower decodes an item of FollowersTable.
func ReadFollower(item coord.Item) (topic wire.TopicID, mirror string, role wire.FollowerRole) {
	topic, mirror = SplitKey(item.Key)
	return topic, mirror, wire.FollowerRole(item.Value[0])
}

// FollowerUser returns the user who has registered an item of FollowersTable.
func FollowerUser(item coord.Item) string { return string(item.Value[9:]) }

// SameCluster reports whether two names of the form mirror@cluster have the same cluster.
func SameCluster(a, b string) bool {
	_, a, _ = strings.Cut(a, "@")
	_, b, _ = strings.Cut(b, "@")
	return a != "" && a == b
}

// OfferIsFull reports whether a source adds no further erasure to a response with that many, whose parts have that size.
func OfferIsFull(erasures, partBytes int) bool { return erasures >= 1000 || partBytes >= 2<<20 }
