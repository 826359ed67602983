package broker

import (
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// TestReplicatedRoundCost counts what one request allocates in the client and three
// brokers together, and the goroutines that it starts.
func TestReplicatedRoundCost(t *testing.T) {
	if testenv.Race || mem.Checked {
		t.Skip("this build does not reuse pooled objects")
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))  // or the counts would depend on timing
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // collections empty the pools
	synctest.Test(t, func(t *testing.T) {
		c := newTrio(t)
		c.start(0, 1, 2)
		for i := range c.members {
			defer c.stop(i)
		}
		time.Sleep(3 * time.Second)
		admin := dial(t, c.net, "node1:7400")
		defer admin.Close()
		id := createOn(t, admin, "t", 1, flushAsync)
		time.Sleep(time.Second)
		state := c.members[0].Broker().Image().Partition(wire.PartitionID{Topic: id})
		if len(state.ISR) != 3 {
			t.Fatalf("the ISR is %v", state.ISR)
		}
		conn := dial(t, c.net, fmt.Sprintf("node%d:7400", state.Leader))
		defer conn.Close()
		b := batchOf(t, wire.BuilderOptions{Topic: id}, "v")
		req, resp := &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{b}}, new(wire.ProduceResponse)
		const rounds = 200
		run := func() {
			for range rounds {
				if err := conn.Do(context.Background(), req, resp); err != nil || resp.Results[0].Code != wire.CodeOK {
					t.Fatal(err, resp.Results)
				}
			}
		}
		defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
		runtime.MemProfileRate = 1
		run()
		allocated, started := productAllocations(), goroutinesCreated()
		run()
		started, allocated = goroutinesCreated()-started, productAllocations()-allocated
		// One View for each replica's append, and one for the leader's high watermark.
		// Dividing leaves out first uses.
		if allocated == 0 || allocated/rounds > 4 || started > rounds/10 {
			t.Errorf("%d rounds made %d allocations and started %d goroutines", rounds, allocated, started)
		}
	})
}

// productAllocations counts the profiled allocations, except those of the test's own
// network, disks and counting.
func productAllocations() (n int64) {
	runtime.GC() // publishes the profile
	var records []runtime.MemProfileRecord
	for size, ok := 0, false; !ok; {
		records = make([]runtime.MemProfileRecord, size+100)
		size, ok = runtime.MemProfile(records, true)
	}
	isTest := func(pc uintptr) bool {
		f := runtime.FuncForPC(pc - 1)
		file, _ := f.FileLine(pc - 1)
		return strings.Contains(file, "/memnet") || strings.Contains(file, "/memfs") ||
			strings.HasSuffix(f.Name(), ".productAllocations") || strings.HasPrefix(f.Name(), "runtime/metrics.")
	}
	for i := range records {
		if !slices.ContainsFunc(records[i].Stack(), isTest) {
			n += records[i].AllocObjects
		}
	}
	return n
}

func goroutinesCreated() uint64 {
	sample := []metrics.Sample{{Name: "/sched/goroutines-created:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}
