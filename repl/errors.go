package repl

import (
	"errors"
	"time"

	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ErrHangs is the failure of a data directory whose disk does not respond.
var ErrHangs = disk.ErrUnresponsive

// Refusals for lack of capacity, or because the partition is closing.
var (
	errQueueFull        = &wire.Error{Code: wire.CodeBusy, Message: "the partition's queue is full", RetryAfter: 50 * time.Millisecond, Limit: wire.LimitPartitionQueue}
	errTooManyAcks      = &wire.Error{Code: wire.CodeBusy, Message: "too many writes to the partition are awaiting acknowledgement", RetryAfter: 200 * time.Millisecond, Limit: wire.LimitPartitionAcks}
	errDirty            = &wire.Error{Code: wire.CodeDiskSlow, Message: "the limit on unflushed bytes is reached", RetryAfter: 50 * time.Millisecond, Limit: wire.LimitDirty}
	errDiskSlow         = &wire.Error{Code: wire.CodeDiskSlow, Message: "the disk is too slow", RetryAfter: time.Second, Limit: wire.LimitDiskSlow}
	errTooManyProducers = &wire.Error{Code: wire.CodeBusy, Message: "the partition has reached its producer limit", RetryAfter: time.Second, Limit: wire.LimitPartitionProducers}
	errShutdown         = &wire.Error{Code: wire.CodeShuttingDown, Message: "the broker is shutting down", RetryAfter: 200 * time.Millisecond}
	errDropped          = &wire.Error{Code: wire.CodeNotLeader, Message: "the partition is not on this node any more"}
)

// Errors that follow from the partition's role.
var (
	errNotLeader   = &wire.Error{Code: wire.CodeNotLeader, Message: "this broker does not lead the partition"}
	errDraining    = &wire.Error{Code: wire.CodeNotLeader, Message: "leadership of the partition is moving to another broker"}
	errSteppedDown = &wire.Error{Code: wire.CodeTimeout, Message: "the leader changed while the request waited; it may still take effect"}
	errMinISR      = &wire.Error{Code: wire.CodeNotEnoughReplicas, Message: "fewer replicas are in sync than min.insync.replicas", RetryAfter: 100 * time.Millisecond}
	errMinISRAfter = &wire.Error{Code: wire.CodeNotEnoughReplicasAfterAppend, Message: "the in-sync replicas fell below min.insync.replicas while the request waited; it may still take effect"}
)

// Errors of a leader with a damaged log.
var (
	errIncomplete = errors.New("the producer state is incomplete until damaged records are repaired")
	errDamaged    = errors.New("damaged records could not be repaired at once")
	errRepairing  = &wire.Error{Code: wire.CodeNotLeader, Message: "the leader is repairing its producer state", RetryAfter: 100 * time.Millisecond}
)

// definite returns the client's error for an append that failed without changing
// the log. It returns nil if the outcome is unknown.
func definite(err error) error {
	code := wire.CodeOf(err)
	if !code.Definite() || errors.Is(err, storage.ErrBroken) {
		return nil
	}
	refusal := &wire.Error{Code: code, Message: err.Error()}
	switch code {
	case wire.CodeDiskFull:
		refusal.RetryAfter, refusal.Limit = time.Second, wire.LimitDiskFull
	case wire.CodeBusy:
		refusal.RetryAfter, refusal.Limit = time.Second, wire.LimitFiles
	}
	return refusal
}

// These have the codes of min.insync.replicas, which every native and Kafka client retries.
var (
	errMinRacks = &wire.Error{Code: wire.CodeNotEnoughReplicas, RetryAfter: errMinISR.RetryAfter,
		Message: "the in-sync replicas span fewer racks than min.insync.racks"}
	errMinRacksAfter = &wire.Error{Code: wire.CodeNotEnoughReplicasAfterAppend, RetryAfter: errMinISRAfter.RetryAfter,
		Message: "the in-sync replicas fell below min.insync.racks while the request waited; it may still take effect"}
)
