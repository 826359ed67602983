package shard

import (
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// stalledAfter is how long a shard may be out of service before that is reported.
// A failover, or a repair from another replica, takes less.
const stalledAfter = 10 * time.Second

var topicNames = [...]string{
	wire.GroupCoordinator: "@groups", wire.TxnCoordinator: "@transactions", wire.DelayCoordinator: "@delays",
	wire.MirrorCoordinator: "@mirrors",
}

// An outage is the time in which this broker leads a shard without serving it.
// It is immutable.
type outage struct {
	since time.Duration // monotonic
	err   error         // of the last replay; nil if none has failed
}

func (o *outage) damaged() bool { return o != nil && errors.As(o.err, new(*storage.CorruptRange)) }

// Health reports the shards that this broker leads but does not serve.
func (r *Runtime[M]) Health(report *health.Report) {
	for _, s := range r.all() {
		o := s.outage.Load()
		if o == nil {
			continue
		}
		name := fmt.Sprintf("%s/%d", topicNames[s.Kind], s.partition)
		switch describe := "teralog partition describe " + name; {
		case o.damaged():
			report.Problem("shard_failed", s.failure(o), "teralog partition skip-damage "+name)
		case o.err != nil:
			report.Problem("shard_failed", s.failure(o), describe)
		case report.Now.Mono-o.since < stalledAfter:
		case s.Topic.State(s.partition).Ready:
			report.Problem("shard_loading", fmt.Sprintf("%s coordinator %d has been replaying its log for over %v", s.Kind, s.partition, stalledAfter), describe)
		default:
			report.Problem("shard_loading", fmt.Sprintf("%s coordinator %d has waited over %v for its log to be committed", s.Kind, s.partition, stalledAfter), describe)
		}
	}
}

func (s *slot) failure(o *outage) string {
	return fmt.Sprintf("%s coordinator %d cannot load its log: %v", s.Kind, s.partition, o.err)
}

// refusal returns the error for a request during an outage with a failed replay.
func (s *slot) refusal(o *outage) error {
	err := &wire.Error{Code: wire.CodeCoordinatorUnavailable, Message: s.failure(o) + "; see `teralog cluster health`"}
	if o.damaged() && s.Now().Mono-o.since >= stalledAfter {
		return lastingDamage{err}
	}
	return err
}

// lastingDamage marks the refusal of a shard that probably needs an operator.
type lastingDamage struct{ refusal *wire.Error }

func (e lastingDamage) Error() string { return e.refusal.Error() }
func (e lastingDamage) Unwrap() error { return e.refusal }

// ListingError returns the error with which a listing of one shard fails. Members
// and producers wait for a damaged shard, but a listing gets CORRUPT, so that the
// client goes on to show the other shards.
func ListingError(err error) error {
	if e, ok := errors.AsType[lastingDamage](err); ok {
		return &wire.Error{Code: wire.CodeCorrupt, Message: e.refusal.Message}
	}
	return err
}
