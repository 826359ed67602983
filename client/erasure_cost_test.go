//go:build unix

package client_test

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// TestCostOfAThousandErasures runs in real time, on one broker with a disk in memory. It asserts on counts, and logs the times.
func TestCostOfAThousandErasures(t *testing.T) {
	testenv.Long(t)
	const customers, erasures, ordersEach, round = 2000, 1000, 3, 15 * time.Second
	r, ctx := newLogRig(t, 1, purgeWithin(2*round)), t.Context()
	r.ok(r.create("segment.bytes=64KiB"))
	_, err := r.c.CreateTopic(ctx, client.TopicSpec{Name: "other"})
	r.ok(err)
	for i := range customers * ordersEach {
		r.put(numbered(i%customers, 200))
	}
	segments := len(filesWithSuffix(r.Disk(1), "data/topics/t", ".log"))
	quiet, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	latencyBefore, cpuBefore, bytesBefore := r.produceLatency(quiet), idleCPU(t), r.metadataBytes()

	work := r.countWork()
	busy, stop := context.WithCancel(ctx)
	defer stop()
	latency, began := make(chan string, 1), time.Now()
	go func() { latency <- r.produceLatency(busy) }()
	var ids []string
	for n := range erasures {
		key := fmt.Append(nil, n*customers/erasures)
		plan, err := r.c.Operator().PlanErasure(ctx, client.ErasureQuery{Topics: []string{"t"},
			Lookups: func(string) ([]wire.Filter, error) { return []wire.Filter{{Key: key}}, nil },
			Match:   func(*client.FoundRecord) (bool, error) { return true, nil }})
		r.ok(err)
		id, err := plan.Erase(ctx, client.ErasureOptions{})
		r.ok(err)
		ids = append(ids, id)
	}
	submitted := time.Since(began)
	for _, id := range ids {
		r.awaitErasure(id, wire.ErasureConfirmed)
	}
	finished, rewrites, written := time.Since(began), work.rewrites.Load(), work.written.Load()
	stop()
	latencyMeanwhile := <-latency

	work = r.countWork()
	version := r.Broker(1).Image().TableVersion("erasures")
	cpuAfter, bytesAfter := idleCPU(t), r.metadataBytes()
	t.Logf("%d erasures submitted in %v, confirmed after %v", erasures, submitted.Round(time.Millisecond), finished.Round(time.Millisecond))
	t.Logf("%d rewrites of %d segments and %d KiB written; one by one, it would be %d rewrites of up to 64 KiB", rewrites, segments, written>>10, erasures*ordersEach)
	t.Logf("produce latency on another topic: %s before, %s meanwhile", latencyBefore, latencyMeanwhile)
	t.Logf("idle CPU time a second: %v before, %v after; tables of the metadata: %d bytes before, %d after", cpuBefore, cpuAfter, bytesBefore, bytesAfter)
	if rounds := int64(submitted/round) + 2; rewrites == 0 || rewrites > rounds*int64(segments) {
		t.Errorf("want at most one rewrite of each segment in each of %d rounds", rounds)
	}
	if written == 0 || written > rewrites*(64<<10) {
		t.Error("want at most one segment's bytes for each rewrite")
	}
	if bytesAfter-bytesBefore > 500*erasures {
		t.Error("a finished erasure keeps over 500 bytes")
	}
	if read := work.read.Load(); read > 0 || r.Broker(1).Image().TableVersion("erasures") != version {
		t.Errorf("finished erasures have read %d bytes, or changed the metadata", read)
	}
	if keys, err := r.keys(client.Start()); err != nil || len(keys) != (customers-erasures)*ordersEach {
		t.Errorf("%d records are left (%v)", len(keys), err)
	}
}

// produceLatency writes to the topic "other" until ctx ends, and describes how long that took.
func (r *logRig) produceLatency(ctx context.Context) string {
	var all []time.Duration
	for ; ctx.Err() == nil || len(all) == 0; time.Sleep(5 * time.Millisecond) {
		began := time.Now()
		if _, err := r.p.Produce(r.t.Context(), client.Record{Topic: "other", Value: []byte("v")}); err != nil {
			return err.Error()
		}
		all = append(all, time.Since(began).Round(time.Microsecond))
	}
	slices.Sort(all)
	return fmt.Sprintf("p50 %v, p99 %v, max %v", all[len(all)/2], all[len(all)*99/100], all[len(all)-1])
}

func (r *logRig) metadataBytes() (sum int) {
	for _, bytes := range r.Broker(1).Image().TableSizes {
		sum += bytes
	}
	return sum
}

// idleCPU returns the time that the process uses in a second without requests.
func idleCPU(t *testing.T) time.Duration {
	const seconds = 5
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	time.Sleep(time.Second)
	before := used()
	time.Sleep(seconds * time.Second)
	return (used() - before) / seconds
}
