package kafka

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops"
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
func (c *conn) authorize(kind wire.ResourceType, name string) error {
	if err := c.needs.Authorize(c.caller, kind, name); err != nil {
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
	return c.caller.May(wire.OpDescribe, kind, name)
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

// call runs the operation of a native request. Authorize it first, so that a denial has
// Kafka's code for its resource.
func (c *conn) call(req wire.Message) error {
	_, err := await(c, func(done ops.Reply) { c.Ops.Serve(c.caller, req, done) })
	return err
}

// audited records and makes an authorized change that the native handler cannot make.
// It gets the audit record that req has as a request for the named operation.
func (c *conn) audited(operation string, req wire.Message, change func() error) error {
	record := ops.Named(operation).RecordOf(c.Image(), req)
	succeeded, err := await(c, func(done func(func(), error)) { c.Ops.Security.Trail.RecordIntent(c.caller, record, done) })
	if err == nil {
		err = change()
	}
	if err == nil {
		succeeded()
	}
	return err
}

// callOn is call for an operation on a resource, which it authorizes first.
func (c *conn) callOn(kind wire.ResourceType, name string, req wire.Message) error {
	if err := c.authorize(kind, name); err != nil {
		return err
	}
	return c.call(req)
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
