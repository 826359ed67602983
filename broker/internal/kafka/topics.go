package kafka

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var errAssignment = errorf(protocol.InvalidReplicaAssignment, "the controller places replicas; move them afterwards with `teralog partition move`")

func (c *conn) submit(cmd coord.Command) error {
	_, err := await(c, func(done func(coord.Result, error)) { c.Admin.Submit(c.caller, cmd, done) })
	if errors.Is(err, wire.CodeNotLeader) { // an election; nothing was changed
		return errorf(protocol.NotController, "%s", message(err))
	}
	return err
}

// admitPartitions waits until n more partitions may be created.
func (c *conn) admitPartitions(n int32, validateOnly bool) error {
	for {
		if err := c.Admin.AdmitPartitions(n, validateOnly); !errors.Is(err, wire.CodeQuota) || !c.pauseWhileConnected(admission.RetryAfter(err)) {
			return err
		}
	}
}

func (c *conn) createTopics(req *protocol.CreateTopicsRequest) *protocol.CreateTopicsResponse {
	resp := new(protocol.CreateTopicsResponse)
	for _, q := range req.Topics {
		err := c.createTopic(&q, req.ValidateOnly)
		r := protocol.CreatedTopic{Name: q.Name, Code: adminErrors.code(err), Message: message(err), Partitions: q.Partitions, Replicas: q.Replicas}
		if t := c.Image().Topic(q.Name); t != nil && err == nil {
			r.ID, r.Partitions, r.Replicas = topicUUID(t.ID), int32(len(t.States)), int16(len(t.States[0].Replicas))
			for _, e := range topicConfigs(t) {
				r.Configs = append(r.Configs, protocol.CreatedConfig{Name: e.Name, Value: e.Value, Source: e.Source})
			}
		}
		resp.Topics = append(resp.Topics, r)
	}
	return resp
}

func (c *conn) createTopic(q *protocol.NewTopic, validateOnly bool) error {
	if err := c.caller.Authorize(wire.OpCreate, onTopic, q.Name); err != nil { // also for Metadata
		return err
	}
	if q.Partitions == -1 {
		q.Partitions = c.DefaultPartitions
	}
	settings, err := nativeSettings(q.Configs)
	switch brokers := len(c.Image().Brokers()); {
	case err != nil:
		return err
	case len(q.Assignments) > 0:
		return errAssignment
	case q.Partitions < 1 || q.Partitions > coord.MaxTopicPartitions:
		return errorf(protocol.InvalidPartitions, "a topic has 1 to %d partitions, not %d", coord.MaxTopicPartitions, q.Partitions)
	case q.Replicas == 0 || q.Replicas < -1 || int(q.Replicas) > brokers:
		return errorf(protocol.InvalidReplicationFactor, "replication factor %d is not between 1 and the number of brokers, %d", q.Replicas, brokers)
	}
	if err := c.admitPartitions(q.Partitions, validateOnly); err != nil {
		return err
	}
	return c.submit(coord.CreateTopic{
		Request: c.NewID(), Name: q.Name, Partitions: q.Partitions, Replication: max(q.Replicas, 0), Settings: settings, ValidateOnly: validateOnly,
	})
}

// currentTopic is topic for a request that acts on the newest state.
func (c *conn) currentTopic(name string) (*coord.Topic, error) {
	if err := c.confirm(); err != nil {
		return nil, err
	}
	return c.topic(name)
}

func (c *conn) deleteTopics(req *protocol.DeleteTopicsRequest) *protocol.DeleteTopicsResponse {
	for _, name := range req.Names {
		req.Topics = append(req.Topics, protocol.TopicRef{Name: name})
	}
	resp := new(protocol.DeleteTopicsResponse)
	for _, q := range req.Topics {
		err := c.deleteTopic(q)
		resp.Topics = append(resp.Topics, protocol.DeletedTopic{Name: q.Name, ID: q.ID, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

func (c *conn) deleteTopic(q protocol.TopicRef) error {
	name, err := c.topicName(q.Name, q.ID)
	if err != nil {
		return err
	}
	t, err := c.currentTopic(name)
	if err != nil {
		return err
	}
	if q.Name == "" && topicUUID(t.ID) != q.ID { // recreated just now
		return errUnknownID
	}
	return c.submit(coord.DeleteTopic{Request: c.NewID(), ID: t.ID})
}

func (c *conn) createPartitions(req *protocol.CreatePartitionsRequest) *protocol.CreatePartitionsResponse {
	resp := new(protocol.CreatePartitionsResponse)
	for _, q := range req.Topics {
		err := c.growTopic(q, req.ValidateOnly)
		resp.Topics = append(resp.Topics, protocol.TopicResult{Name: q.Name, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

func (c *conn) growTopic(q protocol.TopicGrowth, validateOnly bool) error {
	t, err := c.currentTopic(q.Name)
	if err != nil {
		return err
	}
	have := int32(len(t.Partitions))
	switch {
	case len(q.Assignments) > 0:
		return errAssignment
	case q.Total <= have || q.Total > coord.MaxTopicPartitions:
		return errorf(protocol.InvalidPartitions, "the topic has %d partitions; the new total must be higher, and at most %d", have, coord.MaxTopicPartitions)
	}
	if err := c.admitPartitions(q.Total-have, validateOnly); err != nil {
		return err
	}
	return c.submit(coord.AddPartitions{Request: c.NewID(), ID: t.ID, Total: q.Total, ValidateOnly: validateOnly})
}
