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
	op       *ops.Operation
	requests mem.Counter
}

func newRoutes() map[protocol.Key]*route {
	return map[protocol.Key]*route{
		protocol.APIVersions:     handle(toConn, (*conn).apiVersions),
		protocol.Metadata:        handle(toMetadata, (*metadataHandler).metadata),
		protocol.DescribeCluster: handle(toMetadata, (*metadataHandler).describeCluster),
		protocol.FindCoordinator: handle(toMetadata, (*metadataHandler).findCoordinator),

		protocol.Produce:              {serve: func(c *conn) error { return c.produce.serve() }},
		protocol.Fetch:                {serve: func(c *conn) error { return c.fetch.serve() }},
		protocol.ListOffsets:          handle(toOffsets, (*offsetHandler).listOffsets),
		protocol.OffsetForLeaderEpoch: handle(toOffsets, (*offsetHandler).offsetForLeaderEpoch),
		protocol.ShareFetch:           {serve: func(c *conn) error { return c.shares.fetch() }},
		protocol.ShareAcknowledge:     handle(toShareFetch, (*shareFetchHandler).acknowledge),
		protocol.DeleteRecords:        handle(toOffsets, (*offsetHandler).deleteRecords),

		protocol.JoinGroup:      handle(toGroups, (*groupHandler).joinGroup),
		protocol.SyncGroup:      handle(toGroups, (*groupHandler).syncGroup),
		protocol.Heartbeat:      handle(toGroups, (*groupHandler).heartbeat),
		protocol.LeaveGroup:     handle(toGroups, (*groupHandler).leaveGroup),
		protocol.DescribeGroups: handle(toGroups, (*groupHandler).describeGroups),
		protocol.ListGroups:     handle(toGroups, (*groupHandler).listGroups),
		protocol.DeleteGroups:   handle(toGroups, (*groupHandler).deleteGroups),
		protocol.OffsetCommit:   handle(toGroups, (*groupHandler).offsetCommit),
		protocol.OffsetFetch:    handle(toGroups, (*groupHandler).offsetFetch),
		protocol.OffsetDelete:   handle(toGroups, (*groupHandler).offsetDelete),

		protocol.ConsumerGroupHeartbeat: handle(toGroups, (*groupHandler).consumerGroupHeartbeat),
		protocol.ConsumerGroupDescribe:  handle(toGroups, (*groupHandler).consumerGroupDescribe),

		protocol.ShareGroupHeartbeat:       handle(toGroups, (*groupHandler).shareGroupHeartbeat),
		protocol.ShareGroupDescribe:        handle(toGroups, (*groupHandler).shareGroupDescribe),
		protocol.DescribeShareGroupOffsets: handle(toGroups, (*groupHandler).describeShareOffsets),
		protocol.AlterShareGroupOffsets:    handle(toGroups, (*groupHandler).alterShareOffsets),
		protocol.DeleteShareGroupOffsets:   handle(toGroups, (*groupHandler).deleteShareOffsets),

		protocol.InitProducerID:     handle(toRequest, (*request).initProducerID),
		protocol.AddPartitionsToTxn: handle(toRequest, (*request).addPartitionsToTxn),
		protocol.AddOffsetsToTxn:    handle(toRequest, (*request).addOffsetsToTxn),
		protocol.TxnOffsetCommit:    handle(toRequest, (*request).txnOffsetCommit),
		protocol.EndTxn:             handle(toRequest, (*request).endTxn),

		protocol.CreateTopics:            handle(toTopics, (*topicHandler).createTopics),
		protocol.DeleteTopics:            handle(toTopics, (*topicHandler).deleteTopics),
		protocol.CreatePartitions:        handle(toTopics, (*topicHandler).createPartitions),
		protocol.DescribeConfigs:         handle(toConfigs, (*configHandler).describeConfigs),
		protocol.AlterConfigs:            handle(toConfigs, (*configHandler).alterConfigs),
		protocol.IncrementalAlterConfigs: handle(toConfigs, (*configHandler).incrementalAlterConfigs),

		protocol.SASLHandshake:    handle(toLogin, (*loginHandler).saslHandshake),
		protocol.SASLAuthenticate: {serve: func(c *conn) error { return c.login.saslAuthenticate() }},
		protocol.DescribeACLs:     handle(toRequest, (*request).describeACLs),
		protocol.CreateACLs:       handle(toRequest, (*request).createACLs),
		protocol.DeleteACLs:       handle(toRequest, (*request).deleteACLs),

		protocol.WriteTxnMarkers:              handle(toRequest, (*request).writeTxnMarkers),
		protocol.AlterReplicaLogDirs:          handle(toCluster, (*clusterHandler).alterReplicaLogDirs),
		protocol.DescribeLogDirs:              handle(toCluster, (*clusterHandler).describeLogDirs),
		protocol.ElectLeaders:                 handle(toCluster, (*clusterHandler).electLeaders),
		protocol.AlterPartitionReassignments:  handle(toCluster, (*clusterHandler).alterReassignments),
		protocol.ListPartitionReassignments:   handle(toCluster, (*clusterHandler).listReassignments),
		protocol.DescribeClientQuotas:         handle(toRequest, (*request).describeClientQuotas),
		protocol.AlterClientQuotas:            handle(toRequest, (*request).alterClientQuotas),
		protocol.DescribeUserSCRAMCredentials: handle(toRequest, (*request).describeUsers),
		protocol.AlterUserSCRAMCredentials:    handle(toRequest, (*request).alterUsers),
		protocol.DescribeQuorum:               handle(toCluster, (*clusterHandler).describeQuorum),
		protocol.UpdateFeatures:               handle(toCluster, (*clusterHandler).updateFeatures),
		protocol.DescribeProducers:            handle(toRequest, (*request).describeProducers),
		protocol.UnregisterBroker:             handle(toCluster, (*clusterHandler).unregisterBroker),
		protocol.DescribeTransactions:         handle(toRequest, (*request).describeTransactions),
		protocol.ListTransactions:             handle(toRequest, (*request).listTransactions),
		protocol.ListConfigResources:          handle(toConfigs, (*configHandler).listConfigResources),
		protocol.DescribeTopicPartitions:      handle(toMetadata, (*metadataHandler).describeTopicPartitions),
		protocol.AddRaftVoter:                 handle(toCluster, (*clusterHandler).addVoter),
		protocol.RemoveRaftVoter:              handle(toCluster, (*clusterHandler).removeVoter),
	}
}

