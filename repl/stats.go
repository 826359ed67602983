package repl

import (
	"sync/atomic"

	"github.com/teralog/teralog/mem"
)

// Stats are counts of one partition since it was hosted, and what waits in it.
type Stats struct {
	Batches int64 // appended
	Bytes   int64 // of them
	Writes  int64 // calls that appended them: Batches/Writes says how well they are merged
	Flushes int64 // fdatasyncs that landed

	Queued      int   // tasks in the mailbox
	QueuedBytes int64 // of the batches in it

	Withheld int64 // bytes that are kept though they seem old enough, since the clock jumped
}

// counters are what Stats takes from the holder of the turn.
type counters struct {
	batches, bytes, writes, flushes, withheld atomic.Int64
}

// Stats returns the partition's counts. Any goroutine; the fields are read one
// after the other.
func (p *Partition) Stats() Stats {
	c := &p.leader.count
	return Stats{
		Batches: c.batches.Load(), Bytes: c.bytes.Load(), Writes: c.writes.Load(),
		Flushes: c.flushes.Load(),
		Queued:  p.inbox.Len(), QueuedBytes: p.queued.Used(),
		Withheld: c.withheld.Load(),
	}
}

// ReplicationStats are a set's counters since it was made.
type ReplicationStats struct {
	BytesIn, BytesOut int64 // received from and sent to other replicas
	Fetches           int64 // replica fetch requests served
	Shrinks, Expands  int64 // changes of the ISRs that this node leads
	Truncations       int64
	Repairs           int64 // damaged ranges restored from other replicas
	CorruptFetches    int64 // results that failed verification
	RecordsIn         int64 // offsets appended as a follower or by a mirror
}

type replicationCounters struct {
	bytesIn, bytesOut, fetches, shrinks, expands, truncations, repairs, corruptFetches, recordsIn mem.Counter
}

// ReplicationStats returns the counters. Any goroutine may call it.
func (s *Set) ReplicationStats() ReplicationStats {
	c := &s.count
	return ReplicationStats{c.bytesIn.Load(), c.bytesOut.Load(), c.fetches.Load(), c.shrinks.Load(), c.expands.Load(),
		c.truncations.Load(), c.repairs.Load(), c.corruptFetches.Load(), c.recordsIn.Load()}
}
