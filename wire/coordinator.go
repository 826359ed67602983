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
)

// String returns "group", "transaction" or "delay".
func (k CoordinatorKind) String() string {
	if k > DelayCoordinator {
		return fmt.Sprintf("kind %d", uint8(k))
	}
	return [...]string{"group", "transaction", "delay"}[k]
}

// ShardOf returns which of n shards holds key: its IEEE CRC-32 modulo n.
func ShardOf(key string, n int) int32 {
	return int32(crc32.ChecksumIEEE([]byte(key)) % uint32(n))
}

// FindCoordinatorRequest asks any broker for the coordinators of one kind.
type FindCoordinatorRequest struct {
	Kind   CoordinatorKind
	Create bool // create the internal topic if this is its first use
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

func (*FindCoordinatorRequest) API() API { return APIFindCoordinator }

func (m *FindCoordinatorRequest) AppendTo(dst []byte, _ Version) []byte {
	return AppendBool(Append8(dst, m.Kind), m.Create)
}

func (m *FindCoordinatorRequest) Decode(r *Reader, _ Version) {
	m.Kind, m.Create = CoordinatorKind(r.U8()), r.Bool()
	if m.Kind > DelayCoordinator {
		r.Failf("coordinator %s", m.Kind)
	}
}

func (*FindCoordinatorResponse) API() API { return APIFindCoordinator }

func (m *FindCoordinatorResponse) AppendTo(dst []byte, _ Version) []byte {
	return appendSlice(dst, m.Shards)
}

func (m *FindCoordinatorResponse) Decode(r *Reader, _ Version) { m.Shards = readSlice(r, m.Shards) }

func (*ShardLeader) least() int { return 9 }

func (s *ShardLeader) append(dst []byte) []byte {
	return AppendString(Append32(Append32(dst, s.Node), s.Epoch), s.Addr)
}

func (s *ShardLeader) decode(r *Reader) {
	s.Node, s.Epoch, s.Addr = NodeID(r.I32()), Epoch(r.I32()), r.String()
}
