package kafka

import (
	"math/rand/v2"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// nativeAPIs gives the native API in whose metrics a request also counts, or 0.
var nativeAPIs = [...]wire.API{
	protocol.Produce:                 wire.APIProduce,
	protocol.Fetch:                   wire.APIFetch,
	protocol.ListOffsets:             wire.APIListOffsets,
	protocol.DeleteRecords:           wire.APITrim,
	protocol.Metadata:                wire.APIMetadata,
	protocol.DescribeCluster:         wire.APIDescribeCluster,
	protocol.FindCoordinator:         wire.APIFindCoordinator,
	protocol.JoinGroup:               wire.APIJoinGroup,
	protocol.SyncGroup:               wire.APISyncGroup,
	protocol.Heartbeat:               wire.APIGroupHeartbeat,
	protocol.ConsumerGroupHeartbeat:  wire.APIGroupHeartbeat,
	protocol.ConsumerGroupDescribe:   wire.APIDescribeGroup,
	protocol.LeaveGroup:              wire.APILeaveGroup,
	protocol.DescribeGroups:          wire.APIDescribeGroup,
	protocol.ListGroups:              wire.APIListGroups,
	protocol.DeleteGroups:            wire.APIDeleteGroup,
	protocol.OffsetCommit:            wire.APIOffsetCommit,
	protocol.OffsetFetch:             wire.APIOffsetFetch,
	protocol.InitProducerID:          wire.APIInitProducer,
	protocol.TxnOffsetCommit:         wire.APITxnOffsetCommit,
	protocol.EndTxn:                  wire.APIEndTxn,
	protocol.CreateTopics:            wire.APICreateTopic,
	protocol.DeleteTopics:            wire.APIDeleteTopic,
	protocol.CreatePartitions:        wire.APIAlterTopic,
	protocol.AlterConfigs:            wire.APIAlterTopic,
	protocol.IncrementalAlterConfigs: wire.APIAlterTopic,
	protocol.DescribeACLs:            wire.APIListACLs,
	protocol.CreateACLs:              wire.APIAlterACLs,
	protocol.DeleteACLs:              wire.APIAlterACLs,

	protocol.ShareGroupHeartbeat:       wire.APIGroupHeartbeat,
	protocol.ShareGroupDescribe:        wire.APIDescribeGroup,
	protocol.DescribeShareGroupOffsets: wire.APIDescribeGroup,
	protocol.AlterShareGroupOffsets:    wire.APIOffsetCommit,

	protocol.WriteTxnMarkers:              wire.APIAbortTxn,
	protocol.AlterReplicaLogDirs:          wire.APIAlterCluster,
	protocol.DescribeLogDirs:              wire.APIListPartitions,
	protocol.ElectLeaders:                 wire.APIAlterCluster,
	protocol.AlterPartitionReassignments:  wire.APIAlterCluster,
	protocol.ListPartitionReassignments:   wire.APIListPartitions,
	protocol.DescribeClientQuotas:         wire.APIListQuotas,
	protocol.AlterClientQuotas:            wire.APISetClientQuotas,
	protocol.DescribeUserSCRAMCredentials: wire.APIListUsers,
	protocol.AlterUserSCRAMCredentials:    wire.APIAlterUser,
	protocol.DescribeQuorum:               wire.APIDescribeCluster,
	protocol.UpdateFeatures:               wire.APIAlterCluster,
	protocol.UnregisterBroker:             wire.APIAlterCluster,
	protocol.DescribeTransactions:         wire.APIListTxns,
	protocol.ListTransactions:             wire.APIListTxns,
	protocol.DescribeTopicPartitions:      wire.APIDescribeTopics,
	protocol.AddRaftVoter:                 wire.APIAlterCluster,
	protocol.RemoveRaftVoter:              wire.APIAlterCluster,
}

// timedEvery matches the native listener, so that both weigh the same in a histogram.
const timedEvery = 7

// firstTimed varies, or connections with few requests would be sampled unevenly.
func firstTimed() int { return rand.IntN(timedEvery) }

// A stopwatch times a sampled request. The zero value records nothing.
type stopwatch struct {
	times *rpc.Times
	api   wire.API
	start time.Time
}

// observe counts the request that has just been read, and starts its stopwatch.
func (c *conn) observe() stopwatch {
	key := int(c.header.Key)
	if key < 0 || key >= len(nativeAPIs) || nativeAPIs[key] == 0 {
		return stopwatch{}
	}
	api := nativeAPIs[key]
	c.server.CountRequest(api)
	if c.untimed = (c.untimed + 1) % timedEvery; c.untimed > 0 {
		return stopwatch{}
	}
	return stopwatch{c.server.Times, api, time.Now()}
}

func (s *stopwatch) running() bool { return s.times != nil }

// restart leaves out the time so far, which was a deliberate wait.
func (s *stopwatch) restart() {
	if s.running() {
		s.start = time.Now()
	}
}

func (s *stopwatch) admitted() {
	if s.running() {
		s.times.Admission.Record(time.Since(s.start))
	}
}

func (s *stopwatch) served() {
	if s.running() {
		s.times.Of(s.api).Record(time.Since(s.start))
		s.restart()
	}
}

func (s *stopwatch) sent() {
	if s.running() {
		s.times.Reply.Record(time.Since(s.start))
	}
}
