package broker

import (
	"fmt"
	"syscall"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/repl"
)

// A Step is one thing that may happen next in a manual broker. A simulator
// draws one from Steps; in production they happen at once, on goroutines.
type Step struct {
	Kind  StepKind
	Set   repl.Step // of StepSet
	Queue int       // of StepWork and StepHosts
}

// A StepKind says what a Step does.
type StepKind uint8

// The kinds of steps.
const (
	StepCoord StepKind = iota // the metadata: decide and append, or make durable and respond
	StepSet                   // a partition, a flush, or a directory's checkpointer
	StepHosts                 // one job of reconciling replicas or watching other brokers
	StepReady                 // never returned; woken fetches are StepWork
	StepWork                  // one job of a background queue
	StepLine                  // never returned
)

// Steps appends to dst what may happen now, in an order that depends on
// nothing but the broker's history. StepCoord may turn out to do nothing.
func (b *Broker) Steps(dst []Step) []Step {
	now := b.env.Now()
	queues := b.work.Pending()
	control := b.node.Control().Pending()
	if b.node.Set() != nil { // nil while New yields early in the start
		dst = append(dst, Step{Kind: StepCoord})
		for _, s := range b.node.Set().Steps(nil, now) {
			dst = append(dst, Step{Kind: StepSet, Set: s})
		}
	}
	for _, q := range control {
		dst = append(dst, Step{Kind: StepHosts, Queue: q})
	}
	for _, q := range queues {
		dst = append(dst, Step{Kind: StepWork, Queue: q})
	}
	return dst
}

// Step lets s happen, which Steps returned at the same time. It returns whether
// there was anything to do.
func (b *Broker) Step(s Step) (worked bool) {
	now := b.env.Now()
	switch s.Kind {
	case StepCoord:
		return b.node.StepMetadata(now)
	case StepSet:
		b.node.Set().Step(s.Set, now)
	case StepHosts:
		b.node.Control().Step(s.Queue)
	case StepWork:
		b.work.Step(s.Queue)
	}
	return true
}

// Turn does all waiting work once, for a caller that does not choose the order. It
// reports whether there was any.
func (b *Broker) Turn() (worked bool) {
	for _, s := range b.Steps(nil) {
		worked = b.Step(s) || worked
	}
	return worked
}

// yield makes progress while the start of a manual broker waits.
func (b *Broker) yield() error {
	if b.env.Yield != nil {
		if !b.env.Yield(b) {
			return node.ErrStopped
		}
	} else if !b.Turn() {
		return fmt.Errorf("the metadata log is waiting for disk space: %w", syscall.ENOSPC)
	}
	return nil
}

func init() {
	kafkagroup.CoordinatorOf = func(b any) kafkagroup.Coordinator { return b.(*Broker).coordinators.Groups }
}
