package backup

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A cutter takes a broker's part of a cut. Its fields belong to its queue.
type cutter struct {
	s     *Service
	queue *work.Queue
	token wire.UUID
	led   []ledPartition

	snapshot []byte // of the mirrors' cuts, while the driver reads it
}

type ledPartition struct {
	repo.Position
	topic   *coord.Topic
	replica *repl.Partition
}

// included yields the topics of a backup.
func included(image *coord.Image) iter.Seq[*coord.Topic] {
	return func(yield func(*coord.Topic) bool) {
		for t := range image.AllTopics() {
			if !t.Trashed() && t.ID != coord.MirrorsTopic && !yield(t) { // mirrors are not restored
				return
			}
		}
	}
}

func (c *cutter) serve(order cutOrder, respond func(report, error)) {
	done := func(err error) { respond(report{}, err) }
	if _, first := order.(surveyOrder); !first && order.token() != c.token {
		done(errStale)
		return
	}
	switch o := order.(type) {
	case surveyOrder:
		done(c.survey(o))
	case holdOrder:
		c.eachHolder(done, func(h Holder, n int32, done func(error)) { h.Hold(n, o.Token, min(o.Limit, maxHold), done) })
	case markGroupsOrder:
		done(c.mark(coord.GroupsTopic))
	case markDelaysOrder:
		done(c.mark(coord.DelaysTopic))
	case markTopicsOrder:
		done(c.mark(wire.FirstUserTopic))
	case releaseOrder:
		c.eachHolder(done, func(h Holder, n int32, done func(error)) { h.Release(n, o.Token, done) })
	case pauseOrder:
		c.s.Mirrors.Pause(o.Token, done)
	case pageOrder:
		c.serveSnapshot(o, respond)
	case collectOrder:
		respond(c.collect())
	}
}

// survey notes the partitions led here and their starts. These precede the cut, so no
// trim that rests on a later commit can have moved them.
func (c *cutter) survey(o surveyOrder) error {
	c.token, c.led, c.snapshot = wire.UUID{}, nil, nil
	if j := &c.s.state().Job; j.Job.Job != o.Job || j.Phase != cutting {
		return errStale
	}
	c.s.pinRetention()
	image := c.s.Node.Image()
	for t := range included(image) {
		for n, state := range t.States {
			if state.Leader != c.s.Node.ID() {
				continue
			}
			id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
			p := ledPartition{repo.Position{ID: id, Epoch: state.LeaderEpoch}, t, c.s.Node.Set().Replica(id)}
			v, err := p.view()
			if err != nil {
				return err
			}
			if open := v.Log.OpenTxns(); len(open) > 0 && v.Log.EpochBefore(open[0].First+1) < state.LossEpoch {
				return waiting("%s/%d may have lost the marker of a committed transaction", t.Name, n)
			}
			p.Start, p.Lineage = c.s.Data.View(p.replica).Start, lineage(image, t, id, v)
			c.led = append(c.led, p)
		}
	}
	c.token = o.Token
	return nil
}

// rewritten returns the newest leader epoch that gave up committed records.
func rewritten(image *coord.Image, id wire.PartitionID) wire.Epoch {
	failback, _ := image.Rewind(id)
	return max(failback, image.Partition(id).LossEpoch)
}

// lineage changes whenever an offset may have come to hold something else. Old chunks of
// a compacted log could bring back a key whose tombstone has expired since, and each
// replica compacts by itself.
func lineage(image *coord.Image, t *coord.Topic, id wire.PartitionID, v *repl.View) uint64 {
	b := wire.Append32(nil, rewritten(image, id))
	if t.Config.Cleanup.Compacts() || v.Log.Cleaned() > v.Start {
		b = wire.Append64(wire.Append32(b, v.Epoch), v.Log.Cleaned())
	}
	sum := sha256.Sum256(b)
	return binary.LittleEndian.Uint64(sum[:])
}

func (p *ledPartition) view() (*repl.View, error) {
	if p.replica != nil {
		if v := p.replica.View(); v.Err == nil && v.Ready() && v.Epoch == p.Epoch {
			return v, nil
		}
	}
	return nil, waiting("the leader of %s/%d is not ready", p.topic.Name, p.ID.Partition)
}

func (c *cutter) eachHolder(done func(error), f func(h Holder, shard int32, done func(error))) {
	var shards []wire.PartitionID
	for _, p := range c.led {
		if c.s.Holders[p.ID.Topic] != nil && !mem.Mutant("backup skips the cut") {
			shards = append(shards, p.ID)
		}
	}
	errs := make([]error, len(shards))
	finished := work.Countdown(len(shards)+1, func() { done(cmp.Or(errs...)) })
	for i, id := range shards {
		f(c.s.Holders[id.Topic], id.Partition, func(err error) {
			errs[i] = err
			finished()
		})
	}
	finished()
}

// markedWith returns the topic that stands for the round in which a topic's ends are noted.
func markedWith(topic wire.TopicID) wire.TopicID {
	switch {
	case topic == coord.DelaysTopic && mem.Mutant("delays cut with the groups"):
		return coord.GroupsTopic
	case topic == coord.GroupsTopic, topic == coord.DelaysTopic:
		return topic
	}
	return wire.FirstUserTopic
}

// mark notes the ends of the topics of one round. It takes the log end and
// not the high watermark, since acks=1 acknowledges the records between them.
func (c *cutter) mark(round wire.TopicID) error {
	for i := range c.led {
		if p := &c.led[i]; markedWith(p.ID.Topic) == round {
			v, err := p.view()
			if err != nil {
				return err
			}
			p.Stable, p.End = v.Stable, v.End
		}
	}
	return nil
}

// collect returns the positions once they are committed, and a problem until then.
func (c *cutter) collect() (r report, _ error) {
	for _, p := range c.led {
		v, err := p.view()
		if err != nil {
			return r, err
		}
		if v.Committed < p.End {
			return report{Problem: fmt.Sprintf("%s/%d has records that are not replicated", p.topic.Name, p.ID.Partition)}, nil
		}
		if p.topic.Config.Mirror == coord.MirrorTarget {
			p.End = v.Committed // the mirror's cut was read after the mark, and may be beyond it
		}
		if p.ID.Topic == coord.TransactionsTopic {
			p.Start, p.Stable, p.End = 0, 0, 0 // every transaction has ended or will be aborted
		}
		r.Positions = p.Append(r.Positions)
	}
	return r, nil
}
