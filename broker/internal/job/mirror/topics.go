package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/kafkaconfig"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// These describe the source's brokers, and are not copied, except for the owner along with the users.
var localSettings = []string{coord.KeyMirrorRole, "leader.rack", coord.KeyMinRacks, "min.insync.replicas", "owner", "pool", "quota.bytes", "quota.requests"}

// activeLink returns the link of a topic that this mirror writes.
func (r *round) activeLink(name string) (link, bool) {
	l, ok := linkOf(r.Image(), r.Name, name)
	return l, ok && !l.promoted()
}

func (r *round) listSource(co *task.Coro) (err error) {
	var topics []wire.TopicMeta
	switch {
	case r.state == wire.MirrorDraining && len(r.links) > 0: // a topic that the last listing lacks is left behind
		topics, err = r.source.currentMetadata(co, r.links[0].topic.Name, nil)
	case r.manager.changes.addr != "": // the listing must not be older than the changes that were reported
		topics, err = r.source.metadataAt(co, r.manager.changes.addr, nil)
	default:
		topics, err = r.source.metadata(co, nil)
	}
	// Two clusters with the same peer addresses have the same id, but no topic id in common.
	foreign := func(t wire.TopicMeta) bool { return t.Code == wire.CodeOK && r.Image().TopicByID(t.ID) == nil }
	if err == nil && r.dryRun && r.source.cluster == r.Cluster && !slices.ContainsFunc(topics, foreign) {
		err = errors.New("the source belongs to this cluster; run the command against the target " +
			"(if it is another cluster with the same peer addresses, create a topic there first)")
	}
	if err != nil {
		return suggestKafka(r.record, err)
	}
	return r.selectTopics(co, slices.DeleteFunc(topics, func(t wire.TopicMeta) bool { return t.Code != wire.CodeOK }))
}

var errNotDescribed = errors.New("the source does not describe it")

// syncTopics gives each source topic a local one with the same partitions and settings.
func (r *round) syncTopics(co *task.Coro) error {
	r.manager.unreadable = slices.DeleteFunc(r.manager.unreadable, func(name string) bool {
		_, linked := r.activeLink(name)
		return linked || !slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == name })
	})
	due := slices.DeleteFunc(slices.Clone(r.topics), func(t wire.TopicMeta) bool {
		l, linked := r.activeLink(t.Name)
		return linked && len(t.Partitions) <= len(l.topic.States) && (!r.refresh || r.described)
	})
	visit := each[wire.TopicMeta]
	if r.dryRun { // it copies no origins
		visit = r.source.eachDescribed
	}
	failure := visit(co, due, func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := r.activeLink(t.Name); !linked && !r.matchesTopic(t.Name) {
			if readable, err := (handlerTopics{r}).checkReadable(co, t); !readable {
				return about("topic "+t.Name, err)
			}
		}
		return about("topic "+t.Name, r.syncTopic(co, t))
	})
	return cmp.Or(failure, r.recordOrigins(co), handlerTopics{r}.findHidden(co), handlerTopics{r}.checkLeftovers())
}

func (r *round) syncTopic(co *task.Coro, t wire.TopicMeta) error {
	// A topic and its link appear together, possibly between these two reads.
	local := r.Image().Topic(t.Name)
	l, linked := r.activeLink(t.Name)
	switch {
	case local == nil:
		return r.createTopic(co, t)
	case !linked && r.FromKafka():
		return errors.New("it exists in this cluster; delete it or narrow --topics")
	case !linked && local.Config.DelayTarget != "":
		return nil
	case !linked:
		return r.adoptTopic(co, t, local)
	case r.dryRun || l.source != t.ID: // the leaders report a topic that was created again
		return nil
	case len(t.Partitions) > len(local.States):
		return r.commit(co, r.Submit, coord.AddPartitions{ID: local.ID, Total: int32(len(t.Partitions))})
	case r.refresh:
		return r.followSettings(co, t, local)
	default:
		return nil
	}
}

func (r *round) createTopic(co *task.Coro, t wire.TopicMeta) error {
	settings, err := r.copyOrigins(co, t, nil)
	if err != nil || isDelayTopic(settings) {
		return err
	}
	if r.FromKafka() {
		settings = kafkaSettings(settings, r.Tiered)
	}
	known, level := coord.TopicSettings(), r.Image().Level()
	if level < feature.Kafka44Settings {
		settings = kafkaconfig.WithoutKafka44(settings)
	}
	settings = slices.DeleteFunc(settings, func(s wire.Setting) bool {
		if kafkaconfig.Stored(s.Key) != nil { // of a native source, it has no effect and is kept for Kafka's tools
			return level < feature.KafkaSettings || strings.HasSuffix(s.Key, ".throttled.replicas")
		}
		differs := slices.ContainsFunc(known, func(k coord.TopicSetting) bool { return k.Key == s.Key && k.Default != s.Value && k.Level <= level })
		if s.Key == "owner" && r.ACLs && level >= feature.MirroredAccess { // the copied quotas count by it
			return !differs
		}
		return !differs || slices.Contains(localSettings, s.Key) || !r.Tiered && (s.Key == "tier" || strings.HasPrefix(s.Key, "local."))
	})
	n := int32(len(t.Partitions))
	if r.dryRun {
		return r.validateTopic(co, coord.CreateTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings, ValidateOnly: true})
	}
	compacts := slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == "cleanup.policy" })
	return r.linkTopic(co, t, compacts, delay.VoidNone, coord.MirrorTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings})
}

