// Package kafkagroup declares the requests of Kafka's two group protocols as the
// group coordinator takes them. The Kafka listener and the simulator both send them.
package kafkagroup

import "github.com/teralog/teralog/wire"

// A Coordinator serves the members of Kafka groups; see group.Coordinator.
type Coordinator interface {
	JoinClassic(ClassicJoin, func(ClassicJoined, error))
	SyncClassic(ClassicSync, func(ClassicSynced, error))
	HeartbeatClassic(wire.GroupMember, func(error))
	HeartbeatConsumer(Heartbeat, func(HeartbeatResult, error))
	SetMatches(who wire.GroupMember, pattern string, topics []string, done func(changed bool, err error))
	DescribeConsumers(group string, done func(*Description, error))
}

// CoordinatorOf returns the coordinator of a *broker.Broker. Package broker sets it,
// so that the simulator needs no exported method.
var CoordinatorOf func(broker any) Coordinator
