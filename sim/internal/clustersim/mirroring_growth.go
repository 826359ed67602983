package clustersim

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// maybeGrow sometimes adds a partition at the source before a planned promotion.
func (w *mirroring) maybeGrow(done func()) {
	if w.forced || !w.c.OneIn("mirrored growth", 2) {
		done()
		return
	}
	req := &wire.AlterTopicRequest{Request: w.c.newID(), Action: wire.TopicAddPartitions, Name: mirroredTopic, Partitions: 2}
	w.source.newClient().insist(req, req.API().NewResponse(), func(error) {
		w.c.Count("mirrored topic grown")
		done()
	})
}

// followsGrowth reports whether a group would hold b back until it has finished the
// records from before the mirrored topic grew.
func (c *cluster) followsGrowth(b wire.Batch) bool {
	return slices.ContainsFunc(c.image.Topic(mirroredTopic).Growths, func(g wire.Growth) bool { return g.Precedes(0, b.LeaderEpoch()) })
}