func toConn(c *conn) *conn                    { return c }
func toRequest(c *conn) *request              { return c.request }
func toLogin(c *conn) *loginHandler           { return &c.login }
func toShareFetch(c *conn) *shareFetchHandler { return &c.shares }
func toOffsets(c *conn) *offsetHandler        { return &c.offsets }
func toGroups(c *conn) *groupHandler          { return &c.groups }
func toTopics(c *conn) *topicHandler          { return &c.topics }
func toMetadata(c *conn) *metadataHandler     { return &c.metadata }
func toConfigs(c *conn) *configHandler        { return &c.configs }
func toCluster(c *conn) *clusterHandler       { return &c.cluster }

// handle makes a route of a handler's method from request to response.
func handle[H, Request, Response any](handler func(*conn) H, f func(H, *Request) *Response) *route {
	return &route{serve: func(c *conn) error {
		req := new(Request)
		if err := c.decode(req); err != nil {
			return err
		}
		return c.finish(f(handler(c), req))
	}}
}

func (c *conn) apiVersions(req *protocol.APIVersionsRequest) *protocol.APIVersionsResponse {
	c.software = strings.TrimSpace(fmt.Sprintf("%.64s %.32s", req.Software, req.SoftwareVersion))
	c.login.auth.Introduce("kafka", c.software, c.header.ClientID)
	resp := new(protocol.APIVersionsResponse)
	for _, key := range slices.Sorted(maps.Keys(c.server.routes)) {
		api := protocol.APIs[key]
		resp.APIs = append(resp.APIs, protocol.VersionRange{Key: key, Min: api.MinVersion, Max: api.MaxVersion})
	}
	listFeatures(resp, c.image())
	return resp
}
