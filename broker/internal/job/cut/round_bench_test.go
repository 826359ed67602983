//go:build unix

package cut_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard/shardtest"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// cpuTime returns what the process uses while f runs.
func cpuTime(f func()) time.Duration {
	var before, after syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &before) // it cannot fail
	f()
	syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}

// BenchmarkRound takes and stores a cut of a LargeSource in which ten partitions have changed.
// It leaves out the keeper's polls, bounds and commits of offsets.
func BenchmarkRound(b *testing.B) {
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	source, host := cut.NewLargeSource(b), shardtest.New(1)
	store := standby.NewStore(host.Config())
	host.Elect()
	store.Refresh()
	host.Advance(5 * time.Second)
	copies := standby.Copies{Local: map[wire.TopicID]wire.TopicID{}, Progress: map[wire.PartitionID]standby.Progress{}}
	for _, id := range source.Request.Topics {
		copies.Local[id] = id
		for n := range int32(5) {
			copies.Progress[wire.PartitionID{Topic: id, Partition: n}] = standby.Progress{End: 1 << 32}
		}
	}
	var leaders, driver, driverAndKeeper time.Duration
	var linkBytes int
	ask := func(action uint8, body, result any) ([][]byte, error) {
		req := cut.NewRequest(action, body)
		var resp *wire.MirrorCutResponse
		driver += cpuTime(func() { resp = source.Drive(req) })
		linkBytes += len(req.Body) + len(resp.Body) + len(resp.Data)
		return cut.Decode(resp.Body, resp.Data, result)
	}
	var follower cut.Follower
	var sorter standby.Sorter
	var queue standby.Queue
	base := new(standby.Cut)
	keep := func() {
		_, err := follower.Take(ask, source.Request)
		must(err)
		topics, err := sorter.Topics(follower.Parts)
		must(err)
		for _, t := range topics {
			t.Local = t.Topic
		}
		queue.Add(&standby.Cut{Time: base.Time + 1, Topics: topics}, copies)
		base = base.Then(queue.Advance(copies), copies.Local)
		store.Save(host.State(0).Epoch, feature.LargeCuts, wire.UUID{1}, base, must)
		host.Settle()
	}
	source.Lead()
	keep()
	driver, linkBytes, source.PeerBytes = 0, 0, 0
	b.ReportAllocs()
	for b.Loop() {
		source.Write()
		leaders += cpuTime(source.Lead)
		driverAndKeeper += cpuTime(keep)
	}
	n := float64(b.N)
	b.ReportMetric(leaders.Seconds()*1000/n/cut.LargeBrokers, "leader-cpu-ms/op")
	b.ReportMetric(driver.Seconds()*1000/n, "driver-cpu-ms/op")
	b.ReportMetric((driverAndKeeper-driver).Seconds()*1000/n, "keeper-cpu-ms/op")
	b.ReportMetric(float64(source.PeerBytes)/n, "peer-B/op")
	b.ReportMetric(float64(linkBytes)/n, "link-B/op")
	b.ReportMetric(float64(len(follower.Parts)), "parts")
}
