package sched

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// A Phase is the point within a period, in units of 2^-32, at which a partition
// does its periodic work: flush, checkpoint or retention. Without phases, evenly
// loaded partitions would all do it at once. Such a burst delays every other user
// of the disk, and a host may pause a virtual machine for it.
type Phase uint32

// PhaseOf returns a partition's phase. Neighbours are the golden ratio apart,
// which spreads any number of them evenly.
func PhaseOf(id wire.PartitionID) Phase {
	const golden = 0x9e3779b9
	return Phase((uint32(id.Topic) + uint32(id.Partition)) * golden)
}

// PhaseAt returns the phase of time t.
func PhaseAt(t, period time.Duration) Phase {
	return Phase(int64(float64((t%period+period)%period) / float64(period) * (1 << 32)))
}

// Last returns the latest time at or before now that has phase x.
func (x Phase) Last(now, period time.Duration) time.Duration {
	since := (now - time.Duration(float64(x)/(1<<32)*float64(period))) % period
	if since < 0 {
		since += period
	}
	return now - since
}

// Passed reports whether a time in (from, now] has phase x.
func (x Phase) Passed(from, now, period time.Duration) bool { return x.Last(now, period) > from }
