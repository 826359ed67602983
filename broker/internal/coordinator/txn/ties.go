package txn

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxTies       = 128 // of a shard
	maxTiedTopics = 32  // a wider transaction ties AnyTopic

	// A shard has a record for each of its ties. No transactional id begins with tieKey.
	//
	//	tieKey, slot | tieTable.forgotten | topics |
	tieKey = 0
)

// AnyTopic stands for the topics of a Tie that are not known.
const AnyTopic wire.TopicID = 0

// A Tie is a set of topics that a committed transaction has changed together. Delayed records
// count as their target, and group offsets as coord.GroupsTopic.
type Tie struct {
	Topics []wire.TopicID // ascending
	Shard  int32
	Offset wire.Offset // at least that of every Mark which precedes such a commit
}

// A Mark is a moment in one shard. Only those with the same LossEpoch are comparable.
type Mark struct {
	LossEpoch wire.Epoch `json:",omitzero"`
	Offset    wire.Offset
}

// A tieTable has a shard's most recent ties. Each is written at most once between two marks.
type tieTable struct {
	slots     [maxTies]Tie
	forgotten wire.Offset // ties below it may be missing
	marked    wire.Offset // no Mark is beyond it
}

// Ties returns a shard's present mark, and the ties of its commits since an earlier one.
// It calls taken at once and, if that got no error, replicated once the mark is valid.
func (c *Coordinator) Ties(n int32, since Mark, taken func(Mark, []Tie, error), replicated func(error)) {
	c.shards.DoAt(n, func(m *machine) {
		if since.LossEpoch != m.lossEpoch {
			since.Offset = 0
		}
		m.ties.marked = m.shard.Append()
		m.shard.Commit(replicated)
		taken(Mark{m.lossEpoch, m.ties.marked}, m.ties.since(n, since.Offset), nil)
	}, func(err error) { taken(Mark{}, nil, err) })
}

func (t *tieTable) since(shard int32, from wire.Offset) (ties []Tie) {
	if t.forgotten > from {
		ties = append(ties, Tie{[]wire.TopicID{AnyTopic}, shard, t.forgotten - 1})
	}
	for _, tie := range t.slots {
		if tie.Topics != nil && tie.Offset >= from {
			ties = append(ties, Tie{tie.Topics, shard, tie.Offset})
		}
	}
	return ties
}

// note must precede the record of the commit, so that no log has that alone.
func (t *tieTable) note(s *shard.Shard, topics []wire.TopicID) {
	if topics == nil || t.forgotten > t.marked {
		return
	}
	slot := slices.IndexFunc(t.slots[:], func(tie Tie) bool { return slices.Equal(tie.Topics, topics) })
	if slot < 0 {
		slot = t.vacate()
	} else if t.slots[slot].Offset >= t.marked {
		return
	}
	value := appendTopics(wire.Append64(nil, t.forgotten), topics)
	t.slots[slot] = Tie{Topics: topics, Offset: s.Append(shard.Record{Key: []byte{tieKey, byte(slot)}, Value: value})}
}

// vacate returns a free slot, or else that of the oldest tie.
func (t *tieTable) vacate() (oldest int) {
	for i, tie := range t.slots {
		if tie.Topics == nil {
			return i
		}
		if tie.Offset < t.slots[oldest].Offset {
			oldest = i
		}
	}
	t.forgotten = max(t.forgotten, t.slots[oldest].Offset+1)
	return oldest
}

func isTie(r shard.Record) bool { return len(r.Key) == 2 && r.Key[0] == tieKey && r.Key[1] < maxTies }

func (t *tieTable) replay(offset wire.Offset, record shard.Record) error {
	r := wire.NewReader(record.Value)
	t.forgotten = max(t.forgotten, wire.Offset(r.I64()))
	t.slots[record.Key[1]] = Tie{Topics: readTopics(r), Offset: offset}
	return r.Finish()
}

// tiedTopics returns the Topics of the open transaction's tie, or nil if it makes none.
func (s *state) tiedTopics(delayTarget func(wire.TopicID) wire.TopicID) []wire.TopicID {
	topics := slices.Clone(s.targets)
	if mem.Mutant("schedules tie no topic") {
		topics = nil
	}
	for i, id := range s.partitions {
		if !isDelayShard(id) && (i == 0 || id.Topic != s.partitions[i-1].Topic) {
			topics = append(topics, id.Topic, delayTarget(id.Topic))
		}
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	switch {
	case len(topics) > maxTiedTopics || slices.Contains(topics, AnyTopic):
		return []wire.TopicID{AnyTopic}
	case len(topics) < 2:
		return nil
	}
	return topics
}

func isDelayShard(id wire.PartitionID) bool { return id.Topic == coord.DelaysTopic }

// addTarget notes for which topic a delay shard among ids has joined.
func (s *state) addTarget(ids []wire.PartitionID, target wire.TopicID) {
	if slices.ContainsFunc(ids, isDelayShard) && len(s.targets) <= maxTiedTopics && !slices.Contains(s.targets, target) {
		s.targets = append(s.targets, target)
	}
}

// hasTargets reports whether the record of s ends with its targets. One from before feature level 5 lacks them.
func (s *state) hasTargets() bool {
	return s.phase == wire.TxnOpen && slices.ContainsFunc(s.partitions, isDelayShard)
}

func appendTopics(b []byte, topics []wire.TopicID) []byte {
	b = wire.AppendCount(b, len(topics))
	for _, id := range topics {
		b = wire.Append64(b, id)
	}
	return b
}

func readTopics(r *wire.Reader) (topics []wire.TopicID) {
	for range r.Count(8) {
		topics = append(topics, wire.TopicID(r.U64()))
	}
	return topics
}
