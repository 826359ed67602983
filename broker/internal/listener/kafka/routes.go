package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/mem"
)

// A route serves one API, if that has a row in ops.Table. An error closes the connection.
type route struct {
	serve    func(c *conn) error
	needs    ops.Rights
	requests mem.Counter
}

func newRoutes() map[protocol.Key]*route {
	return map[protocol.Key]*route{
		protocol.APIVersions:     handle((*conn).apiVersions),
		protocol.Metadata:        handle((*conn).metadata),
		protocol.DescribeCluster: handle((*conn).describeCluster),
		protocol.FindCoordinator: handle((*conn).findCoordinator),

		protocol.Produce:              {serve: (*conn).produce},
		protocol.Fetch:                {serve: (*conn).fetch},
		protocol.ListOffsets:          handle((*conn).listOffsets),
		protocol.OffsetForLeaderEpoch: handle((*conn).offsetForLeaderEpoch),
		protocol.DeleteRecords:        handle((*conn).deleteRecords),

		protocol.JoinGroup:      handle((*conn).joinGroup),
		protocol.SyncGroup:      handle((*conn).syncGroup),
		protocol.Heartbeat:      handle((*conn).heartbeat),
		protocol.LeaveGroup:     handle((*conn).leaveGroup),
		protocol.DescribeGroups: handle((*conn).describeGroups),
		protocol.ListGroups:     handle((*conn).listGroups),
		protocol.DeleteGroups:   handle((*conn).deleteGroups),
		protocol.OffsetCommit:   handle((*conn).offsetCommit),
		protocol.OffsetFetch:    handle((*conn).offsetFetch),
		protocol.OffsetDelete:   handle((*conn).offsetDelete),

		protocol.ConsumerGroupHeartbeat: handle(consumerGroupHeartbeat),
		protocol.ConsumerGroupDescribe:  handle(consumerGroupDescribe),

		protocol.InitProducerID:     handle((*conn).initProducerID),
		protocol.AddPartitionsToTxn: handle((*conn).addPartitionsToTxn),
		protocol.AddOffsetsToTxn:    handle((*conn).addOffsetsToTxn),
		protocol.TxnOffsetCommit:    handle((*conn).txnOffsetCommit),
		protocol.EndTxn:             handle((*conn).endTxn),

		protocol.CreateTopics:            handle((*conn).createTopics),
		protocol.DeleteTopics:            handle((*conn).deleteTopics),
		protocol.CreatePartitions:        handle((*conn).createPartitions),
		protocol.DescribeConfigs:         handle(describeConfigs),
		protocol.AlterConfigs:            handle(alterConfigs),
		protocol.IncrementalAlterConfigs: handle(incrementalAlterConfigs),

		protocol.SASLHandshake:    handle((*conn).saslHandshake),
		protocol.SASLAuthenticate: {serve: (*conn).saslAuthenticate},
		protocol.DescribeACLs:     handle((*conn).describeACLs),
		protocol.CreateACLs:       handle((*conn).createACLs),
		protocol.DeleteACLs:       handle((*conn).deleteACLs),

		protocol.WriteTxnMarkers:              handle(writeTxnMarkers),
		protocol.AlterReplicaLogDirs:          handle(alterReplicaLogDirs),
		protocol.DescribeLogDirs:              handle(describeLogDirs),
		protocol.ElectLeaders:                 handle(electLeaders),
		protocol.AlterPartitionReassignments:  handle(alterReassignments),
		protocol.ListPartitionReassignments:   handle(listReassignments),
		protocol.DescribeClientQuotas:         handle(describeClientQuotas),
		protocol.AlterClientQuotas:            handle(alterClientQuotas),
		protocol.DescribeUserSCRAMCredentials: handle(describeUsers),
		protocol.AlterUserSCRAMCredentials:    handle(alterUsers),
		protocol.DescribeQuorum:               handle(describeQuorum),
		protocol.UpdateFeatures:               handle(updateFeatures),
		protocol.DescribeProducers:            handle(describeProducers),
		protocol.UnregisterBroker:             handle(unregisterBroker),
		protocol.DescribeTransactions:         handle(describeTransactions),
		protocol.ListTransactions:             handle(listTransactions),
		protocol.ListConfigResources:          handle(listConfigResources),
		protocol.DescribeTopicPartitions:      handle(describeTopicPartitions),
		protocol.AddRaftVoter:                 handle(addVoter),
		protocol.RemoveRaftVoter:              handle(removeVoter),
	}
}

// handle makes a route of a function from request to response.
func handle[Request, Response any](f func(*conn, *Request) *Response) *route {
	return &route{serve: func(c *conn) error {
		req := new(Request)
		if err := c.decode(req); err != nil {
			return err
		}
		return c.finish(f(c, req))
	}}
}

func (c *conn) apiVersions(req *protocol.APIVersionsRequest) *protocol.APIVersionsResponse {
	c.software = strings.TrimSpace(fmt.Sprintf("%.64s %.32s", req.Software, req.SoftwareVersion))
	c.login.Introduce("kafka", c.software, c.header.ClientID)
	resp := new(protocol.APIVersionsResponse)
	for _, key := range slices.Sorted(maps.Keys(c.routes)) {
		api := protocol.APIs[key]
		resp.APIs = append(resp.APIs, protocol.VersionRange{Key: key, Min: api.MinVersion, Max: api.MaxVersion})
	}
	listFeatures(resp, c.Image(), c.header.Version)
	return resp
}
