package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxPagePartitions is Kafka's default of max.request.partition.size.limit.
const maxPagePartitions = 2000

func (h *metadataHandler) describeTopicPartitions(req *protocol.DescribeTopicPartitionsRequest) *protocol.DescribeTopicPartitionsResponse {
	all, _ := h.listener.brokers(h.image(), wire.NoNode)
	resp, live, space := new(protocol.DescribeTopicPartitionsResponse), nodeSet(all), int(min(max(req.MaxPartitions, 1), maxPagePartitions))
	refuse := func(name string, err error) (refused bool) {
		if err != nil {
			resp.Topics = append(resp.Topics, protocol.TopicPage{Code: metadataErrors.code(err), Name: name, Operations: noOperations})
		}
		return err != nil
	}
	names := h.remainingTopics(req)
	if len(req.Topics) > 0 { // Kafka reports a denial without waiting for the topic's page
		names = slices.DeleteFunc(names, func(name string) bool { return refuse(name, h.authorize(onTopic, name)) })
	}
	for _, name := range names {
		if space == 0 {
			resp.Next = protocol.PartitionCursor{Topic: name}
			break
		}
		t, err := h.findOrCreate(protocol.MetadataQuery{Name: name}, false)
		if refuse(name, err) {
			continue
		}
		from := 0
		if name == req.From.Topic {
			from = min(max(int(req.From.Partition), 0), len(t.States))
		}
		to := min(from+space, len(t.States))
		resp.Topics = append(resp.Topics, h.topicPage(t, live, from, to))
		if space -= to - from; to < len(t.States) {
			resp.Next = protocol.PartitionCursor{Topic: name, Partition: int32(to)}
			break
		}
	}
	return resp
}

// remainingTopics returns the request's topics from its cursor on, in order.
func (h *metadataHandler) remainingTopics(req *protocol.DescribeTopicPartitionsRequest) (names []string) {
	for _, t := range req.Topics {
		names = append(names, t.Name)
	}
	if len(req.Topics) == 0 {
		for _, t := range h.ops.Topics(nil) {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	at, _ := slices.BinarySearch(names, req.From.Topic)
	return slices.Compact(names[at:])
}

func (h *metadataHandler) topicPage(t *coord.Topic, live map[wire.NodeID]bool, from, to int) protocol.TopicPage {
	page := protocol.TopicPage{Name: t.Name, ID: topicUUID(t.ID), Operations: h.authorizedOperations(true, onTopic, t.Name)}
	for _, m := range h.topicMetadata(t, live).Partitions[from:to] {
		p := t.States[m.Partition]
		page.Partitions = append(page.Partitions, protocol.PartitionState{
			Partition: m.Partition, Leader: m.Leader, LeaderEpoch: m.LeaderEpoch, Replicas: m.Replicas, ISR: m.ISR, Offline: m.Offline,
			ELR: convertIDs[int32](p.ELR), LastKnown: convertIDs[int32](p.LastKnown),
		})
	}
	return page
}
