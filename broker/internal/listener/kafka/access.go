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

var denials = map[wire.ResourceType]protocol.Code{
	onTopic:   protocol.TopicAuthorizationFailed,
	onGroup:   protocol.GroupAuthorizationFailed,
	onCluster: protocol.ClusterAuthorizationFailed,
	onTxnID:   protocol.TransactionalIDAuthorizationFailed,
}

// authorize checks the right that the current request needs on a resource.
func (rq *request) authorize(kind wire.ResourceType, name string) error {
	return rq.ops.Authorize(kind, name)
}

// onCurrentCluster authorizes the request for the cluster, and brings the metadata up to date.
func (rq *request) onCurrentCluster() error {
	_, err := rq.ops.Metadata(onCluster, "")
	return err
}

// operationsOn lists the operations that Kafka has for each kind of resource.
var operationsOn = map[wire.ResourceType][]wire.Op{
	onTopic:   {wire.OpRead, wire.OpWrite, wire.OpCreate, wire.OpDelete, wire.OpAlter, wire.OpDescribe, wire.OpDescribeConfigs, wire.OpAlterConfigs},
	onGroup:   {wire.OpRead, wire.OpDelete, wire.OpDescribe, wire.OpDescribeConfigs, wire.OpAlterConfigs},
	onCluster: {wire.OpCreate, wire.OpAlter, wire.OpDescribe, wire.OpClusterAction, wire.OpDescribeConfigs, wire.OpAlterConfigs, wire.OpIdempotentWrite},
}

// authorizedOperations returns a bit for each operation that the caller may perform, if it asked.
func (rq *request) authorizedOperations(asked bool, kind wire.ResourceType, name string) (bits int32) {
	if !asked {
		return noOperations
	}
	for _, op := range operationsOn[kind] {
		if rq.caller.May(op, kind, name) {
			bits |= 1 << op
		}
	}
	return bits
}
