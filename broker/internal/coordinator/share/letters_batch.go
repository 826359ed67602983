package share

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/rules/handlertopic"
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
		} else if err := add(l, p.notice(l, topic, now)); err != nil {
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

// noticeFormat is how handlertopic.WaitingHeader names the key that waits behind a notice: the topic, partition, offset and hash.
const noticeFormat = "%s %d %d %x"

// notice stands in for a record that compaction, retention or a trim has deleted. It has no envelope,
// so a redrive holds it back.
func (p movePart) notice(l queue.Letter, topic string, now int64) wire.Record {
	r, partition := wire.Record{Time: now}, p.stream.id.Partition
	if l.Key != 0 {
		r.Headers = []wire.Header{{Key: []byte(handlertopic.WaitingHeader), Value: fmt.Appendf(nil, noticeFormat, topic, partition, l.Offset, l.Key)}}
	}
	if p.stream.isRedriven() {
		topic = "the retries of " + topic
	}
	switch {
	case l.Range:
		r.Value = fmt.Appendf(nil, "the records of one key from offset %d of %s/%d on were deleted while they waited", l.Offset, topic, partition)
	case l.Kind == state.Deleted:
		r.Value = fmt.Appendf(nil, "offset %d of %s/%d was deleted before a worker had finished it", l.Offset, topic, partition)
		if l.Reason != "" {
			r.Value = append(r.Value, "; "+l.Reason...)
		}
	default:
		r.Value = fmt.Appendf(nil, "offset %d of %s/%d was deleted before it could become a dead letter: %s", l.Offset, topic, partition, reasonOf(l))
	}
	if l.Key != 0 {
		r.Value = append(r.Value, "; the key waits until this notice is discarded"...)
	}
	return r
}

// A foundLetter is a letter or notice in the dead-letter topic.
type foundLetter struct {
	at, origin wire.Offset
	topic      string
	partition  int32
	key        uint64
}

func findLetters(batches []*queue.Batch) (found []foundLetter, _ error) {
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	visit := func(r *wire.Record) error {
		if e, ok := handlertopic.Open(*r); ok {
			found = append(found, foundLetter{r.Offset, e.Offset, e.Topic, e.Partition, queue.Hash(e.Key)})
		} else if len(r.Headers) == 1 && string(r.Headers[0].Key) == handlertopic.WaitingHeader {
			l := foundLetter{at: r.Offset}
			if _, err := fmt.Sscanf(string(r.Headers[0].Value), noticeFormat, &l.topic, &l.partition, &l.origin, &l.key); err == nil {
				found = append(found, l)
			}
		}
		return nil
	}
	for _, b := range batches {
		if b.Stored == nil {
			continue
		}
		if err := b.Stored.Records(&decoder, visit); err != nil {
			return nil, err
		}
	}
	return found, nil
}

func reasonOf(l queue.Letter) string {
	if l.Reason != "" {
		return l.Reason
	}
	switch l.Kind {
	case state.Rejected:
		return "rejected by the consumer"
	case state.ReleasedLast:
		return fmt.Sprintf("delivery limit reached: delivery %d was released", l.Deliveries)
	}
	return fmt.Sprintf("delivery limit reached: delivery %d was not acknowledged", l.Deliveries)
}
