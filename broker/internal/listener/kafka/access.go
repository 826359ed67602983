package kafka

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

const (
	onTopic   = wire.ResourceTopic
	onGroup   = wire.ResourceGroup
	onCluster = wire.ResourceCluster
	onTxnID   = wire.ResourceTxnID
)

// A rule gives the operation that a request performs on each kind of resource
// that it names. A kind that is missing is denied.
type rule map[wire.ResourceType]wire.Op

var rules = map[protocol.Key]rule{
	protocol.APIVersions:      {},
	protocol.SASLHandshake:    {},
	protocol.SASLAuthenticate: {},
	protocol.DescribeCluster:  {},
	protocol.Metadata:         {onTopic: wire.OpDescribe},
	protocol.FindCoordinator:  {onGroup: wire.OpDescribe, onTxnID: wire.OpDescribe},

	protocol.Produce:              {onTopic: wire.OpWrite, onTxnID: wire.OpWrite},
	protocol.Fetch:                {onTopic: wire.OpRead},
	protocol.ListOffsets:          {onTopic: wire.OpDescribe},
	protocol.OffsetForLeaderEpoch: {onTopic: wire.OpDescribe},
	protocol.DeleteRecords:        {onTopic: wire.OpDelete},

	protocol.JoinGroup:      {onGroup: wire.OpRead},
	protocol.SyncGroup:      {onGroup: wire.OpRead},
	protocol.Heartbeat:      {onGroup: wire.OpRead},
	protocol.LeaveGroup:     {onGroup: wire.OpRead},
	protocol.DescribeGroups: {onGroup: wire.OpDescribe},
	protocol.ListGroups:     {onGroup: wire.OpDescribe},
	protocol.DeleteGroups:   {onGroup: wire.OpDelete},
	protocol.OffsetCommit:   {onGroup: wire.OpRead, onTopic: wire.OpRead},
	protocol.OffsetFetch:    {onGroup: wire.OpDescribe, onTopic: wire.OpDescribe},
	protocol.OffsetDelete:   {onGroup: wire.OpDelete, onTopic: wire.OpRead},

	protocol.ConsumerGroupHeartbeat: {onGroup: wire.OpRead, onTopic: wire.OpDescribe},
	protocol.ConsumerGroupDescribe:  {onGroup: wire.OpDescribe, onTopic: wire.OpDescribe},

	protocol.InitProducerID:     {onTxnID: wire.OpWrite},
	protocol.AddPartitionsToTxn: {onTxnID: wire.OpWrite, onTopic: wire.OpWrite},
	protocol.AddOffsetsToTxn:    {onTxnID: wire.OpWrite, onGroup: wire.OpRead},
	protocol.TxnOffsetCommit:    {onTxnID: wire.OpWrite, onGroup: wire.OpRead, onTopic: wire.OpRead},
	protocol.EndTxn:             {onTxnID: wire.OpWrite},

	protocol.CreateTopics:            {onTopic: wire.OpCreate},
	protocol.DeleteTopics:            {onTopic: wire.OpDelete},
	protocol.CreatePartitions:        {onTopic: wire.OpAlter},
	protocol.DescribeConfigs:         {onTopic: wire.OpDescribeConfigs, onGroup: wire.OpDescribeConfigs, onCluster: wire.OpDescribeConfigs},
	protocol.AlterConfigs:            {onTopic: wire.OpAlterConfigs, onGroup: wire.OpAlterConfigs, onCluster: wire.OpAlterConfigs},
	protocol.IncrementalAlterConfigs: {onTopic: wire.OpAlterConfigs, onGroup: wire.OpAlterConfigs, onCluster: wire.OpAlterConfigs},

	protocol.DescribeACLs: {onCluster: wire.OpDescribe},
	protocol.CreateACLs:   {onCluster: wire.OpAlter},
	protocol.DeleteACLs:   {onCluster: wire.OpAlter},

	protocol.WriteTxnMarkers:              {onCluster: wire.OpAlter},
	protocol.AlterReplicaLogDirs:          {onCluster: wire.OpAlter},
	protocol.DescribeLogDirs:              {onCluster: wire.OpDescribe},
	protocol.ElectLeaders:                 {onCluster: wire.OpAlter},
	protocol.AlterPartitionReassignments:  {onCluster: wire.OpAlter},
	protocol.ListPartitionReassignments:   {onCluster: wire.OpDescribe},
	protocol.DescribeClientQuotas:         {onCluster: wire.OpDescribeConfigs},
	protocol.AlterClientQuotas:            {onCluster: wire.OpAlterConfigs},
	protocol.DescribeUserSCRAMCredentials: {onCluster: wire.OpDescribe},
	protocol.AlterUserSCRAMCredentials:    {onCluster: wire.OpAlter},
	protocol.DescribeQuorum:               {onCluster: wire.OpDescribe},
	protocol.UpdateFeatures:               {onCluster: wire.OpAlter},
	protocol.DescribeProducers:            {onTopic: wire.OpRead},
	protocol.UnregisterBroker:             {onCluster: wire.OpAlter},
	protocol.DescribeTransactions:         {onTxnID: wire.OpDescribe, onTopic: wire.OpDescribe},
	protocol.ListTransactions:             {onTxnID: wire.OpDescribe},
	protocol.ListConfigResources:          {onCluster: wire.OpDescribeConfigs, onTopic: wire.OpDescribe, onGroup: wire.OpDescribe},
	protocol.DescribeTopicPartitions:      {onTopic: wire.OpDescribe},
	protocol.AddRaftVoter:                 {onCluster: wire.OpAlter},
	protocol.RemoveRaftVoter:              {onCluster: wire.OpAlter},
}

