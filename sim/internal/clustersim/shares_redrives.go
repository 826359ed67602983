package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A redrive is a dead letter that has been written to its group's retry topic. The
// leaders trim that topic, so the checks cannot read it.
type redrive struct {
	job
	position wire.Offset // in the retry topic
	ackedAt  time.Duration
}

func (g *shareGroup) allRedrives() []redrive {
	all := slices.Clone(g.redrives)
	for _, m := range g.moves {
		all = append(all, m.redrives...)
	}
	return all
}

// copyForRedrive gives the copy a value of its own, and so a history of its own. It may fail again.
func (w *shares) copyForRedrive(j job) (job, wire.Record) {
	fate := w.c.Rand("share redrives").IntN(8)
	j.value = fmt.Sprint("job-", len(w.sent))
	w.sent[j.value] = &sentJob{key: j.key, redriven: true, poison: fate == 0, rejected: fate > 5}
	e := handlertopic.Envelope{
		Record: wire.Record{Offset: j.offset, Time: w.c.Now.Wall, Key: keyBytes(j.key), Value: []byte(j.value)},
		Topic:  shareTopic, Partition: j.partition, Redrives: 1,
	}
	return j, e.Seal()
}

// redrive makes one attempt for a rejected record, and leaves its letter in place.
func (w *shares) redrive(g *shareGroup, d *delivery) {
	c, original := w.c, w.sent[d.value]
	t := c.image.Topic(wire.RetryTopic(g.name, shareTopic))
	if t == nil || int(d.partition) >= len(t.States) || c.healed || original.redriven || original.key == hotKey || w.expendable {
		return
	}
	j, sealed := w.copyForRedrive(job{d.partition, d.offset, original.key, d.value})
	id := wire.PartitionID{Topic: t.ID, Partition: j.partition}
	w.produce(id, wire.TxnProducer{}, 0, []wire.Record{sealed}, func(position wire.Offset, ok bool) {
		if ok {
			i := slices.IndexFunc(g.redrives, func(r redrive) bool { return r.partition == j.partition && r.position > position })
			if i < 0 {
				i = len(g.redrives)
			}
			g.redrives = slices.Insert(g.redrives, i, redrive{j, position, c.Now.Mono})
		}
	})
}
