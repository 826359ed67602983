package reconcile

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// holder returns the name by which a source knows a mirror of this cluster.
func (r *round) holder(mirror string) string { return holderName(mirror, r.Cluster) }

func holderName(mirror string, cluster wire.UUID) string {
	return fmt.Sprintf("%s@%.8s", mirror, cluster)
}

func (r *round) hold(co *task.Coro, source wire.TopicID, offsets []wire.Offset) error {
	if r.FromKafka() { // it has no holds
		return nil
	}
	return r.Upstream.Ask(co, &wire.MirrorHoldRequest{Mirror: r.holder(r.Name), Topic: source, Offsets: offsets}, new(wire.MirrorHoldResponse))
}

// renewHolds tells the source how far its compacted topics have been copied.
func (r *round) renewHolds(co *task.Coro) error {
	return host.Each(co, r.links, func(co *task.Coro, l meta.Link) error {
		var offsets []wire.Offset
		for _, p := range r.progressOf(l.Topic.Name) {
			offsets = append(offsets, max(p.End, 0))
		}
		if !r.refresh || l.Promoted() || !l.Topic.Config.Cleanup.Compacts() {
			return nil
		}
		return r.hold(co, l.Source, offsets)
	})
}

func (r *round) releaseHolds(co *task.Coro) error {
	compacted := slices.DeleteFunc(slices.Clone(r.links), func(l meta.Link) bool { return !l.Topic.Config.Cleanup.Compacts() })
	return host.Each(co, compacted, func(co *task.Coro, l meta.Link) error { return r.hold(co, l.Source, nil) })
}
