package reconcile

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// adoptTopic reverses an earlier mirror: the source's topic must have been
// promoted from the local one, or the local one from it in a drill.
func (r *round) adoptTopic(co *task.Coro, t wire.TopicMeta, local *coord.Topic) error {
	if local.Config.Mirror == coord.MirrorTarget {
		return errors.New("another mirror writes it")
	}
	var resp wire.DescribeMirrorsResponse
	if err := r.Upstream.Ask(co, &wire.DescribeMirrorsRequest{}, &resp); err != nil {
		return fmt.Errorf("it exists in this cluster, and the source does not say where its own came from: %w", err)
	}
	if l, ok := r.drilledLink(resp.Mirrors, t); ok {
		return drill{r, l, t}.end(co, resp.Mirrors)
	}
	forks, shared, err := r.forksOf(resp.Mirrors, t, local)
	if err != nil {
		return err
	}
	if local.Config.Cleanup.Compacts() {
		includeAborted(forks, resp.Mirrors, t.Name)
	}
	cmd, err := failback{r: r, topic: local.ID, source: t}.command(co, forks)
	if err != nil || r.dryRun {
		return err
	}
	cmd.Partitions = shared
	if _, err := r.copyOrigins(co, t, local); err != nil {
		return err
	}
	return r.linkTopic(co, t, local.Config.Cleanup.Compacts(), tookDelays(resp.Mirrors, t), cmd)
}

// includeAborted moves forks back to the start of the transactions that the promotion has aborted. The
// old source may have committed them, after which compaction makes their records plain ones.
func includeAborted(forks []wire.Offset, mirrors []wire.MirrorStatus, topic string) {
	for _, m := range mirrors {
		if t := meta.CutTopic(&m.Cut, topic); t != nil {
			for n, stable := range t.StableEnds[:min(len(forks), len(t.StableEnds))] {
				forks[n] = min(forks[n], max(stable, 0))
			}
		}
	}
}

// forksOf returns where each partition of local parts from the source's topic, and
// how many partitions that had at its promotion.
func (r *round) forksOf(mirrors []wire.MirrorStatus, source wire.TopicMeta, local *coord.Topic) (forks []wire.Offset, shared int32, err error) {
	forks, forced := make([]wire.Offset, len(local.States)), false
	for _, m := range mirrors {
		for _, p := range m.Partitions {
			if m.State == wire.MirrorPromoted && m.SourceCluster == r.Cluster && p.ID.Topic == source.ID && p.SourceTopic == local.ID &&
				uint(p.ID.Partition) < uint(len(forks)) && p.End >= 0 {
				forks[p.ID.Partition], shared, forced = p.End, max(shared, p.ID.Partition+1), m.Forced
			}
		}
	}
	switch {
	case shared == 0:
		return nil, 0, errors.New("it exists in this cluster, and the source's was not promoted from it; delete it or narrow --topics or --groups")
	case !r.Failback && (forced || local.Config.Mirror != coord.MirrorSealed):
		return nil, 0, errors.New("it may have records that the source lacks; --failback moves them to quarantine")
	case len(source.Partitions) < len(forks): // the others would never drain
		return nil, 0, fmt.Errorf("it has %d partitions in this cluster and %d in the source; add partitions at the source first", len(forks), len(source.Partitions))
	}
	return forks, shared, nil
}

// Rewind returns the command that voids a topic's records from the forks on. It
// fails if an upload is committed first; its new leader epochs fence later ones.
func Rewind(image *coord.Image, topic wire.TopicID, forks []wire.Offset) (coord.MirrorTopic, error) {
	cmd := coord.MirrorTopic{ID: topic, Rewind: forks}
	for n, fork := range forks {
		id := wire.PartitionID{Topic: topic, Partition: int32(n)}
		if end, _ := tier.Archived(image, id); end > fork {
			return cmd, fmt.Errorf("tiered storage holds records of partition %d beyond the fork at offset %d; feature level 4 sets them aside", n, fork)
		}
		cmd.If = append(cmd.If, tier.Unchanged(image, id))
	}
	return cmd, nil
}
