package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// A TopicPartition names one partition.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// String returns "topic/partition".
func (p TopicPartition) String() string { return fmt.Sprintf("%s/%d", p.Topic, p.Partition) }

// GroupOptions configure a GroupConsumer. Group and one of Topics and Pattern
// are required.
type GroupOptions struct {
	// Group is the group's name. A Temporary group may leave it empty.
	Group string

	// Topics need not exist yet. Pattern adds every topic that it matches, now or
	// later, except retry and dead-letter topics.
	Topics  []string
	Pattern *regexp.Regexp

	// Range.From is where to start in a partition without a committed offset; the
	// default is its first record. Partitions created later are always read from
	// their first record. With Range.To, Poll ends with ErrEnd.
	Range Range
	// RangeOf, if set, replaces Range for each partition. Range.To still decides
	// whether Poll ends. It is called from other goroutines, concurrently.
	RangeOf func(context.Context, TopicPartition) (Range, error)

	// Temporary deletes the group and its offsets when its last member leaves.
	Temporary bool

	// Strategy must be the same for all members. The default is sticky.
	Strategy wire.Strategy

	// Instance makes the member static. Close then keeps its partitions reserved
	// for SessionTimeout, and a new consumer with the same Instance takes them over
	// without a rebalance. One that is still running fails with FENCED_INSTANCE.
	Instance string

	// SessionTimeout is how long the group waits for a member that has crashed or
	// is cut off. 0 is 10 s.
	SessionTimeout time.Duration
	// ProcessTimeout is the longest time between two Polls. A member that exceeds
	// it loses its partitions. 0 is 5 minutes.
	ProcessTimeout time.Duration

	// UnorderedGrowth gives up key order when partitions are added. By default, records
	// written after the addition are held back until the group has committed all earlier ones,
	// so members with ManualCommit must commit when they run idle.
	UnorderedGrowth bool
	fenceOnCommits  bool // with ManualCommit, records may be unprocessed at the next Poll

	// ManualCommit turns automatic commits off. Otherwise a record counts as
	// processed once Poll is called again, and processed records are committed
	// every CommitInterval (0 is 1 s), before a partition moves, and by Close.
	ManualCommit   bool
	CommitInterval time.Duration

	// The callbacks run inside Poll or Close and may call any other method.
	// OnAssigned precedes the first record of new partitions. OnRevoked precedes
	// their handover and may still commit. OnLost reports partitions that another
	// member may already have; they can no longer be committed.
	OnAssigned, OnRevoked, OnLost func([]TopicPartition)

	// OnReset reports that the position was no longer in the log and has moved as
	// Consumer.Reset says. It is required unless that is ResetNever. After
	// TRUNCATED, the position returns to the first lost record under every policy.
	OnReset func(cause *FetchError, to wire.Offset)

	// Consumer configures fetching.
	Consumer ConsumerOptions
}

func (o *GroupOptions) fill() error {
	if o.Temporary {
		orDefault(&o.Group, "temporary-"+randomName())
	}
	orDefault(&o.SessionTimeout, 10*time.Second)
	orDefault(&o.ProcessTimeout, 5*time.Minute)
	orDefault(&o.CommitInterval, time.Second)
	o.Topics = slices.Clone(o.Topics)
	switch {
	case len(o.Topics) == 0 && o.Pattern == nil:
		return errors.New("client: a group consumer needs Topics or a Pattern")
	case min(o.SessionTimeout, o.ProcessTimeout, o.CommitInterval) < time.Millisecond || max(o.SessionTimeout, o.ProcessTimeout) > 24*time.Hour:
		return wire.Errorf(wire.CodeInvalidRequest, "a group's timeouts and commit interval must be between 1ms and 24h")
	case o.Consumer.Reset > ResetEnd:
		return fmt.Errorf("client: unknown reset policy %d", o.Consumer.Reset)
	case o.Consumer.Reset != ResetNever && o.OnReset == nil:
		return errors.New("client: a reset policy needs OnReset, because a reset skips or repeats records")
	}
	return wire.CheckGroupName(o.Group)
}

func randomName() string { return strings.ToLower(rand.Text()[:16]) }
