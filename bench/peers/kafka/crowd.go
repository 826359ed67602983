package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	idlePartitions  = 2000
	idleGroups      = 1000
	offsetsPerGroup = 20
)

// withCrowds runs f while each of the systems has a crowd.
func withCrowds(ctx context.Context, setups []setup, f func() error) error {
	if len(setups) == 0 {
		return f()
	}
	return setups[0].withCrowd(ctx, func() error { return withCrowds(ctx, setups[1:], f) })
}

// withCrowd runs f beside idle partitions, and stopped groups with offsets in them.
func (c *cluster) withCrowd(ctx context.Context, f func() error) error {
	defer c.awaitIdle()
	return c.withTopic(ctx, kmsg.CreateTopicsRequestTopic{NumPartitions: idlePartitions}, func(topic string) error {
		described, err := c.awaitInSync(ctx, c.admin, topic)
		if err != nil {
			return err
		}
		c.awaitIdle()
		for group := range int32(idleGroups) {
			if err := c.commitOffsets(ctx, group, described); err != nil {
				return err
			}
		}
		c.awaitIdle()
		return f()
	})
}

func (c *cluster) commitOffsets(ctx context.Context, group int32, topic kmsg.MetadataResponseTopic) error {
	offsets := kmsg.OffsetCommitRequestTopic{Topic: *topic.Topic, TopicID: topic.TopicID}
	for n := range int32(offsetsPerGroup) {
		partition := (group*offsetsPerGroup + n) % idlePartitions
		offsets.Partitions = append(offsets.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: partition, LeaderEpoch: -1})
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.Topics = fmt.Sprint("idle-", group), append(req.Topics, offsets)
	resp, err := req.RequestWith(ctx, c.admin)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}
