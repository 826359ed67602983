package ops

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backlog"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var kafkaAlterConfigs = keys{protocol.AlterConfigs, protocol.IncrementalAlterConfigs}

var alterTopic = via(brokers, (*admin.Service).AlterTopic)

const settingsNote = "`alter` on the cluster to set `audit`, `audit.flush`, `owner`, `pool`, `priority`, a hold or a quota; " +
	"[more](../develop/delays.md#rights) for a delay topic"

var topicOps = []*Operation{
	{Name: "topic.list", Open: true, HTTP: routes{"/api/topics", "/api/dead-letter-topics"}},
	{Name: "topic.locate", Needs: Rights{Topic: describe}, Kafka: keys{protocol.Metadata},
		native: byListener(wire.APIMetadata), check: on(checkMetadata)},
	{Name: "topic.describe", Needs: Rights{Topic: describe},
		Kafka: keys{protocol.DescribeTopicPartitions}, HTTP: routes{"/api/partitions", "/api/topic-groups"},
		native: via(topics, (*admin.Topics).Describe), check: on(checkDescribeTopics)},
	{Name: "topic.settings", Needs: Rights{Topic: describeConfigs}, Kafka: keys{protocol.DescribeConfigs}},
	{Name: "topic.backlogs", Needs: Rights{Topic: describe},
		native: via(backlogs, (*backlog.Service).Explain), check: on(checkBacklogs)},
	{Name: "topic.batches", Needs: Rights{Topic: describe}, native: via(logs, (*admin.Logs).RecentBatches),
		check: on(func(c *check, r *wire.RecentBatchesRequest) { c.need(topic, r.Topic) })},
	{Name: "tier.describe", Needs: Rights{Topic: describe}, native: via(logs, (*admin.Logs).DescribeTier),
		check: on(func(c *check, r *wire.DescribeTierRequest) { c.need(topic, r.Topic) })},

	{Name: "topic.create", Needs: Rights{Topic: create}, Note: settingsNote, Audit: "topic.create",
		Kafka: keys{protocol.CreateTopics}, HTTP: routes{"POST /api/topics"}, native: handle(createTopic),
		check: on(func(c *check, r *wire.CreateTopicRequest) { c.need(topic, r.Name) }), command: on(checkCreation)},
	{Name: "topic.alter", Needs: Rights{Topic: alterConfigs}, Audit: "topic.alter",
		Note:  "`alter` to change its replicas; " + settingsNote,
		Kafka: kafkaAlterConfigs, HTTP: routes{"POST /api/topics/alter"},
		native: alterTopic, actions: []any{wire.TopicConfigure}, check: on(checkAlterTopic), command: on(checkSettings)},
	{Name: "topic.add-partitions", Needs: Rights{Topic: alter}, Audit: "topic.add-partitions",
		Kafka: keys{protocol.CreatePartitions}, HTTP: routes{"POST /api/topics/alter"},
		native: alterTopic, actions: []any{wire.TopicAddPartitions}, check: on(checkAlterTopic),
		command: on(func(c *check, cmd coord.AddPartitions) {
			c.changeTopic(cmd.ID, "partitions=%d%s", cmd.Total, formatPlacement(cmd.Placement))
		})},
	{Name: "topic.defaults", Needs: Rights{Cluster: alterConfigs}, Audit: "topic.defaults",
		Kafka: kafkaAlterConfigs, native: alterTopic, actions: []any{wire.TopicSetDefaults},
		command: on(func(c *check, cmd coord.AlterDefaults) {
			c.audit(cluster, "", "%s", formatSettings(0, cmd.Set, cmd.Unset))
		})},
	{Name: "topic.delete", Needs: Rights{Topic: remove}, Note: deletionNote + "; [`delete` on the cluster](#rights) covers the topic", Audit: "topic.delete",
		Kafka: keys{protocol.DeleteTopics}, native: handle(deleteTopic), check: checkedLater,
		command: on(checkDeletion)},
	{Name: "topic.undelete", Needs: Rights{Topic: remove}, Audit: "topic.undelete",
		native: alterTopic, actions: []any{wire.TopicUndelete}, check: on(checkAlterTopic),
		command: on(func(c *check, cmd coord.UndeleteTopic) { c.changeTrash(cmd.Name) })},
	{Name: "topic.purge", Needs: Rights{Topic: remove}, Note: deletionNote, Audit: "topic.purge",
		native: alterTopic, actions: []any{wire.TopicPurge}, check: on(checkAlterTopic),
		command: on(checkTrashPurge)},
	// A restore can expose another cluster's data.
	{Name: "topic.restore", Needs: Rights{Cluster: alter}, Audit: "topic.restore",
		native: via(logs, (*admin.Logs).RestoreTopic),
		command: on(func(c *check, cmd coord.RestoreTopic) {
			c.audit(topic, cmd.Topic.Name, "partitions=%d", cmd.Topic.Partitions)
		})},

	{Name: "topic.trim", Needs: Rights{Topic: remove}, Audit: "topic.trim", Kafka: keys{protocol.DeleteRecords},
		native: handle(trim), check: on(checkTrim)},
	{Name: "topic.compact", Needs: Rights{Topic: alter}, Audit: "topic.compact",
		native: via(logs, (*admin.Logs).Compact), check: on(checkCompact)},
	{Name: "topic.purge-trimmed", Needs: Rights{Topic: remove}, Audit: "topic.purge-trimmed",
		native: via(logs, (*admin.Logs).Purge), check: on(checkPurge)},
}

