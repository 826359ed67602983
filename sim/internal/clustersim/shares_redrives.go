package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A redrive is a dead letter that has been written to its group's retry topic. The
// leaders trim that topic, so the checks cannot read it.
type redrive struct {
	job
	position wire.Offset // in the retry topic
	ackedAt  time.Duration
}

// redrive makes one attempt for a rejected record. The copy gets a value of its own, and so a history of its own.
func (w *shares) redrive(g *shareGroup, d *delivery) {
	c, original := w.c, w.sent[d.value]
	t := c.image.Topic(wire.RetryTopic(g.name, shareTopic))
	if t == nil || int(d.partition) >= len(t.States) || c.healed || original.redriven || original.key == hotKey || w.expendable {
		return
	}
	j := job{d.partition, d.offset, original.key, fmt.Sprint("job-", len(w.sent))}
	w.sent[j.value] = &sentJob{key: j.key, redriven: true}
	e := handlertopic.Envelope{
		Record: wire.Record{Offset: j.offset, Time: c.Now.Wall, Key: keyBytes(j.key), Value: []byte(j.value)},
		Topic:  shareTopic, Partition: j.partition, Redrives: 1,
	}
	id := wire.PartitionID{Topic: t.ID, Partition: j.partition}
	w.produce(id, wire.TxnProducer{}, []wire.Record{e.Seal()}, func(position wire.Offset, ok bool) {
		if ok {
			i := slices.IndexFunc(g.redrives, func(r redrive) bool { return r.partition == j.partition && r.position > position })
			if i < 0 {
				i = len(g.redrives)
			}
			g.redrives = slices.Insert(g.redrives, i, redrive{j, position, c.Now.Mono})
		}
	})
}
