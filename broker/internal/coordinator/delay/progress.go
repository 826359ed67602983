package delay

import "github.com/teralog/teralog/wire"

// Progress describes the shards that this broker leads.
type Progress struct {
	Shards int
	Due    int                              // targets with due records that are neither frozen nor denied
	Taken  map[wire.PartitionID]wire.Offset // positions in delay topics
}

// ReleaseDue follows a step of the clock without waiting for the next tick, and reports
// what remains of the records that are due by the given time.
func (c *Coordinator) ReleaseDue(by int64, done func(Progress, error)) {
	p := Progress{Taken: map[wire.PartitionID]wire.Offset{}}
	c.shards.Each(func(m *machine) {
		p.Shards++
		m.intakes.stopBatching()
		for _, t := range m.targets {
			if m.arm(t); t.deliverable() && t.nextDue() <= by && m.frozen(t.id) == nil {
				p.Due++
			}
		}
		for r, in := range m.intakes.all {
			p.Taken[r.Source] = max(p.Taken[r.Source], in.stored.offset)
		}
	}, func(err error) { done(p, err) })
}
