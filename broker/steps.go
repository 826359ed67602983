package broker

import "github.com/teralog/teralog/repl"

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
	StepCoord StepKind = iota // the metadata: decide and append, or make durable and answer
	StepSet                   // a partition, a flush, or a directory's janitor
	StepHosts                 // one job of reconciling replicas or watching other brokers
	StepReady                 // never returned; woken fetches are StepWork
	StepWork                  // one job of a background queue
	StepLine                  // never returned
)

// Steps appends to dst what may happen now, in an order that depends on
// nothing but the broker's history. StepCoord may turn out to do nothing.
func (b *Broker) Steps(dst []Step) []Step {
	now := b.time()
	queues := b.work.Pending()
	control := b.control.Pending()
	if b.set != nil { // nil while New yields early in the start
		dst = append(dst, Step{Kind: StepCoord})
		for _, s := range b.set.Steps(nil, now) {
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
	now := b.time()
	switch s.Kind {
	case StepCoord:
		worked, err := b.coord.Turn(now)
		b.report(err)
		return worked
	case StepSet:
		b.set.Step(s.Set, now)
	case StepHosts:
		b.control.Step(s.Queue)
	case StepWork:
		b.work.Step(s.Queue)
	}
	return true
}
