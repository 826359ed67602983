package peer

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// BrokerHeartbeatRequest is one broker's long poll of another. One is always
// outstanding, so the sender notices at once when the other's process ends.
//
//wire:api 15 versions=0-3 memory=1
//wire:since 3 Delays Padding
type BrokerHeartbeatRequest struct {
	WaitMillis uint32 // how long the broker holds the response back

	// From version 3:
	Delays  bool   // the response is to have them
	Padding uint32 // bytes to add to the response, which then measures bandwidth
}

// BrokerHeartbeatResponse is the state of a live broker.
//
//wire:since 1 NoReplicaPort NoClientPort Unwritable
//wire:since 2 Clock
//wire:since 3 HeldMicros DiskWaitMicros Stalls Delays Padding
//wire:long Unwritable
type BrokerHeartbeatResponse struct {
	Incarnation wire.UUID     // of the process
	Applied     wire.Offset   // the newest metadata entry its replicas reflect
	MaxLevel    uint16        // the highest feature level it supports
	Silent      []wire.NodeID // the brokers it has not heard for a session timeout
	Dirs        []DirReport   // the data directories that accept new replicas

	// From version 1:
	NoReplicaPort []wire.NodeID // the brokers from which it cannot fetch replicas
	NoClientPort  []wire.NodeID // from a voter: the brokers with a client port that it cannot reach
	Unwritable    []wire.UUID   // its full or stalled data directories

	// From version 2:
	Clock ClockReading

	// From version 3:
	HeldMicros     uint32      // how long the response was held back
	DiskWaitMicros uint32      // the age of its oldest running disk operation
	Stalls         []DirStall  // its directories that have been stalled for seconds
	Delays         DelayReport // zero unless requested
	Padding        []byte
}

// A DirStall says for how long a directory's disk has blocked an append or completed nothing.
type DirStall struct {
	ID     wire.UUID
	Micros uint32
}

// A Delay sums up the last seconds of a measurement. It is zero if nothing was measured.
type Delay struct {
	SteadyMicros uint32 // reached again and again throughout that time
	PeakMicros   uint32 // reached again and again in its worst part
}

// A DelayReport holds the measurements by which voters find a slow broker.
type DelayReport struct {
	Pause Delay // of its process
	Flush Delay // of the flushes on which acknowledgements depend
	Busy  Delay // of all its disk operations

	Sent, Received int64       // bytes of replication per second
	Bandwidth      int64       // bytes per second in a recent test transfer, or 0
	Peers          []PeerDelay // ascending by node
}

// A PeerDelay is what a broker measures on another.
type PeerDelay struct {
	Node           wire.NodeID
	DistanceMicros uint32 // the round trip without loss or queues
	RoundTrip      Delay  // of heartbeats
	Copy           Delay  // from an append until that follower has the records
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
	dst = wire.AppendCount(dst, len(gaps))
	for _, g := range gaps {
		dst = wire.Append64(wire.Append64(dst, g.From), g.To)
	}
	return dst
}

func readGaps(r *wire.Reader) (gaps []mem.Gap) {
	for range r.Count(16) {
		gaps = append(gaps, mem.Gap{From: r.I64(), To: r.I64()})
	}
	return gaps
}

// A DirReport is the capacity of one data directory, in bytes.
type DirReport struct {
	ID          wire.UUID
	Total, Free int64
}
