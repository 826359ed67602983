package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	sharedTopic      = "shared"
	sharedPartitions = 4
	memberGroup      = "workers"
)

// groups runs a consumer group whose members come, go, crash and stall, and groups
// that only store an offset. It checks that
//   - a partition has one owner per generation, and exactly one in the end;
//   - no member commits a partition once a later owner has heard of it;
//   - a fetch never misses an acknowledged commit, nor shows a refused one.
type groups struct {
	c        *cluster
	client   *client
	topic    wire.TopicID
	strategy wire.Strategy
	members  []*groupMember
	owners   [sharedPartitions]wire.GroupMember // the newest that a member has heard of
	offsets  []*storedOffset                    // memberGroup's first, by partition
	deleted  []string                           // groups whose offsets were deleted
	calls    int                                // in flight, other than heartbeats
}

// A storedOffset is the history of one group's offset in one partition. Each
// commit has the next number.
type storedOffset struct {
	group    string
	id       wire.PartitionID
	outcomes []wire.Code // by number; TIMEOUT while unknown
	acked    wire.Offset
	busy     bool
}

func newGroups(c *cluster) workload {
	return &groups{c: c, client: c.newClient(), strategy: wire.Strategy(c.Rand("groups").IntN(3))}
}

func (w *groups) start() {
	w.c.createTopic(sharedTopic, sharedPartitions, nil, func(id wire.TopicID) {
		w.topic = id
		w.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, w.run)
	})
}

func (w *groups) run() {
	for i := range int32(sharedPartitions + 8) {
		o := &storedOffset{group: memberGroup, id: wire.PartitionID{Topic: w.topic, Partition: i % sharedPartitions}, acked: -1}
		if i >= sharedPartitions {
			o.group = fmt.Sprint("bookmark-", i)
		}
		w.offsets = append(w.offsets, o)
	}
	for range 3 {
		w.addMember()
	}
	w.c.every("group lives", 600*time.Millisecond, w.runShortLived)
	random := w.c.Rand("groups")
	w.c.every("group members", 700*time.Millisecond, func() { w.members[random.IntN(len(w.members))].disturb() })
	w.c.every("group fetches", 100*time.Millisecond, func() { w.fetch(w.offsets[random.IntN(len(w.offsets))]) })
	w.c.every("group commits", 100*time.Millisecond, func() {
		w.members[random.IntN(len(w.members))].commit()
		if o := w.offsets[random.IntN(len(w.offsets))]; o.group != memberGroup && !o.busy {
			o.busy = true
			w.commit(w.client, wire.GroupMember{Group: o.group}, o, func(error) { o.busy = false })
		}
	})
}

func (w *groups) commit(cl *client, who wire.GroupMember, o *storedOffset, done func(error)) {
	n := wire.Offset(len(o.outcomes))
	o.outcomes = append(o.outcomes, wire.CodeTimeout)
	w.calls++
	req := &wire.OffsetCommitRequest{GroupMember: who, Offsets: counter(o.id, n),
		Order: wire.CommitOrder{Sender: 1, Sequence: uint64(n)}}
	cl.callLeader(w.c.shardOf(coord.GroupsTopic, o.group), req, new(wire.OffsetCommitResponse), func(err error) {
		w.calls--
		if o.outcomes[n] = wire.CodeOf(err); err == nil {
			o.acked = max(o.acked, n)
			w.c.Count("offset committed")
			w.maybeRepeat(req)
		}
		done(err)
	})
}

// maybeRepeat delivers an accepted commit again after later ones, like an attempt
// left in a connection that the client has given up.
func (w *groups) maybeRepeat(req *wire.OffsetCommitRequest) {
	if w.c.OneIn("late commit", 4) {
		w.c.After(w.c.Between("late commit", 0, 2*time.Second), func() {
			w.client.callLeader(w.c.shardOf(coord.GroupsTopic, req.Group), req, new(wire.OffsetCommitResponse), func(error) {})
		})
	}
}

// ask repeats a request until the coordinator gives a final response.
func (w *groups) ask(cl *client, group string, req, resp wire.Message, done func(error)) {
	w.calls++
	cl.askShard(coord.GroupsTopic, group, req, resp, func(err error) {
		w.calls--
		done(err)
	})
}

func (w *groups) fetch(o *storedOffset) {
	acked, resp := o.acked, new(wire.OffsetFetchResponse)
	w.ask(w.client, o.group, &wire.OffsetFetchRequest{Group: o.group, Partitions: []wire.PartitionID{o.id}}, resp, func(err error) {
		if w.c.expect(err); err != nil {
			return
		}
		switch n := counterIn(w.c, resp.Offsets[0]); {
		case n < acked:
			w.c.Violate("group %s has offset %d in partition %d, but %d was acknowledged", o.group, n, o.id.Partition, acked)
		case n >= 0 && o.outcomes[n].Definite():
			w.c.Violate("group %s has offset %d, which was refused with %v", o.group, n, o.outcomes[n])
		}
	})
}

func (w *groups) unsettled() string {
	var owned []int32
	for _, m := range w.members {
		if owned = append(owned, m.owned...); len(m.owned) == 0 || m.stalled {
			return "a member of the group is not consuming"
		}
	}
	if slices.Sort(owned); len(owned) != sharedPartitions || len(slices.Compact(owned)) != sharedPartitions {
		return "the group's partitions do not have one owner each"
	}
	if w.calls > 0 {
		return "group requests are in flight"
	}
	return ""
}

func (w *groups) check() {
	for _, o := range w.offsets {
		w.fetch(o)
	}
	for _, group := range w.deleted {
		w.checkDeleted(group)
	}
	w.c.settle(healTime, w.c.unsettled)
}
