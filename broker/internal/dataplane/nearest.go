package dataplane

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

const (
	// maxFollowerLag is how far behind a follower may be when it is given a reader.
	maxFollowerLag = time.Second
	// replicaRecheck is how often a waiting reader checks that its replica may still
	// serve. The replica's event loop cannot tell it, since that may hang on its disk.
	replicaRecheck = time.Second
)

// servesNearby reports whether the metadata lets a follower serve the consumers of a rack.
func servesNearby(image *coord.Image, state *coord.Partition, node wire.NodeID, rack string) bool {
	b := image.Broker(node)
	return state != nil && state.Leader != node && state.Leader != wire.NoNode && state.InSync(node) &&
		b.Active() && b.Rack == rack && image.Demotion(node).IsZero()
}

// follower returns this broker's replica if it may serve a rack as a follower, or nil.
// Being in sync proves that its log is the leader's up to its own high watermark.
func (d *Plane) follower(image *coord.Image, id wire.PartitionID, rack string) *repl.Partition {
	if state := image.Partition(id); servesNearby(image, state, d.Node, rack) {
		return d.Replicas.Follower(id, state.LeaderEpoch)
	}
	return nil
}

// replica returns the leader or the follower that serves position i.
func (f *Fetch) replica(image *coord.Image, i int) (*repl.View, *repl.Partition, error) {
	q := &f.Positions[i]
	v, p, err := f.plane.Reader(partitionOf(*q))
	if err == nil || f.Rack == "" || wire.CodeOf(err) != wire.CodeNotLeader {
		return v, p, err
	}
	f.following = append(f.following, i)
	if p = f.plane.follower(image, partitionOf(*q), f.Rack); p == nil {
		return nil, nil, err
	}
	if v = f.plane.View(p); !followerHas(v, q) {
		return nil, nil, err
	}
	if mem.Mutant("follower serves uncommitted records") {
		v = new(*v)
		v.Committed = v.End
	}
	return v, p, nil
}

// followerHas reports whether q continues in a follower's local log. Only the leader
// may say that a position is truncated or out of range.
func followerHas(v *repl.View, q *wire.FetchPartition) bool {
	if checkEpoch(q.Epoch, v.Epoch) != nil || q.Offset < max(v.Start, v.Log.Start()) || q.Offset > v.End {
		return false
	}
	if q.LastEpoch == wire.NoEpoch || q.LastEpoch == v.Epoch {
		return true
	}
	epoch, end := v.Log.EpochEnd(q.LastEpoch)
	return epoch == q.LastEpoch && end >= q.Offset
}

// follows reports whether position i is for a follower.
func (l *located) follows(i int) bool {
	_, found := slices.BinarySearch(l.following, i)
	return found
}

// sendBack replaces a follower's failure by NOT_LEADER, unless it is a limit. It names
// the leader if the reader agrees on the epoch: some Kafka clients return only then.
func (f *Fetch) sendBack(i int) {
	q, r := f.Positions[i], &f.Results[i]
	if r.Code == wire.CodeQuota || r.Code == wire.CodeBusy {
		return
	}
	r.Code = wire.CodeNotLeader
	image := f.plane.Image()
	p := image.Partition(partitionOf(q))
	if p != nil && p.LeaderEpoch == q.Epoch && p.Leader != wire.NoNode && p.Leader != f.plane.Node && f.Referrals.reaches(image.Broker(p.Leader)) {
		r.Referred, r.Replica = true, p.Leader
	}
}

// refer sends position i, which is valid at this leader, to a follower in the reader's
// rack. It reports whether there is one.
func (f *Fetch) refer(image *coord.Image, i int, v *repl.View, now mem.Now) bool {
	q, r, self := f.Positions[i], &f.Results[i], image.Broker(f.plane.Node)
	if self == nil || self.Rack == f.Rack || q.Offset < v.Log.Start() || q.Offset > v.Committed {
		return false
	}
	state := image.Partition(partitionOf(q))
	for _, at := range f.partitions[i].AppendProgress(make([]repl.ReplicaProgress, 0, coord.DefaultReplication)) {
		if at.Start > q.Offset || at.End < q.Offset || at.Lag > maxFollowerLag || !servesNearby(image, state, at.Node, f.Rack) {
			continue
		}
		if !f.Referrals.reaches(image.Broker(at.Node)) {
			continue
		}
		if f.Referrals.allow(q, now.Mono) {
			r.Code, r.Referred, r.Replica, f.urgent = wire.CodeNotLeader, true, at.Node, true
		}
		break
	}
	return r.Referred
}

// commitReferrals records the referrals of a response that is now certain.
func (f *Fetch) commitReferrals() {
	count := &f.plane.count
	for i := range f.Results {
		switch r := &f.Results[i]; {
		case f.follows(i) && r.Code == wire.CodeNotLeader:
			count.sentBack.Add(1)
		case f.follows(i):
			count.followerBytes.Add(int64(r.Bytes))
		case r.Referred:
			count.referred.Add(1)
			f.Referrals.note(f.Positions[i])
		}
	}
}
