package kafkagroup

import "time"

// ShareType is the protocol type, in a wire.GroupSummary, of a share group of KIP-932.
const ShareType = "share-kip932"

// A ShareHeartbeat is Kafka's ShareGroupHeartbeat request.
type ShareHeartbeat struct {
	Group, Member  string
	Epoch          int32 // JoinEpoch, LeaveEpoch, or that of the last response
	Client, Host   string
	SessionTimeout time.Duration
	Native         bool // it buffers no records, so any number of leaders suits it

	// The zero value of each of these means unchanged.
	Rack   string
	Topics []string
}
