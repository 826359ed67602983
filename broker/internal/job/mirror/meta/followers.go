package meta

import (
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// FollowersTable holds, on a source, a Follower by "topic id/mirror@cluster". An item outlasts its topic, as the mirror's copy does.
//
//	| role u8 | record i64 | created uuid | topic's name string | user |
const FollowersTable = "mirror.followers"

// SourceSubject is that of the statement with which a standby's receipt waits for its source.
const SourceSubject = "the mirror's source"

// A Follower is the registration of another cluster's mirror for one topic.
type Follower struct {
	Topic     wire.TopicID
	TopicName string
	Mirror    string
	Created   wire.UUID // the ID of its Record
	Role      wire.FollowerRole
	Record    int64  // the version of the mirror's record when it took that role
	User      string // who has registered it
}

// ReadFollower decodes an item of FollowersTable.
func ReadFollower(item coord.Item) (f Follower) {
	r := wire.NewReader(item.Value)
	f.Topic, f.Mirror = SplitKey(item.Key)
	f.Role, f.Record, f.Created, f.TopicName = wire.FollowerRole(r.U8()), r.I64(), r.UUID(), r.String()
	f.User = string(item.Value[len(item.Value)-r.Left():])
	return f
}

// Op stores f unconditionally.
func (f Follower) Op() coord.Op {
	value := wire.AppendString(append(wire.Append64([]byte{byte(f.Role)}, f.Record), f.Created[:]...), f.TopicName)
	return coord.Op{Table: FollowersTable, Key: TopicPrefix(f.Topic) + f.Mirror, Value: append(value, f.User...)}
}

// SameCluster reports whether two names of the form mirror@cluster have the same cluster.
func SameCluster(a, b string) bool {
	_, a, _ = strings.Cut(a, "@")
	_, b, _ = strings.Cut(b, "@")
	return a != "" && a == b
}

// OfferIsFull reports whether a source adds no further erasure to a response with that many, whose parts have that size.
func OfferIsFull(erasures, partBytes int) bool { return erasures >= 1000 || partBytes >= 2<<20 }
