package repl

import (
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// An EventKind says what happened.
type EventKind uint8

// The events of a set.
const (
	DirectorySlow    EventKind = iota + 1 // a flush takes longer than SlowAfter
	DirectoryFailed                       // its partitions go offline; its failed note is written, unless the disk hangs
	PartitionOffline                      // until the node starts again
	SegmentRolled                         // the active segment is sealed, another one has begun
	LogTrimmed                            // by a trim or by retention
	RetentionHeld                         // the clock jumped, and more than half of the partition seems old
	DamageFound                           // records that were in the log and cannot be read
	BecameLeader                          // in Epoch, which starts at From
	LeaderReady                           // the high watermark has reached the start of Epoch
	SteppedDown                           // this node no longer leads; Epoch is the one it led
	ISRChanged                            // of a partition that this node leads
	LogTruncated                          // a follower removed the records From to To, which its leader does not have
	LogRepaired                           // the damaged records From to To were restored from other replicas
	ReplicaFailed                         // a follower cannot copy the records at From; it keeps trying
	LeaderUnfit                           // another replica should lead, for the reason Err
	LogQuarantined                        // the records From to To, perhaps committed, were copied to quarantine/
	LeaderStale                           // the leader in Epoch lacks the committed records From to To, which this follower keeps
	LeaderDoubted                         // the leader in Epoch lacks the records From to To, which may be committed; see Assignment.DoubtsLeader
)

// String returns the name used in logs.
func (k EventKind) String() string {
	return [...]string{"none", "slow", "failed", "offline", "rolled", "trimmed", "held", "damaged",
		"leader", "ready", "stepped-down", "isr", "truncated", "repaired", "fetch-failed", "unfit", "quarantined", "stale-leader", "doubted-leader"}[k]
}

// An Event is something an operator or the broker acts on.
type Event struct {
	Kind EventKind
	Dir  *storage.Dir
	ID   wire.PartitionID // of what happens to a partition
	Err  error            // why, of DirectoryFailed and PartitionOffline
	Took time.Duration    // of DirectorySlow: how long the flush has taken so far

	Epoch wire.Epoch // the leader epoch, of replication events

	Bytes int64 // of RetentionHeld: that are kept for now

	From, To wire.Offset // of LogTrimmed: what is gone, To exclusive; of DamageFound: what cannot be read; of SegmentRolled: From is the first of the new one
}

func (c *SetConfig) emit(e Event) {
	if c.OnEvent != nil {
		c.OnEvent(e)
	}
}
