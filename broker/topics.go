package broker

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// createTopic answers when the topic is durable in the metadata and its
// partitions stand on disk, so that what is sent next finds them.
func (b *Broker) createTopic(c *wire.Call) {
	var req wire.CreateTopicRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	if err := b.admitCreate(req.Partitions, req.ValidateOnly); err != nil {
		b.refuse(c, err)
		return
	}
	b.change(c, coord.CreateTopic{
		Request: req.Request, Name: req.Name, Partitions: req.Partitions, Replication: req.Replication,
		Settings: req.Settings, ValidateOnly: req.ValidateOnly,
	}, func(r coord.Result) wire.Message { return &wire.CreateTopicResponse{ID: r.Topic} })
}

// deleteTopic answers when the delete is durable in the metadata and no
// partition of the topic is served any more.
func (b *Broker) deleteTopic(c *wire.Call) {
	var req wire.DeleteTopicRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	b.change(c, coord.DeleteTopic{Request: req.Request, ID: req.ID},
		func(coord.Result) wire.Message { return &wire.DeleteTopicResponse{} })
}

// change has a command decided, makes its outcome true here and answers.
func (b *Broker) change(c *wire.Call, cmd coord.Command, response func(coord.Result) wire.Message) {
	c.DropBody()
	b.changeAs(b.caller(c), cmd, func(r coord.Result, err error) {
		if err != nil {
			b.refuse(c, err)
			return
		}
		c.Reply(response(r))
	})
}

const (
	// maxTopicChanges bounds the topics being created or deleted at once.
	maxTopicChanges = 256
	// leadersTimeout bounds the wait for other brokers to open a new topic.
	leadersTimeout = 5 * time.Second
)

// changeTopic is submit for a client's command on a topic. It also waits for
// the topic's leaders, so that the client's next request finds them ready.
func (b *Broker) changeTopic(cmd coord.Command, done func(coord.Result, error)) {
	if err := cmp.Or(b.checkTier(cmd), b.checkMirror(cmd)); err != nil {
		done(coord.Result{}, err)
		return
	}
	if b.topicChanges.Add(1) > maxTopicChanges {
		b.topicChanges.Add(-1)
		done(coord.Result{}, errChanges)
		return
	}
	b.submit(cmd, func(r coord.Result, err error) {
		var ids []wire.PartitionID
		image := b.Image()
		if t := image.TopicByID(r.Topic); t != nil && err == nil {
			ids = appendPartitionIDs(nil, t)
		}
		b.describePartitions(image, ids, leadersTimeout, func([]wire.PartitionDescription) {
			b.topicChanges.Add(-1)
			done(r, err)
		})
	})
}

func (b *Broker) initProducer(c *wire.Call) {
	var req wire.InitProducerRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	if err := b.protectedRefusal(); err != nil {
		b.refuse(c, err)
		return
	}
	b.coord.NextProducer(func(id wire.ProducerID, err error) {
		if err != nil {
			b.refuse(c, err)
			return
		}
		c.Reply(&wire.InitProducerResponse{Producer: id})
	})
}

// topicService serves metadata and topic administration.
func (b *Broker) topicService() (service, error) {
	return service{calls: map[wire.API]func(*wire.Call){
		wire.APIMetadata:       b.metadata,
		wire.APIInitProducer:   b.initProducer,
		wire.APICreateTopic:    b.createTopic,
		wire.APIDeleteTopic:    b.deleteTopic,
		wire.APIDescribeTopics: handle(b, b.describe),
		wire.APIRecovery:       handle(b, b.recovery),
	}}, nil
}
