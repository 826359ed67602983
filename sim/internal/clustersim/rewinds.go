package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// rewinds appends to a default topic, and commits the end of each record for a group
// of its own, mostly without a leader epoch. Whatever a blackout takes, no group's offset may
// pass a record that was written later, or fall before its own record if that remains.
type rewinds struct {
	c      *cluster
	client *client
	id     wire.PartitionID
	marks  []rewindMark
	busy   bool
}

type rewindMark struct {
	group string
	at    commit
}

func newRewinds(c *cluster) workload { return &rewinds{c: c, client: c.newClient()} }

func (w *rewinds) start() {
	w.c.createTopic("inputs", 1, nil, func(topic wire.TopicID) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, func() {
			w.id.Topic = topic
			w.c.every("rewinds", 300*time.Millisecond, w.write)
		})
	})
}

func (w *rewinds) write() {
	if w.busy {
		return
	}
	w.busy = true
	batch := w.c.keyedBatch(wire.BuilderOptions{Topic: w.id.Topic}, []byte("input"))
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}
	resp := new(wire.ProduceResponse)
	w.client.callLeader(w.id, req, resp, func(err error) {
		w.busy = err == nil && resp.Results[0].Code == wire.CodeOK
		if w.busy {
			w.commit(commit{resp.Results[0].Base + 1, resp.Results[0].Epoch})
		}
	})
}

func (w *rewinds) commit(at commit) {
	group := fmt.Sprint("reader-", at.epoch, "-", at.end)
	req := &wire.OffsetCommitRequest{
		GroupMember: wire.GroupMember{Group: group},
		Offsets:     []wire.GroupOffset{{ID: w.id, Offset: at.end, Epoch: wire.NoEpoch}},
	}
	if w.epochIsNews(at.epoch) {
		req.Offsets[0].Epoch = at.epoch
	}
	w.client.callLeader(w.c.shardOf(coord.GroupsTopic, group), req, new(wire.OffsetCommitResponse), func(err error) {
		w.busy = false
		if err == nil && w.c.image.Partition(w.id).LeaderEpoch == at.epoch { // else it is a seek in a newer log
			w.marks = append(w.marks, rewindMark{group, at})
		}
	})
}

// epochIsNews reports whether a coordinator could learn of the epoch only from the commit.
func (w *rewinds) epochIsNews(epoch wire.Epoch) bool {
	return slices.ContainsFunc(w.c.nodes, func(n *node) bool {
		if n.process == nil || !n.process.ready {
			return false
		}
		p := n.process.b.Image().Partition(w.id)
		return p == nil || p.LeaderEpoch < epoch
	})
}

func (w *rewinds) unsettled() string {
	if w.id.Topic == 0 || w.busy {
		return "an input is being written"
	}
	return ""
}

func (w *rewinds) check() {
	c, log := w.c, w.c.logs.readLog(w.id)
	for _, m := range w.marks {
		var kept wire.Offset
		for _, b := range log {
			if b.LeaderEpoch() <= m.at.epoch {
				kept = min(b.NextOffset(), m.at.end)
			}
		}
		switch got := w.fetch(m.group); {
		case got > kept:
			c.Violate("group %s is at offset %d, and skips the new records from %d on", m.group, got, kept)
		case got < kept && (kept == m.at.end || !w.reportedLost(commit{got + 1, m.at.epoch})):
			c.Violate("group %s has returned to offset %d, which was not lost", m.group, got)
		case got < m.at.end:
			c.Count("group offset rewound")
		}
	}
}

func (w *rewinds) reportedLost(at commit) bool {
	p := w.c.image.Partition(w.id)
	return w.c.losses.mayHaveLost(w.id, at) || at.epoch < p.LossEpoch && p.LossOffset >= 0 && at.end > p.LossOffset
}

func (w *rewinds) fetch(group string) (offset wire.Offset) {
	req := &wire.OffsetFetchRequest{Group: group, Partitions: []wire.PartitionID{w.id}}
	resp := new(wire.OffsetFetchResponse)
	w.c.await("the offset of "+group+" is being read", func(done func()) {
		w.client.askShard(coord.GroupsTopic, group, req, resp, func(err error) {
			w.c.expect(err)
			if err == nil {
				offset = resp.Offsets[0].Offset
			}
			done()
		})
	})
	return offset
}

// counter returns a commit that stores n, which is no position in the log. A loss
// lowers such an offset, so the metadata repeats it.
func counter(id wire.PartitionID, n wire.Offset) []wire.GroupOffset {
	return []wire.GroupOffset{{ID: id, Offset: n, Epoch: wire.NoEpoch, Metadata: fmt.Sprint(int64(n))}}
}

// counterIn returns what counter has stored, or else the plain offset.
func counterIn(c *cluster, o wire.FetchedOffset) wire.Offset {
	var n int64
	if _, err := fmt.Sscan(o.Metadata, &n); err != nil {
		return o.Offset
	}
	if p := c.image.Partition(o.ID); o.Offset != wire.Offset(n) && p.LossEpoch == 0 && c.image.ImportEpoch(o.ID.Topic) == 0 {
		c.Violate("%s: offset %d was committed, and is %d without a loss", c.name(o.ID), n, o.Offset)
	}
	return wire.Offset(n)
}