// checkMetadata omits hidden topics from a listing. One that is asked for by name is
// denied whether or not it exists.
func checkMetadata(c *check, req *wire.MetadataRequest) {
	filter(c, func(r *wire.MetadataResponse) {
		r.Topics = slices.DeleteFunc(r.Topics, func(t wire.TopicMeta) bool { return req.All && c.hides(topic, t.Name) })
		for i, t := range r.Topics {
			if c.op.Needs.Authorize(c.who, topic, t.Name) != nil {
				r.Topics[i] = wire.TopicMeta{Name: t.Name, Code: wire.CodeDenied}
			}
		}
	})
}

func checkDescribeTopics(c *check, req *wire.DescribeTopicsRequest) {
	for _, name := range req.Topics {
		if t := c.image.AnyTopic(name); t != nil && t.Internal() {
			c.also(describe, cluster, "")
		} else {
			c.need(topic, name)
		}
	}
	filter(c, func(r *wire.DescribeTopicsResponse) {
		r.Topics = slices.DeleteFunc(r.Topics, func(t wire.TopicDescription) bool { return len(req.Topics) == 0 && c.hides(topic, t.Name) })
	})
}

func backlogs(s *Services) *backlog.Service { return s.Backlogs }

// checkBacklogs needs no right on the groups; see needBacklogGroups.
func checkBacklogs(c *check, req *wire.CheckBacklogsRequest) {
	for _, name := range req.Topics {
		c.need(topic, name)
	}
}

func checkTrim(c *check, req *wire.TrimRequest) {
	name := c.needPartition(wire.PartitionID{Topic: req.Topic, Partition: req.Partition})
	c.audit(topic, name, "partition %d before offset %d", req.Partition, req.Before)
}

func checkCompact(c *check, req *wire.CompactRequest) {
	// Later requests, with a target, poll the same compaction.
	if name := c.needPartition(req.ID); req.Target < 0 {
		c.audit(topic, name, "partition %d", req.ID.Partition)
	}
}

func checkPurge(c *check, req *wire.PurgeRequest) {
	// Later requests, with an offset, poll the same purge.
	if name := c.needPartition(req.ID); req.Before < 0 {
		c.audit(topic, name, "partition %d", req.ID.Partition)
	}
}

// checkAlterTopic keeps the handler from revealing whether the topic exists.
func checkAlterTopic(c *check, req *wire.AlterTopicRequest) { c.need(topic, req.Name) }

func createTopic(s *Services, who *admission.Caller, req *wire.CreateTopicRequest, reply Reply) {
	cmd := admin.Creation(req)
	s.Topics.Create(who, cmd, func(r coord.Result, err error) { reply(&wire.CreateTopicResponse{ID: r.Topic}, err) })
}

// deleteTopic responds once the deletion is durable and no partition is served any more.
func deleteTopic(s *Services, who *admission.Caller, req *wire.DeleteTopicRequest, reply Reply) {
	cmd := coord.DeleteTopic{Request: req.Request, ID: req.ID}
	s.Topics.ChangeAs(who, cmd, func(_ coord.Result, err error) { reply(&wire.DeleteTopicResponse{}, err) })
}

// AuthorizeDeletionLookup checks the right to learn whether a topic that is to be deleted exists.
func (c *Call) AuthorizeDeletionLookup(name string) error {
	return toDelete(describe, name).Check(c.who)
}

func trim(s *Services, who *admission.Caller, req *wire.TrimRequest, reply Reply) {
	id := wire.PartitionID{Topic: req.Topic, Partition: req.Partition}
	s.Data.Trim(who, id, req.Before, func(start wire.Offset, err error) { reply(&wire.TrimResponse{Start: start}, err) })
}

// TrimAll serves many trims at once, since each waits for a checkpoint. reply gets their
// outcomes by index, on any goroutine, and after an error also later.
func (c *Call) TrimAll(trims []*wire.TrimRequest, reply func(int, wire.Message, error)) (err error) {
	atOnce := len(trims)
	if trail(c.services).Enabled {
		atOnce = admin.MaxChanges // their audit records must not fill the queue of metadata changes
	}
	for first := 0; first < len(trims) && err == nil; first += atOnce {
		batch := trims[first:min(first+atOnce, len(trims))]
		err = c.wait(func(done func(error)) {
			finished := work.Countdown(len(batch), func() { done(nil) })
			for i, req := range batch {
				c.services.Serve(c.who, req, func(resp wire.Message, err error) {
					reply(first+i, resp, err)
					finished()
				})
			}
		})
	}
	return err
}

// Topics returns the topics that the caller may describe. match, unless nil, selects by name.
func (c *Call) Topics(match func(name string) bool) []*coord.Topic {
	hidden := func(t *coord.Topic) bool {
		return match != nil && !match(t.Name) || !c.who.May(describe, topic, t.Name)
	}
	return without(c.image().Topics(), hidden)
}
