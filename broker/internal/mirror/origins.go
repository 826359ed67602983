package mirror

import (
	"github.com/teralog/teralog/broker/internal/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// recordOrigins notes whose records the mirrored dead-letter topics hold, so that this
// cluster's denials cover them. The retry topics that show it may stay in the source.
func recordOrigins(r *round, done func(error)) {
	var ops []coord.Op
	var lineage ownership.Lineage
	for _, t := range r.topics {
		if r.dryRun || !wire.IsDeadLetterTopic(t.Name) {
			continue
		}
		if lineage == nil {
			lineage = ownership.LineageOf(r.sourceNames)
		}
		if l, linked := r.activeLink(t.Name); linked {
			ops = append(ops, ownership.RecordOrigins(r.Image(), l.topic, lineage.Origins(t.Name))...)
		}
	}
	if len(ops) == 0 {
		done(nil)
		return
	}
	r.putAll(r.Submit, ops, done)
}