// validateTopic checks that the mirror can create a topic. The running mirror may
// do so during the check.
func (r *round) validateTopic(co *task.Coro, cmd coord.CreateTopic) error {
	probe := cmd
	if kafkaconfig.IsInternalTopic(cmd.Name) && r.Image().AnyTopic(cmd.Name) == nil {
		probe.Name += ".dry-run" // a mirror may use a reserved name, which CreateTopic refuses
	}
	shape := fmt.Sprint(cmd.Partitions, cmd.Settings)
	if r.validated[shape] { // only the name is left to check
		if _, err := r.Image().Preview(probe, r.Now()); err == nil {
			return nil
		}
	}
	refused := r.commit(co, r.Submit, probe)
	if refused == nil {
		r.validated[shape] = true
		return nil
	}
	if err := co.Wait(r.Barrier); err != nil {
		return err
	}
	if _, linked := r.activeLink(cmd.Name); linked {
		return nil
	}
	return refused
}

// linkTopic starts to copy t, once the source keeps its tombstones.
func (r *round) linkTopic(co *task.Coro, t wire.TopicMeta, compacts bool, voidsDelays delay.Void, cmd coord.MirrorTopic) error {
	topics, err := r.source.currentMetadata(co, t.Name, []string{t.Name})
	if err != nil || len(topics) != 1 || topics[0].ID != t.ID {
		return cmp.Or(err, errors.New("a source broker showed a topic that has been deleted"))
	}
	starts, err := r.source.offsets(co, topics, wire.Earliest, false)
	if err == nil && compacts {
		err = r.hold(co, t.ID, []wire.Offset{0})
	}
	if err != nil {
		return err
	}
	cmd.Link = link{mirror: r.Name, source: t.ID, starts: starts[t.ID], voidsDelays: voidsDelays}.op(t.Name)
	return r.changeTopic(co, cmd)
}

func (r *round) followSettings(co *task.Coro, t wire.TopicMeta, local *coord.Topic) error {
	settings, err := r.copyOrigins(co, t, local)
	if err != nil {
		return err
	}
	cmd := coord.AlterTopic{ID: local.ID}
	sourceHasHolds := slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == coord.KeyHold })
	if have := local.Config.Settings(); r.FromKafka() {
		cmd.Set, cmd.Unset = kafkaChanges(r.Image(), local, kafkaSettings(settings, r.Tiered))
	} else {
		cmd.Set = slices.DeleteFunc(settings, func(s wire.Setting) bool {
			return !r.Image().FollowsSource(local.ID, kafkaconfig.NativeKey(s.Key)) || slices.Contains(have, s) ||
				s.Key == coord.KeyHoldUntil && !local.Config.ExtendedBy(s.Value, r.Now())
		})
	}
	if !sourceHasHolds && local.Config.Hold && r.Image().FollowsSource(local.ID, coord.KeyHold) { // it was released on the copy
		cmd.Set = append(cmd.Set, wire.Setting{Key: coord.KeyHold, Value: "off"})
	}
	if len(cmd.Set)+len(cmd.Unset) == 0 || r.stopped {
		return nil
	}
	return r.commit(co, r.Submit, cmd)
}

// adoptTopic reverses an earlier mirror: the source's topic must have been
// promoted from the local one.
func (r *round) adoptTopic(co *task.Coro, t wire.TopicMeta, local *coord.Topic) error {
	if local.Config.Mirror == coord.MirrorTarget {
		return errors.New("another mirror writes it")
	}
	var resp wire.DescribeMirrorsResponse
	if err := r.source.ask(co, &wire.DescribeMirrorsRequest{}, &resp); err != nil {
		return fmt.Errorf("it exists in this cluster, and the source does not say where its own came from: %w", err)
	}
	forks, shared, err := r.forksOf(resp.Mirrors, t, local)
	if err != nil {
		return err
	}
	if local.Config.Cleanup.Compacts() {
		includeAborted(forks, resp.Mirrors, t.Name)
	}
	cmd, err := takeover{r, local.ID, t}.command(co, forks)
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
		if t := cutTopic(&m.Cut, topic); t != nil {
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

// rewind returns the command that voids a topic's records from the forks on. It
// fails if an upload is committed first; its new leader epochs fence later ones.
func rewind(image *coord.Image, topic wire.TopicID, forks []wire.Offset) (coord.MirrorTopic, error) {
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

func (r *round) hold(co *task.Coro, source wire.TopicID, offsets []wire.Offset) error {
	if r.FromKafka() { // it has no holds
		return nil
	}
	name := fmt.Sprintf("%s@%.8s", r.Name, r.Cluster)
	return r.source.ask(co, &wire.MirrorHoldRequest{Mirror: name, Topic: source, Offsets: offsets}, new(wire.MirrorHoldResponse))
}

// renewHolds tells the source how far its compacted topics have been copied.
func (r *round) renewHolds(co *task.Coro) error {
	return each(co, r.links, func(co *task.Coro, l link) error {
		var offsets []wire.Offset
		for _, p := range r.progressOf(l.topic.Name) {
			offsets = append(offsets, max(p.End, 0))
		}
		if !r.refresh || !l.topic.Config.Cleanup.Compacts() {
			return nil
		}
		return r.hold(co, l.source, offsets)
	})
}

func (r *round) releaseHolds(co *task.Coro) error {
	compacted := slices.DeleteFunc(slices.Clone(r.links), func(l link) bool { return !l.topic.Config.Cleanup.Compacts() })
	return each(co, compacted, func(co *task.Coro, l link) error { return r.hold(co, l.source, nil) })
}
