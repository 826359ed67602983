package wire

import (
	"fmt"
	"hash/crc32"
)

// A CoordinatorKind names a service whose state is sharded over an internal
// topic. The leader of a partition coordinates the keys that ShardOf maps to it.
type CoordinatorKind uint8

// The kinds of coordinators.
const (
	GroupCoordinator CoordinatorKind = 0
	TxnCoordinator   CoordinatorKind = 1
	DelayCoordinator CoordinatorKind = 2
	// MirrorCoordinator keeps the cuts of mirrors. Clients need it only for SkipDamageRequest.
	MirrorCoordinator CoordinatorKind = 3
)

// String returns "group", "transaction", "delay" or "mirror".
func (k CoordinatorKind) String() string {
	if k > MirrorCoordinator {
		return fmt.Sprintf("kind %d", uint8(k))
	}
	return [...]string{"group", "transaction", "delay", "mirror"}[k]
}

// ShardOf returns which of n shards holds key: its IEEE CRC-32 modulo n.
func ShardOf(key string, n int) int32 {
	return int32(crc32.ChecksumIEEE([]byte(key)) % uint32(n))
}

// FindCoordinatorRequest asks any broker for the coordinators of one kind.
//
//wire:api 18 memory=1
type FindCoordinatorRequest struct {
	Kind   CoordinatorKind
	Create bool // create the internal topic if this is its first use
}

func (m *FindCoordinatorRequest) check(r *Reader) {
	if m.Kind > MirrorCoordinator {
		r.Failf("coordinator %s", m.Kind)
	}
}

// FindCoordinatorResponse lists the leaders by shard number. It is empty if the
// internal topic does not exist.
type FindCoordinatorResponse struct {
	Shards []ShardLeader
}

// A ShardLeader is the broker that coordinates one shard.
type ShardLeader struct {
	Node  NodeID // NoNode: none at the moment
	Epoch Epoch
	Addr  string
}
