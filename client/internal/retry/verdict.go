package retry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/wire"
)

var (
	// ErrTimeout is exported by package client.
	ErrTimeout = errors.New("delivery timeout")
	// ErrIndefinite is exported by package client.
	ErrIndefinite = errors.New("the outcome is not known: the record may be in the log or appear later")
	// ErrNoLeader is the cause of a wait for an election.
	ErrNoLeader = wire.Errorf(wire.CodeOffline, "the partition has no leader")
)

// A Verdict is what a failed attempt means for the next one.
type Verdict struct {
	Definite bool          // the attempt will never take effect
	Again    bool          // another one may succeed
	Stale    bool          // the metadata should be refreshed first
	Wait     time.Duration // the broker's hint
}

// Judge classifies the error of an attempt. One without a protocol code comes from the
// network, so the request may have arrived unless it wraps wire.ErrNotSent.
func Judge(err error) Verdict {
	if _, ok := errors.AsType[final](err); ok {
		return Verdict{Definite: true}
	}
	notSent := errors.Is(err, wire.ErrNotSent)
	var code wire.Code
	if !errors.As(err, &code) {
		return Verdict{Definite: notSent, Again: true, Stale: true}
	}
	v := Verdict{Definite: notSent || code.Definite(), Again: code.Retriable(), Stale: notSent}
	if e, ok := errors.AsType[*wire.Error](err); ok {
		v.Wait = e.RetryAfter
	}
	switch code {
	case wire.CodeNotLeader, wire.CodeFencedEpoch, wire.CodeUnknownEpoch,
		wire.CodeUnknownTopic, wire.CodeUnknownPartition, wire.CodeTopicRecreated,
		wire.CodeOffline, wire.CodeShuttingDown, wire.CodeStaleRouting, wire.CodeTimeout,
		// A broker in these states may have been replaced without being able to learn of it.
		wire.CodeDiskFull, wire.CodeDiskSlow, wire.CodeStorageError, wire.CodeStoreKey,
		wire.CodeNotEnoughReplicas, wire.CodeNotEnoughReplicasAfterAppend:
		v.Stale = true
	}
	return v
}

// Final marks an error as definite and not worth a retry, whatever its code.
func Final(err error) error { return final{err} }

type final struct{ error }

func (f final) Unwrap() error { return f.error }

// WithCause adds the last cause, if any, to a timeout. Other errors are returned
// as they are.
func WithCause(err, cause error) error {
	if cause == nil || err != context.DeadlineExceeded && err != ErrTimeout {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}
