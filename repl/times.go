package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
)

// Times are the latencies of the stages of writes, sampled from one in seven of
// each partition's appends. They may be read at any time.
type Times struct {
	Queue  mem.Latency // from Write.Since until the event loop takes the write
	Append mem.Latency // of one append, for all writes of an iteration
	Flush  mem.Latency // from there to the ack, for writes that wait for the disk

	Replication mem.Latency // likewise, for writes that wait for followers
}

// One in sampleEvery iterations with writes is sampled.
const sampleEvery = 7

// Times returns the latencies of the stages of writes.
func (s *Set) Times() *Times { return &s.times }

// WriteTimes say when one write passed each stage, on the monotonic clock. They
// are 0 for stages that it did not reach or wait for.
type WriteTimes struct {
	Taken, Appended time.Duration
	Flushed         time.Duration // the flush mode allowed the ack
	Replicated      time.Duration
}

// sample decides whether the iteration with these tasks is sampled.
func (wr *writer) sample(tasks []task, now mem.Now) {
	wr.sampledAt = 0
	for i := range tasks {
		if len(tasks[i].writes) > 0 {
			if wr.iterations++; wr.iterations%sampleEvery == 0 {
				wr.sampledAt = now.Mono
			}
			return
		}
	}
}

// recordQueueTime records how long ws were queued, if the iteration is sampled.
func (wr *writer) recordQueueTime(ws []Write) {
	if wr.sampledAt > 0 && len(ws) > 0 && ws[0].Since > 0 {
		wr.times.Queue.Record(wr.sampledAt - ws[0].Since)
	}
}
