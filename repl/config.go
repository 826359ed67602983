package repl

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A SetConfig says where a set's partitions are stored and how much each may hold.
// Zero fields stand for the defaults named.
type SetConfig struct {
	Dirs []*storage.Dir
	// MetadataDir, if set, is one of Dirs in which no partition is created.
	MetadataDir *storage.Dir
	Self        wire.NodeID
	// Clock is what the loops in run.go read. A manual set has none.
	Clock *mem.Clock
	// Manual says that no goroutine exists: work is only queued, and things
	// happen only in Turn and Step, which the simulator calls.
	Manual bool

	QueueLimit int           // tasks in a partition's queue; 1,024
	QueueBytes int64         // bytes of batches in it; 64 MiB
	MaxUnacked int           // appended writes of a partition that wait for their ack; 16,384
	MaxParked  int           // fetches waiting on a partition; 16,384
	MaxHosted  int           // partitions, each of which takes a descriptor at least; 1,048,576, and no more
	Flushers   int           // fdatasyncs at once in a directory; 16
	SlowAfter  time.Duration // a flush that takes longer makes its directory slow; 1 s
	FailAfter  time.Duration // a flush that takes longer fails its directory; 30 s
	// RefuseAfter is how long a flush or an append may take before writes to the
	// directory are refused, DISK_SLOW; 5 s. See Partition.Admit.
	RefuseAfter time.Duration
	PointEvery  time.Duration // recovery points are written at most this often; 1 s
	TidyEvery   time.Duration // retention and idle rolls are checked this often; 10 s
	DirtyLimit  int64         // bytes of a directory appended and not on the disk, above which writes are refused; none
	ScrubRate   int64         // bytes a second that each directory's scrub reads; none
	ScrubEvery  time.Duration // its passes begin at most this often; 24 h

	// MaxProducers is the budget for the producers of all replicas together; 1,048,576. Above it
	// they are remembered only for as long as they may retry.
	MaxProducers int64

	// Cores is how many processors the node may use. Unless it is 0, the node may fetch from one leader in
	// several sessions. Call must then give each peer.ReplicaFetchRequest.Fetcher a connection of its own.
	Cores    int
	Fetchers int // see Set.SetFetchers

	Log     *slog.Logger // none: discarded
	OnEvent func(Event)  // called from any goroutine, also in event loops: it must only record the event

	// Call sends req to another node and decodes the response into resp, which
	// aliases body; the set releases that unless it is nil. Calls on one lane are
	// sent in order. done runs exactly once, also on a timeout, on any goroutine.
	Call func(to wire.NodeID, lane Lane, req, resp wire.Message, done func(body *mem.Buf, err error))
	// ProposeISR queues a change for the controller; it is called in an event loop. done
	// runs exactly once. The outcome arrives through Partition.Assign.
	ProposeISR func(c ISRChange, done func(error))
	// Eligible reports whether a broker is registered under brokerEpoch and may
	// join the partition's ISR; nil: every broker may.
	Eligible func(id wire.PartitionID, n wire.NodeID, brokerEpoch int64) bool
	// Archived returns the end of what tiered storage holds of a partition, and the
	// leader epoch before it or wire.NoEpoch. It may be nil and must not block.
	Archived func(wire.PartitionID) (wire.Offset, wire.Epoch)
	// AwaitArchive makes a new leader whose log does not continue what is Archived wait for
	// Partition.ContinueArchive. Otherwise it restarts at once, without producer state.
	AwaitArchive bool

	slowRule mem.BreakerRule // of RefuseAfter
}

func (c SetConfig) withDefaults() SetConfig {
	c.MaxProducers = cmp.Or(c.MaxProducers, 1<<20)
	c.QueueLimit = cmp.Or(c.QueueLimit, 1024)
	c.QueueBytes = cmp.Or(c.QueueBytes, 64<<20)
	c.MaxUnacked = cmp.Or(c.MaxUnacked, 1<<14)
	c.MaxParked = cmp.Or(c.MaxParked, 1<<14)
	c.MaxHosted = min(cmp.Or(c.MaxHosted, sched.MaxPartitions), sched.MaxPartitions)
	c.Flushers = cmp.Or(c.Flushers, 16)
	c.SlowAfter = cmp.Or(c.SlowAfter, time.Second)
	c.FailAfter = cmp.Or(c.FailAfter, 30*time.Second)
	c.RefuseAfter = cmp.Or(c.RefuseAfter, 5*time.Second)
	c.slowRule = slowRule(c.RefuseAfter)
	c.PointEvery = cmp.Or(c.PointEvery, time.Second)
	c.TidyEvery = cmp.Or(c.TidyEvery, 10*time.Second)
	c.ScrubEvery = cmp.Or(c.ScrubEvery, 24*time.Hour)
	if c.Eligible == nil {
		c.Eligible = func(wire.PartitionID, wire.NodeID, int64) bool { return true }
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	return c
}
