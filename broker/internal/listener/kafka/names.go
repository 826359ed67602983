package kafka

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// uuidPrefix turns a topic id into a UUID that Kafka does not reserve.
const uuidPrefix = "teralog:"

func topicUUID(id wire.TopicID) [16]byte {
	return [16]byte(binary.BigEndian.AppendUint64([]byte(uuidPrefix), uint64(id)))
}

// confirm brings the metadata up to date, once per request. Clients may take a
// missing topic as final, though another broker has just created it.
func (rq *request) confirm() error {
	rq.confirmed = true
	return rq.ops.Confirm()
}

// topic authorizes the request for a topic, whether or not it exists, and returns it.
func (rq *request) topic(name string) (*coord.Topic, error) {
	if err := rq.authorize(onTopic, name); err != nil {
		return nil, err
	}
	if t := rq.image().Topic(name); t != nil {
		return t, nil
	}
	if err := rq.confirm(); err != nil {
		return nil, err
	}
	return rq.topicIn(rq.image(), name)
}

func (rq *request) topicIn(image *coord.Image, name string) (*coord.Topic, error) {
	if t := image.Topic(name); t != nil {
		return t, nil
	}
	// The code stays that of a missing topic, which tools that look for these topics expect.
	if t := image.AnyTopic(name); kafkaconfig.IsInternalTopic(name) || t != nil && t.Internal() {
		rq.logUnserved("the internal topic " + name)
		return nil, wire.Errorf(wire.CodeUnknownTopic, "Teralog does not serve the internal topic %s", name)
	}
	return nil, wire.Errorf(wire.CodeUnknownTopic, "topic %.249q does not exist", name)
}

// invalidIfMisnamed is for the APIs in which Kafka tells an impossible name from an unknown one.
func invalidIfMisnamed(topic string, err error) error {
	if errors.Is(err, wire.CodeUnknownTopic) && !wire.ValidName(topic) {
		return errorf(protocol.InvalidTopic, "%.249q is not a valid topic name", topic)
	}
	return err
}

var errUnknownID = errorf(protocol.UnknownTopicID, "no topic has this id")

// errHiddenID replaces a denial, whose message would name the topic.
var errHiddenID = errorf(protocol.TopicAuthorizationFailed, "the client may not describe the topic with this id")

// topicName returns the name that a request gives directly or by UUID, if authorize accepts it.
func (rq *request) topicName(name string, id [16]byte, authorize func(name string) error) (string, error) {
	if name != "" || id == [16]byte{} {
		return name, authorize(name)
	}
	if err := rq.confirm(); err != nil {
		return "", err
	}
	t, err := rq.topicByUUID(id)
	if err != nil {
		return "", err
	}
	if authorize(t.Name) != nil {
		return "", errHiddenID
	}
	return t.Name, nil
}

// topicByUUID returns a topic without authorizing the request for it. Only an unknown
// id costs a metadata barrier.
func (rq *request) topicByUUID(uuid [16]byte) (*coord.Topic, error) {
	id := wire.TopicID(binary.BigEndian.Uint64(uuid[len(uuidPrefix):]))
	t := rq.image().TopicByID(id)
	if t == nil {
		if err := rq.confirm(); err != nil {
			return nil, err
		}
		t = rq.image().TopicByID(id)
	}
	if t == nil || t.Internal() || t.Trashed() || topicUUID(id) != uuid {
		return nil, errUnknownID
	}
	return t, nil
}

func (rq *request) partition(topic string, n int32) (wire.PartitionID, error) {
	t, err := rq.topic(topic)
	if err != nil {
		return wire.PartitionID{}, err
	}
	return rq.partitionOf(t, n)
}

func (rq *request) partitionOf(t *coord.Topic, n int32) (id wire.PartitionID, err error) {
	id = wire.PartitionID{Topic: t.ID, Partition: n}
	if n < 0 || int(n) >= len(t.Partitions) {
		if err = rq.confirm(); err == nil {
			_, err = rq.image().Resolve(id)
		}
	}
	return id, err
}

// partitionByUUID is partition for a topic that is given by id.
func (rq *request) partitionByUUID(uuid [16]byte, n int32) (wire.PartitionID, error) {
	t, err := rq.authorizedByUUID(uuid)
	if err != nil {
		return wire.PartitionID{}, err
	}
	return rq.partitionOf(t, n)
}

// authorizedByUUID is topic for a request that gives the topic's id.
func (rq *request) authorizedByUUID(uuid [16]byte) (*coord.Topic, error) {
	byID, err := rq.topicByUUID(uuid)
	if err != nil {
		return nil, err
	}
	t, err := rq.topic(byID.Name)
	if err == nil && t.ID != byID.ID { // recreated just now
		return nil, errUnknownID
	}
	return t, err
}

// eachPartition returns results in the shape of a request's topics. f fills in
// each one, or keeps the pointer to do so later.
func eachPartition[P, R any](topics []protocol.Topic[P], f func(topic string, p *P, result *R)) []protocol.Topic[R] {
	results := make([]protocol.Topic[R], len(topics))
	for i, t := range topics {
		results[i] = protocol.Topic[R]{Name: t.Name, Partitions: make([]R, len(t.Partitions))}
		for j := range t.Partitions {
			f(t.Name, &t.Partitions[j], &results[i].Partitions[j])
		}
	}
	return results
}

func millis(n int32) time.Duration { return time.Duration(n) * time.Millisecond }

// leaderEpoch converts a request's epoch, of which any negative one is unchecked.
func leaderEpoch(n int32) wire.Epoch { return max(wire.Epoch(n), wire.NoEpoch) }

// currentTopic is topic for a request that acts on the newest state.
func (rq *request) currentTopic(name string) (*coord.Topic, error) {
	if err := rq.confirm(); err != nil { // first, so that the newest ACLs apply
		return nil, err
	}
	image, err := rq.ops.Metadata(onTopic, name)
	if err != nil {
		return nil, err
	}
	return rq.topicIn(image, name)
}

// resolve returns a response with the errors of the partitions that do not
// exist, and the ids and results of those that do.
func (rq *request) resolve(topics []protocol.Topic[int32]) (out []protocol.Topic[protocol.PartitionCode], ids []wire.PartitionID, results []*protocol.PartitionCode, complete bool) {
	complete = true
	out = eachPartition(topics, func(topic string, partition *int32, r *protocol.PartitionCode) {
		id, err := rq.partition(topic, *partition)
		if r.Partition, r.Code = *partition, findErrors.code(err); err != nil {
			complete = false
		} else {
			ids, results = append(ids, id), append(results, r)
		}
	})
	return out, ids, results, complete
}
