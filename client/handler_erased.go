package client

import (
	"context"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// A handler has records in memory that an erasure cannot reach. So it asks for them before it writes
// a retry or a dead letter, and after erasedCheckInterval while they wait for another attempt.
const (
	erasedCheckInterval = 30 * time.Second
	erasedCheckTimeout  = 2 * time.Second
)

// erasedJobs returns those of some jobs whose records are erased. If no broker can tell, it returns none, which loses nothing.
func (c *Client) erasedJobs(ctx context.Context, jobs []*job) (erased []*job) {
	ctx, cancel := context.WithTimeout(ctx, erasedCheckTimeout)
	defer cancel()
	type position struct {
		id     wire.PartitionID
		record wire.ErasedRecord
	}
	for some := range slices.Chunk(jobs, wire.MaxErasedPerRequest) {
		req, byPosition := &wire.ErasureRequest{Action: wire.ErasureCheck}, map[position][]*job{}
		places := map[wire.PartitionID]int{}
		for _, j := range some {
			at := position{j.window.owner.id, wire.ErasedRecord{Offset: j.Offset, Time: j.Time}}
			if _, known := places[at.id]; !known {
				places[at.id], req.Partitions = len(req.Partitions), append(req.Partitions, wire.ErasedPartition{ID: at.id})
			}
			p := &req.Partitions[places[at.id]]
			p.Records, byPosition[at] = append(p.Records, at.record), append(byPosition[at], j)
		}
		var resp wire.ErasureResponse
		if c.askAny(ctx, req, &resp) != nil {
			break
		}
		for _, p := range resp.Erased {
			for _, r := range p.Records {
				erased = append(erased, byPosition[position{p.ID, r}]...)
			}
		}
	}
	return erased
}

// dropErasedMoves leaves erased records out of a commit's moves. It runs in the commit, which has the jobs to itself.
func (c *Client) dropErasedMoves(ctx context.Context, jobs []*job) {
	for _, j := range c.erasedJobs(ctx, slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return j.move == nil })) {
		j.move, j.diverted = nil, j.diverted || j.diverts // the commit then ends the diversion
	}
}

// finishErased ends the waits for a retry of the records that are erased.
func (d *dispatcher) finishErased() {
	d.nextErasedCheck = d.c.now() + erasedCheckInterval
	var waiting []*job
	for _, w := range d.windows {
		for _, j := range w.jobs {
			if j.timer != nil && !j.finished {
				waiting = append(waiting, j)
			}
		}
	}
	if len(waiting) == 0 {
		return
	}
	d.tasks.Go(func() {
		erased := d.c.erasedJobs(d.ctx, waiting)
		d.post(func() {
			for _, j := range erased {
				if j.erased = true; j.timer.Stop() {
					d.attempted(j, nil)
				}
			}
		})
	})
}
