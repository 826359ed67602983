package torture

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
)

// A workload exercises one feature while faults are injected. Its topics need
// flush=sync, because a run cuts the power of all brokers.
type workload interface {
	// setUp runs before the first fault.
	setUp(ctx context.Context) error
	// run works until ctx ends, after the last fault. An earlier error fails the run.
	run(ctx context.Context) error
	// progress counts the work completed end to end. It is called while run works.
	progress() int64
	// verify checks the outcome on healthy brokers and summarizes it in one line.
	verify(ctx context.Context) (summary string, err error)
}

// workloads has one row per feature. Each gets a client of its own, whose requests
// outlast every fault and which is closed after verify.
var workloads = []struct {
	name string
	make func(c *client.Client, seed uint64) workload
}{
	{"groups", newGroupReaders},
	{"handlers", newHandlers},
	{"bank", newBank},
	{"delays", newDelays},
	{"compaction", newCompaction},
}

type runningWorkload struct {
	workload
	row    int
	client *client.Client
	cancel context.CancelFunc
	ended  sync.WaitGroup
}

// selectWorkloads parses the value of --workloads.
func selectWorkloads(list string) (selected []*runningWorkload, err error) {
	names, known := strings.Split(list, ","), []string{"all", "none"}
	for i, w := range workloads {
		known = append(known, w.name)
		if slices.Contains(names, "all") || slices.Contains(names, w.name) {
			selected = append(selected, &runningWorkload{row: i})
		}
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("unknown workload %q; choose from %s", name, strings.Join(known, ", "))
		}
	}
	return selected, nil
}

func (t *torture) startWorkloads(ctx context.Context, connect func() (*client.Client, error)) (err error) {
	for _, w := range t.extra {
		if w.client, err = connect(); err != nil {
			return err
		}
		row := workloads[w.row]
		running, cancel := context.WithCancel(ctx)
		w.workload, w.cancel = row.make(w.client, t.seed), cancel
		if err := w.setUp(ctx); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		w.ended.Go(func() {
			if err := w.run(running); err != nil && running.Err() == nil {
				t.h.violate("%s: %v", row.name, err)
			}
		})
	}
	return nil
}

// awaitWorkloads waits until every workload has made new progress, or one has failed.
func (t *torture) awaitWorkloads(ctx context.Context) error {
	before := make([]int64, len(t.extra))
	for i, w := range t.extra {
		before[i] = w.progress()
	}
	for i, w := range t.extra {
		what, doing := "progress of the workload "+workloads[w.row].name, t.doing.Load()
		t.doing.Store(new(*doing + "; waiting for " + what))
		if err := t.await(ctx, 2*recoverLimit, what, func() bool { return w.progress() > before[i] || len(t.h.violations()) > 0 }); err != nil {
			return err
		}
		t.doing.Store(doing)
	}
	return nil
}

func (t *torture) verifyWorkloads(ctx context.Context) error {
	defer t.closeWorkloads()
	limited, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	t.result.Workloads = map[string]string{}
	for _, w := range t.extra {
		w.ended.Wait()
		name := workloads[w.row].name
		t.show.Say("%6.1f s verifying %s", time.Since(t.begun).Seconds(), name)
		summary, err := w.verify(limited)
		if t.result.Workloads[name] = summary; err != nil {
			t.h.violate("%s: %v", name, err)
		}
	}
	return ctx.Err()
}

func (t *torture) closeWorkloads() {
	for _, w := range t.extra {
		if w.cancel != nil {
			w.cancel()
			w.client.Close()
			w.ended.Wait()
		}
	}
	t.extra = nil
}
