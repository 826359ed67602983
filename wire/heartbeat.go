package wire

import "github.com/teralog/teralog/mem"

// BrokerHeartbeatRequest is one broker's long poll of another. One is always
// outstanding, so the sender notices at once when the other's process ends.
//
//wire:api 15 versions=0-2 memory=1
type BrokerHeartbeatRequest struct {
	WaitMillis uint32 // how long the broker holds the response back
}

// BrokerHeartbeatResponse is the state of a live broker.
//
//wire:since 1 NoReplicaPort NoClientPort Unwritable
//wire:since 2 Clock
//wire:long Unwritable
type BrokerHeartbeatResponse struct {
	Incarnation UUID        // of the process
	Applied     Offset      // the newest metadata entry its replicas reflect
	MaxLevel    uint16      // the highest feature level it supports
	Silent      []NodeID    // the brokers it has not heard for a session timeout
	Dirs        []DirReport // the data directories that accept new replicas

	// From version 1:
	NoReplicaPort []NodeID // the brokers from which it cannot fetch replicas
	NoClientPort  []NodeID // from a voter: the brokers with a client port that it cannot reach
	Unwritable    []UUID   // its full or stalled data directories

	// From version 2:
	Clock ClockReading
}

// A ClockReading is a broker's time as it sent a heartbeat, in Unix milliseconds.
//
//wire:custom Gaps [](from i64, to i64)
type ClockReading struct {
	Machine int64 // its machine's clock
	Time    int64 // the cluster time; unless Settled, when the broker last ran, or 0
	Settled bool  // the broker has compared its clock since it started
	Gaps    []mem.Gap
}

func appendGaps(dst []byte, gaps []mem.Gap) []byte {
	dst = AppendCount(dst, len(gaps))
	for _, g := range gaps {
		dst = Append64(Append64(dst, g.From), g.To)
	}
	return dst
}

func readGaps(r *Reader) (gaps []mem.Gap) {
	for range r.Count(16) {
		gaps = append(gaps, mem.Gap{From: r.I64(), To: r.I64()})
	}
	return gaps
}

// A DirReport is the capacity of one data directory, in bytes.
type DirReport struct {
	ID          UUID
	Total, Free int64
}
