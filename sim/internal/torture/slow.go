package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// reliefLimit is how long a slow broker may stay in an ISR. It allows for a machine so busy
// that at times the other brokers are slow too.
const reliefLimit = 30 * time.Second

// A stutter makes a broker slow by stopping one of its resources again and again.
type stutter struct {
	what         string
	stopped      time.Duration // of each cycle, after which it works for stutterGap
	stop, resume func() error
}

const stutterGap = 100 * time.Millisecond

func (t *torture) stutters() []stutter {
	return []stutter{
		{"process", 550 * time.Millisecond, t.p.Suspend, t.p.Resume},
		{"disk", 700 * time.Millisecond, func() error { return t.tell("stall") }, func() error { return t.tell("go") }},
		{"link", 450 * time.Millisecond, func() error {
			_, err := t.isolate()
			return err
		}, func() error { return t.heal(injection{}) }},
	}
}

func (s stutter) run(ctx context.Context) error {
	for ctx.Err() == nil {
		err := s.stop()
		time.Sleep(s.stopped)
		if err := errors.Join(err, s.resume()); err != nil {
			return err
		}
		time.Sleep(stutterGap)
	}
	return nil
}

// slowDown makes the target slow, in the next way each time. The fault ends only once the cluster has reacted.
func (t *torture) slowDown(ctx context.Context) (injection, error) {
	if t.rack == witnessRack { // no acknowledgement waits for it
		t.node = t.anyOther()
	}
	all := t.stutters()
	s := all[(t.seed+uint64(t.result.Faults["slow"]))%uint64(len(all))]
	stuttering, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() { ended <- s.run(stuttering) }()
	what := fmt.Sprintf("a slow %s on node %d", s.what, t.id)
	return injection{what: what, end: func() error {
		err := t.awaitRelief(ctx)
		cancel()
		if err := errors.Join(err, <-ended); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		if t.wasSlow { // a restart ends the growth of its waits
			return t.stop()
		}
		t.wasSlow = true
		return nil
	}}, nil
}

// awaitRelief waits until health names the target as slow, and nothing waits for it any more.
func (t *torture) awaitRelief(ctx context.Context) error {
	var missing error
	err := t.await(ctx, reliefLimit, "the demotion of the slow broker", func() bool {
		time.Sleep(10 * pollInterval)
		missing = t.relieved(ctx)
		return missing == nil
	})
	return errors.Join(err, missing)
}

func (t *torture) relieved(ctx context.Context) error {
	h, err := t.admin.Health(ctx)
	if err != nil {
		return err
	}
	node := wire.NodeID(t.id)
	named := slices.ContainsFunc(h.Findings, func(f wire.Finding) bool {
		return f.Kind == "broker_slow" && strings.Contains(f.Cause, fmt.Sprintf("node %d is slow", node))
	})
	if !named || h.Cluster.Controller == node {
		return fmt.Errorf("controller %d, findings %+v", h.Cluster.Controller, h.Findings)
	}
	for _, topic := range t.l.topics {
		all, err := t.admin.ListPartitions(ctx, topic.name, wire.AnyPartition)
		if err != nil {
			return err
		}
		for _, p := range all {
			if slices.Contains(p.ISR, node) {
				return fmt.Errorf("it is still in the ISR of %s/%d", topic.name, p.ID.Partition)
			}
		}
	}
	return nil
}
