package share

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/handlertopic"
	"github.com/teralog/teralog/wire"
)

// build returns the batch of a move, or TOO_LARGE if its letters do not fit one. It uses only what
// does not change during the move, so it may run outside the machine.
func (mv *move) build(builder *wire.Builder, now int64) (wire.Batch, error) {
	for _, part := range mv.parts {
		if err := part.addTo(builder, mv.topic, now); err != nil {
			return nil, err
		}
	}
	buf, err := builder.Build()
	if err != nil {
		return nil, err
	}
	defer buf.Release()
	return bytes.Clone(buf.B), nil
}

func (p movePart) addTo(builder *wire.Builder, topic string, now int64) error {
	partition := p.stream.id.Partition
	add := func(l queue.Letter, r wire.Record) error {
		if ok, _ := builder.Add(r.Time, r.Key, r.Value, r.Headers); !ok {
			return wire.Errorf(wire.CodeTooLarge, "the letter for offset %d of %s/%d does not fit its batch", l.Offset, topic, partition)
		}
		return nil
	}
	var picks []queue.Pick
	for _, l := range p.letters {
		if l.Batch != nil {
			picks = append(picks, l.Pick)
		} else if err := add(l, wire.Record{Time: now, Value: p.notice(l, topic)}); err != nil {
			return err
		}
	}
	present := slices.DeleteFunc(slices.Clone(p.letters), func(l queue.Letter) bool { return l.Batch == nil })
	return queue.Visit(picks, func(i int, r *wire.Record) error {
		l, e := present[i], handlertopic.Envelope{Record: *r}
		if p.stream.isRedriven() {
			e = queue.Open(*r)
		}
		e.Topic, e.Partition, e.Attempts, e.Reason = topic, partition, int(l.Deliveries), reasonOf(l)
		e.Due, e.Diverted = 0, false
		return add(l, e.Seal())
	})
}

// notice stands in for a record that compaction, retention or a trim has deleted. It has no envelope,
// so a redrive holds it back.
func (p movePart) notice(l queue.Letter, topic string) []byte {
	if p.stream.isRedriven() {
		topic = "the retries of " + topic
	}
	const format = "offset %d of %s/%d was deleted before it could become a dead letter: %s"
	return fmt.Appendf(nil, format, l.Offset, topic, p.stream.id.Partition, reasonOf(l))
}

func reasonOf(l queue.Letter) string {
	switch l.Kind {
	case state.Rejected:
		return "rejected by the consumer"
	case state.ReleasedLast:
		return fmt.Sprintf("delivery limit reached: delivery %d was released", l.Deliveries)
	}
	return fmt.Sprintf("delivery limit reached: delivery %d was not acknowledged", l.Deliveries)
}
