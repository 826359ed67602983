package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A drill is a topic that this cluster has promoted by force, while its source stayed in service.
type drill struct {
	r      *round
	link   meta.Link // of the promoted mirror
	source wire.TopicMeta
}

// drilledLink returns the link by which the local topic was promoted from the source's, unless
// the source has been promoted from it since. mirrors are the source's.
func (r *round) drilledLink(mirrors []wire.MirrorStatus, source wire.TopicMeta) (meta.Link, bool) {
	l, ok := meta.FindLink(r.Image(), source.Name)
	if !ok || !l.Promoted() || l.Source != source.ID {
		return l, false
	}
	if !r.dryRun && r.ranBefore(l.Version) { // this mirror's --failback was not meant for that promotion
		return l, false
	}
	reversed := false
	for _, m := range mirrors {
		for _, p := range m.Partitions {
			if m.State != wire.MirrorPromoted || p.ID.Topic != source.ID || p.SourceTopic != l.Local {
				continue
			}
			if n := int(p.ID.Partition); n < len(l.Forks) && p.End < l.Forks[n] {
				return l, true
			}
			reversed = true
		}
	}
	return l, !reversed
}

// end voids what the topic has taken since the promotion, and copies it again.
func (d drill) end(co *task.Coro, mirrors []wire.MirrorStatus) error {
	r, local := d.r, d.link.Topic
	if err := d.check(co); err != nil {
		return err
	}
	cmd, err := failback{r: r, topic: local.ID, source: d.source, drill: true}.command(co, d.forks(mirrors))
	if err != nil || r.dryRun {
		return err
	}
	cmd.Partitions = int32(len(d.link.Forks))
	if _, err := r.copyOrigins(co, d.source, local); err != nil {
		return err
	}
	void, compacts := delay.VoidAll, local.Config.Cleanup.Compacts()
	if mem.Mutant("drill keeps delayed records") {
		void = delay.VoidNone
	}
	_, recoveries := meta.LastRecovered(r.Image(), local)
	if err := r.linkTopic(co, d.source, compacts, void, cmd); err != nil {
		return err
	}
	if compacts && d.link.Mirror != r.Name {
		req := &wire.MirrorHoldRequest{Mirror: r.holder(d.link.Mirror), Topic: d.source.ID}
		err = r.Upstream.Ask(co, req, new(wire.MirrorHoldResponse))
	}
	return cmp.Or(err, r.PutAll(co, r.Submit, recoveries))
}

func (d drill) check(co *task.Coro) error {
	image := d.r.Image()
	old, _ := meta.Find(image, d.link.Mirror)
	switch here, there := len(d.link.Topic.States), len(d.source.Partitions); {
	case old.ID != d.r.ID && (old.State != wire.MirrorPromoted || !old.Forced):
		return fmt.Errorf("it exists in this cluster, and mirror %s was not promoted by force; run the failback against the old source", d.link.Mirror)
	case !d.r.Failback:
		return errors.New("it exists in this cluster, which was promoted; if that was a drill, --failback moves all records since then to quarantine")
	case there < here:
		return fmt.Errorf("it has %d partitions in this cluster and %d in the source; delete it here to copy it afresh, or add partitions at the source", here, there)
	}
	described, err := d.r.Upstream.Describe(co, d.source)
	if err != nil {
		return err
	}
	for _, s := range described.Settings {
		if s.Key == coord.KeyMirrorRole && s.Value != "none" {
			return fmt.Errorf("the source has %s=%s, so this cluster's records are not those of a drill", s.Key, s.Value)
		}
	}
	return d.checkHistory(co, flushBoundsOf(described.Settings))
}

// checkHistory refuses if this cluster may have the only copy of records from before the promotion.
func (d drill) checkHistory(co *task.Coro, bounds flushBounds) error {
	r, local := d.r, d.link.Topic
	_, found, err := verify.FindForks(co, r.Instance, local.ID, d.source, d.link.Forks)
	if err != nil {
		return err
	}
	on, _ := meta.LastRecovered(r.Image(), local)
	for n, f := range found[:min(len(found), len(d.link.Forks))] {
		unflushed := false
		if f.Differs && f.Shared > 0 {
			log := verify.LocalLog(co, r.Host, wire.PartitionID{Topic: local.ID, Partition: int32(n)})
			unflushed, err = bounds.cover(log, f.Shared, d.link.Forks[n], on.Time+on.Ahead)
		}
		if f.Differs && !unflushed {
			const format = "the source has lost records of partition %d from before the promotion; run the failback against it, or delete the topic here"
			return cmp.Or(err, fmt.Errorf(format, n))
		}
	}
	return nil
}

// ranBefore reports whether the mirror was copying some topic before a version of the metadata's items.
func (r *round) ranBefore(version int64) bool {
	return r.Version < version || slices.ContainsFunc(r.links, func(l meta.Link) bool { return !l.Promoted() && l.Version < version })
}

// forks returns from where each partition must be copied again.
func (d drill) forks(mirrors []wire.MirrorStatus) []wire.Offset {
	image, local := d.r.Image(), d.link.Topic
	forks, stable := make([]wire.Offset, len(local.States)), make([]wire.Offset, len(local.States))
	on, _ := meta.LastRecovered(image, local)
	copy(forks, d.link.Forks)
	copy(stable, on.StableEnds)
	compacts, held := local.Config.Cleanup.Compacts(), d.held(mirrors)
	for n := range int32(len(forks)) {
		// The source may have committed what the promotion aborted, and compaction and uploads have acted on that.
		if compacts || local.Config.Tiered {
			forks[n] = min(forks[n], max(stable[n], 0))
		}
		if from, ok := held[n]; compacts && (!ok || from > forks[n]) { // the source may have dropped tombstones
			forks[n] = 0
		}
	}
	return forks
}

// held returns from where the source has kept each partition's tombstones for the promoted mirror.
func (d drill) held(mirrors []wire.MirrorStatus) map[int32]wire.Offset {
	held := map[int32]wire.Offset{}
	for _, m := range mirrors {
		if m.State != wire.MirrorRemote || m.Spec.Name != d.r.holder(d.link.Mirror) {
			continue
		}
		for _, p := range m.Partitions {
			if p.ID.Topic == d.source.ID {
				held[p.ID.Partition] = p.End
			}
		}
	}
	return held
}

// checkReplacement refuses to take a promoted mirror's name without all its topics, whose forks a failback needs.
func (r *round) checkReplacement(*task.Coro) error {
	if old, exists := meta.Find(r.Image(), r.Name); !exists || old.ID == r.ID {
		return nil
	}
	selected := map[wire.TopicID]bool{}
	for _, t := range r.topics {
		selected[t.ID] = true
	}
	for _, l := range meta.LinksOf(r.Image(), r.Name) {
		if !selected[l.Source] {
			return fmt.Errorf("mirror %s exists already, and the new one would not copy its topic %s; choose another name", r.Name, l.Topic.Name)
		}
	}
	return nil
}
