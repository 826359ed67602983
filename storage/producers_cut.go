package storage

import "github.com/teralog/teralog/wire"

// A truncation rebuilds the producer state from a snapshot and the log. Neither
// knows a producer whose remembered batches are all cut, if retention has deleted
// its earlier ones. That producer resends the cut batches, so its next sequence is
// carried over, as a remembered batch of no records.

// rewoundProducers returns the producers that lose exactly their remembered
// batches in a truncation to offset to, as they were before those.
func (l *Log) rewoundProducers(to wire.Offset) (rewound []*producer) {
	losesMore := map[wire.ProducerID]bool{}
	err := l.eachBatch(to, func(b wire.Batch) {
		id, _, _ := b.RestoreProducer().Producer()
		if x := l.producers.byID[id]; x != nil && b.BaseOffset() < x.batches[0].base {
			losesMore[id] = true
		}
	})
	// With too high a sequence, a cut batch would be acknowledged as a duplicate.
	if err != nil || l.home.damage.within(to, l.tail.end) != nil || to < l.cleaned.end() {
		return nil
	}
	for x := l.producers.oldest; x != nil; x = x.newer {
		first := x.batches[0]
		allCut := first.base >= to || first.delta < 0
		if x.kept > 0 && first.seq != 0 && allCut && !losesMore[x.id] && x.id != wire.ReleaseProducer {
			rewound = append(rewound, &producer{id: x.id, epoch: x.epoch, lastAppend: x.lastAppend,
				kept: 1, batches: [keptBatches]sent{{seq: first.seq, delta: -1, base: -1}}})
		}
	}
	return rewound
}

// keepRewound adds the sequences that the rebuilt state lacks. The next checkpoint
// saves them; after a crash before it, those producers are refused as unknown.
func (l *Log) keepRewound(rewound []*producer) {
	for _, was := range rewound {
		switch x := l.producers.byID[was.id]; {
		case x == nil:
			l.producers.insert(was)
		case x.kept == 0 && x.epoch == was.epoch:
			x.kept, x.batches = was.kept, was.batches
		default:
			continue
		}
		l.unsnapped = l.o.SnapshotBytes
	}
}