var denials = map[wire.ResourceType]protocol.Code{
	onTopic:   protocol.TopicAuthorizationFailed,
	onGroup:   protocol.GroupAuthorizationFailed,
	onCluster: protocol.ClusterAuthorizationFailed,
	onTxnID:   protocol.TransactionalIDAuthorizationFailed,
}

// authorize applies the current request's rule to a resource.
func (c *conn) authorize(kind wire.ResourceType, name string) error {
	op, ok := rules[c.header.Key][kind]
	if !ok {
		return errorf(denials[kind], "the request has no access rule for %s", kind.Describe(name))
	}
	if err := c.caller.Authorize(op, kind, name); err != nil {
		return errorf(denials[kind], "%s", message(err))
	}
	return nil
}

// onCurrentCluster authorizes the request for the cluster, and brings the metadata up to date.
func onCurrentCluster(c *conn) error {
	if err := c.authorize(onCluster, ""); err != nil {
		return err
	}
	return c.confirm()
}

// visible reports whether a listing may include a resource.
func (c *conn) visible(kind wire.ResourceType, name string) bool {
	return c.caller.May(rules[c.header.Key][kind], kind, name)
}

// awaitOn is await for an operation on a resource, which it authorizes first.
func awaitOn[T any](c *conn, kind wire.ResourceType, name string, start func(done func(T, error))) (T, error) {
	if err := c.authorize(kind, name); err != nil {
		return *new(T), err
	}
	return await(c, start)
}

// waitOn is awaitOn for an operation without a result.
func (c *conn) waitOn(kind wire.ResourceType, name string, start func(done func(error))) error {
	if err := c.authorize(kind, name); err != nil {
		return err
	}
	return c.wait(start)
}

// intend authorizes and records an administrative change outside the metadata;
// see audit.Trail.RecordIntent.
func (c *conn) intend(action string, kind wire.ResourceType, name, detail string) (succeeded func(), _ error) {
	r := wire.AuditRecord{Action: action, ResourceType: kind.String(), Resource: name, Detail: detail}
	return awaitOn(c, kind, name, func(done func(func(), error)) { c.Security.Trail.RecordIntent(c.caller, r, done) })
}

// changeGroup authorizes, records and makes an administrative change to a group.
func (c *conn) changeGroup(action, name, detail string, start func(done func(error))) error {
	succeeded, err := c.intend(action, onGroup, name, detail)
	if err == nil {
		err = c.wait(start)
	}
	if err == nil {
		succeeded()
	}
	return err
}

// operationsOn lists the operations that Kafka has for each kind of resource.
var operationsOn = map[wire.ResourceType][]wire.Op{
	onTopic:   {wire.OpRead, wire.OpWrite, wire.OpCreate, wire.OpDelete, wire.OpAlter, wire.OpDescribe, wire.OpDescribeConfigs, wire.OpAlterConfigs},
	onGroup:   {wire.OpRead, wire.OpDelete, wire.OpDescribe, wire.OpDescribeConfigs, wire.OpAlterConfigs},
	onCluster: {wire.OpCreate, wire.OpAlter, wire.OpDescribe, wire.OpClusterAction, wire.OpDescribeConfigs, wire.OpAlterConfigs, wire.OpIdempotentWrite},
}

// authorizedOperations returns a bit for each operation that the caller may perform, if it asked.
func authorizedOperations(c *conn, asked bool, kind wire.ResourceType, name string) (bits int32) {
	if !asked {
		return noOperations
	}
	for _, op := range operationsOn[kind] {
		if c.caller.May(op, kind, name) {
			bits |= 1 << op
		}
	}
	return bits
}
