package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// appendState appends, at feature level 1,
//
//	| next producer i64 | topics: count, topic … | deleted: count, topic … |
//	| requests: count, { id UUID | sum u32 | topic u64 | offset i64 } … |
//
// and at later levels
//
//	| the level, negated i64 | clusterState | requests |
//
// with topics in ascending order of their ids, and requests from the oldest to
// the newest. Equal images give equal bytes.
func appendState(dst []byte, i *Image) []byte {
	s := clusterState{slices.Collect(i.AllTopics()), i.DeletedTopics(), i.Brokers(), slices.Collect(cow.Values(i.tables))}
	if i.level >= clusterLevel {
		c := codec{out: wire.Append64(dst, -int64(i.level))}
		s.code(&c, i)
		dst = c.out
	} else {
		dst = appendTopics(appendTopics(wire.Append64(dst, i.nextProducer), s.topics), s.deleted)
	}
	dst = wire.AppendCount(dst, len(i.requests))
	for _, r := range i.requests {
		dst = wire.Append32(append(dst, r.id[:]...), r.sum)
		dst = wire.Append64(wire.Append64(dst, r.topic), r.offset)
	}
	return dst
}

// readState returns the image at a version. It takes nothing that a sequence
// of records could not have made.
func readState(r *wire.Reader, version wire.Offset) (*Image, error) {
	d := emptyImage.edit()
	d.version = version
	var s clusterState
	if err := s.read(r, &d.Image); err != nil {
		return nil, err
	}
	if d.nextProducer < 1 {
		r.Failf("next producer id %d", d.nextProducer)
	}
	if err := s.restore(d); err != nil {
		return nil, err
	}
	n := r.Count(36)
	if n > MaxRequests {
		r.Failf("%d requests, the limit is %d", n, MaxRequests)
	}
	for range n {
		req := request{r.UUID(), r.U32(), wire.TopicID(r.U64()), wire.Offset(r.I64())}
		if req.id == (wire.UUID{}) {
			r.Failf("a request has no id")
		}
		d.remember(req)
	}
	return &d.Image, r.Err()
}

// readTopics reads topics in ascending order of their ids.
func readTopics(r *wire.Reader) ([]*Topic, error) {
	var ts []*Topic
	for range r.Count(leastTopic) {
		t, err := readTopic(r)
		if err != nil {
			return nil, err
		}
		if len(ts) > 0 && ts[len(ts)-1].ID >= t.ID {
			r.Failf("topic id %d after %d", t.ID, ts[len(ts)-1].ID)
		}
		ts = append(ts, t)
	}
	return ts, r.Err()
}

func appendTopics(dst []byte, topics []*Topic) []byte {
	dst = wire.AppendCount(dst, len(topics))
	for _, t := range topics {
		dst = appendTopic(dst, t)
	}
	return dst
}

// A clusterState holds the maps of an image as lists.
type clusterState struct {
	topics, deleted []*Topic
	brokers         []*Broker
	tables          []*table
}

// code covers the lists and the plain fields of i.
func (s *clusterState) code(c *codec, i *Image) {
	codeInt(c, &i.nextProducer)
	codeInt(c, &i.itemVersion)
	codeList(c, &i.voters, codeInt)
	codeList(c, &i.retired, codeUUID)
	codeList(c, &s.brokers, codeBroker)
	codeList(c, &s.topics, codeTopic)
	codeList(c, &s.deleted, codeTopic)
	codeList(c, &s.tables, codeTable)
}

// read decodes the layout of any feature level.
func (s *clusterState) read(r *wire.Reader, i *Image) (err error) {
	switch first := r.I64(); {
	case first < -int64(MaxLevel):
		return fmt.Errorf("snapshot of feature level %d: %w", -first, storage.ErrNewer)
	case first <= -int64(clusterLevel):
		i.level = Level(-first)
		s.code(&codec{in: r}, i)
	default:
		i.nextProducer = wire.ProducerID(first)
		if s.topics, err = readTopics(r); err == nil {
			s.deleted, err = readTopics(r)
		}
		return err
	}
	err = r.Err()
	for _, topics := range [][]*Topic{s.topics, s.deleted} {
		for n := 0; n < len(topics) && err == nil; n++ {
			topics[n], err = topics[n].completed()
		}
	}
	return err
}

func (s *clusterState) restore(d *draft) error {
	for n, t := range slices.Concat(s.deleted, s.topics) {
		if err := (topicCreated{t}).replay(d); err != nil {
			return err
		}
		if n < len(s.deleted) {
			if d.deleteTopic(t); d.level >= clusterLevel {
				cow.Set(&d.deleted, t.ID, t) // with the holders that are left
			}
		}
	}
	for _, b := range s.brokers {
		cow.Set(&d.brokers, b.Node, b)
	}
	for _, t := range s.tables {
		cow.Set(&d.tables, t.name, t)
	}
	d.decodeDemotions()
	return d.applyDefaults()
}
