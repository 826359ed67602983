package client

import (
	"time"

	"github.com/teralog/teralog/client/worker"
)

// startWrite ends the attempt at j only when its emitted records are stored. Until then j is
// unfinished, which holds back its key and the commit.
func (d *dispatcher) startWrite(j *job, records []Record) {
	p := j.window.owner
	j.write = d.emitter.Prepare(internalRecords(records))
	p.writing++
	j.write.Start(func(err error) {
		d.post(func() {
			j.write = nil
			p.writing--
			if err != worker.ErrAbandoned { // otherwise the partition's next owner repeats it
				d.attempted(j, err)
			}
		})
	})
}

// limitWrites abandons the writes of draining partitions after as long as a stop waits for a
// commit, and in time for a rebalance.
func (d *dispatcher) limitWrites(partitions []*handledPartition) *time.Timer {
	return time.AfterFunc(min(d.o.SessionTimeout, d.o.ProcessTimeout/2), func() {
		d.post(func() {
			for _, p := range partitions {
				p.abandonWrites()
			}
		})
	})
}

func (p *handledPartition) abandonWrites() {
	for _, w := range []*window{&p.source, &p.retry} {
		for _, j := range w.jobs {
			if j.write != nil {
				j.write.Abandon()
			}
		}
	}
}
