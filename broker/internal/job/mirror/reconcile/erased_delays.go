package reconcile

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// maxDropped keeps the work of one request within one append of a delay coordinator.
const maxDropped = 64

// dropErasedDelays cancels the delayed records that a forced promotion has made pending although an erasure
// has cancelled them in the source. It precedes the opening of the topics, and may be repeated.
func (r *round) dropErasedDelays(co *task.Coro) error {
	image := r.Image()
	recovered := func(t *coord.Topic) bool {
		if t == nil || t.Config.Mirror != coord.MirrorTarget || !r.Promotes(t.Name) {
			return false
		}
		on, _ := meta.RecoveredOf(image, r.ID, t)
		return on.Delays > 0
	}
	var notes []coord.Op
	var drops []*peer.DropDelaysRequest
	for h := range erased.Headers(image) {
		if !r.Forced || !slices.ContainsFunc(h.Topics, func(name string) bool { return recovered(image.Topic(name)) }) {
			continue
		}
		note := wire.ErasureStatement{State: wire.ErasureRemains, Subject: "delayed records",
			Detail: "the promotion has returned to an older state of the source, so one that was delivered there may be pending again; create the erasure again"}
		if h.Awaits == r.Name && !slices.Contains(erased.Notes(image, h.ID), note) {
			notes = append(notes, erased.NoteOp(h.ID, note))
		}
		if h.Awaits != r.Name && !slices.ContainsFunc(erased.Notes(image, h.ID), namesOrphan) { // the cut of such a copy stays as it was
			continue
		}
		for p := range erased.Parts(image, h.ID) {
			if t := image.TopicByID(p.Partition.Topic); recovered(t) && !t.Config.Held() {
				for some := range slices.Chunk(p.Records().Within(-1, 0), maxDropped) {
					req := &peer.DropDelaysRequest{Target: p.Partition}
					for _, record := range some {
						id, _ := record.Delay(p.Partition)
						req.IDs = append(req.IDs, id)
					}
					drops = append(drops, req)
				}
			}
		}
	}
	if err := r.reconciler.erasures.put(co, notes); err != nil {
		return err
	}
	return host.Each(co, drops, func(co *task.Coro, req *peer.DropDelaysRequest) error {
		err := co.Wait(func(done func(error)) { r.CallCoordinator(wire.DelayCoordinator, req.Target.String(), req, done) })
		return host.About("erased delayed records", err)
	})
}
