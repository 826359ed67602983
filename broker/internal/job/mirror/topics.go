package mirror

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// These describe the source's brokers, and are never copied.
var localSettings = []string{coord.KeyMirrorRole, "leader.rack", "min.insync.replicas", "owner", "pool", "quota.bytes", "quota.requests"}

// activeLink returns the link of a topic that this mirror writes.
func (r *round) activeLink(name string) (link, bool) {
	l, ok := linkOf(r.Image(), r.Name, name)
	return l, ok && !l.promoted()
}

func (r *round) listSource(done func(error)) {
	listed := func(topics []wire.TopicMeta, err error) {
		// Two clusters with the same peer addresses have the same id, but no topic id in common.
		foreign := func(t wire.TopicMeta) bool { return t.Code == wire.CodeOK && r.Image().TopicByID(t.ID) == nil }
		if err == nil && r.dryRun && r.source.cluster == r.Cluster && !slices.ContainsFunc(topics, foreign) {
			err = errors.New("the source belongs to this cluster; run the command against the target (if it is another cluster with the same peer addresses, create a topic there first)")
		}
		if err != nil {
			done(suggestKafka(r.record, err))
			return
		}
		r.selectTopics(slices.DeleteFunc(topics, func(t wire.TopicMeta) bool { return t.Code != wire.CodeOK }), done)
	}
	if r.state == wire.MirrorDraining && len(r.links) > 0 { // a topic that the last listing lacks is left behind
		r.source.currentMetadata(r.links[0].topic.Name, nil, listed)
	} else {
		r.source.metadata(nil, listed)
	}
}

func (r *round) sourceSettings(t wire.TopicMeta, fail func(error), use func([]wire.Setting)) {
	describeSource(r, t, fail, func(d wire.TopicDescription) { use(d.Settings) })
}

func describeSource(r *round, t wire.TopicMeta, fail func(error), use func(wire.TopicDescription)) {
	var resp wire.DescribeTopicsResponse
	r.source.ask(&wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp, onSuccess(fail, func() {
		if len(resp.Topics) != 1 || resp.Topics[0].Code != wire.CodeOK || resp.Topics[0].ID != t.ID {
			fail(errNotDescribed)
			return
		}
		use(resp.Topics[0])
	}))
}

var errNotDescribed = errors.New("the source does not describe it")

// syncTopics gives each source topic a local one with the same partitions and settings.
func (r *round) syncTopics(done func(error)) {
	r.manager.unreadable = slices.DeleteFunc(r.manager.unreadable, func(name string) bool {
		_, linked := r.activeLink(name)
		return linked || !slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == name })
	})
	each(r.Service, r.topics, func(t wire.TopicMeta, done func(error)) {
		done = about("topic "+t.Name, done)
		if _, linked := r.activeLink(t.Name); linked || r.matchesTopic(t.Name) {
			r.syncTopic(t, done)
			return
		}
		r.ifReadable(t, done, func() { r.syncTopic(t, done) })
	}, func(failure error) {
		recordOrigins(r, func(err error) { done(cmp.Or(failure, err)) })
	})
}

func (r *round) syncTopic(t wire.TopicMeta, done func(error)) {
	// A topic and its link appear together, possibly between these two reads.
	local := r.Image().Topic(t.Name)
	l, linked := r.activeLink(t.Name)
	switch {
	case local == nil:
		copyOrigins(r, t, nil, done, func(settings []wire.Setting) { r.createTopic(t, settings, done) })
	case !linked && r.FromKafka():
		done(errors.New("it exists in this cluster; delete it or narrow --topics"))
	case !linked && local.Config.DelayTarget != "":
		done(nil)
	case !linked:
		r.adoptTopic(t, local, done)
	case r.dryRun || l.source != t.ID: // the leaders report a topic that was created again
		done(nil)
	case len(t.Partitions) > len(local.States):
		r.submit(r.Submit, coord.AddPartitions{ID: local.ID, Total: int32(len(t.Partitions))}, done)
	case r.refresh:
		copyOrigins(r, t, local, done, func(settings []wire.Setting) { r.followSettings(local, settings, done) })
	default:
		done(nil)
	}
}

func (r *round) createTopic(t wire.TopicMeta, settings []wire.Setting, done func(error)) {
	if isDelayTopic(settings) {
		done(nil)
		return
	}
	if r.FromKafka() {
		settings = kafkaSettings(settings, r.Tiered)
	}
	known, level := coord.TopicSettings(), r.Image().Level()
	if level < coord.Level4 {
		settings = kafkaconfig.WithoutLevel4(settings)
	}
	settings = slices.DeleteFunc(settings, func(s wire.Setting) bool {
		if kafkaconfig.Stored(s.Key) != nil { // of a native source, it has no effect and is kept for Kafka's tools
			return level < coord.Level3 || strings.HasSuffix(s.Key, ".throttled.replicas")
		}
		differs := slices.ContainsFunc(known, func(k coord.TopicSetting) bool { return k.Key == s.Key && k.Default != s.Value && k.Level <= level })
		return !differs || slices.Contains(localSettings, s.Key) || !r.Tiered && (s.Key == "tier" || strings.HasPrefix(s.Key, "local."))
	})
	n := int32(len(t.Partitions))
	if r.dryRun {
		r.validateTopic(coord.CreateTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings, ValidateOnly: true}, done)
		return
	}
	compacts := slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == "cleanup.policy" })
	r.linkTopic(t, compacts, coord.MirrorTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings}, done)
}

// validateTopic checks that the mirror can create a topic. The running mirror may
// do so during the check.
func (r *round) validateTopic(cmd coord.CreateTopic, done func(error)) {
	probe := cmd
	if kafkaconfig.IsInternalTopic(cmd.Name) && r.Image().AnyTopic(cmd.Name) == nil {
		probe.Name += ".dry-run" // a mirror may use a reserved name, which CreateTopic refuses
	}
	r.submit(r.Submit, probe, func(err error) {
		if err == nil {
			done(nil)
			return
		}
		r.Barrier(r.then(onSuccess(done, func() {
			if _, linked := r.activeLink(cmd.Name); linked {
				err = nil
			}
			done(err)
		})))
	})
}

// linkTopic starts to copy t, once the source keeps its tombstones.
func (r *round) linkTopic(t wire.TopicMeta, compacts bool, cmd coord.MirrorTopic, done func(error)) {
	start := func(starts []wire.Offset) {
		cmd.Link = link{mirror: r.Name, source: t.ID, starts: starts}.op(t.Name)
		if !compacts {
			r.changeTopic(cmd, done)
			return
		}
		r.hold(t.ID, []wire.Offset{0}, onSuccess(done, func() { r.changeTopic(cmd, done) }))
	}
	r.source.currentMetadata(t.Name, []string{t.Name}, func(topics []wire.TopicMeta, err error) {
		if err != nil || len(topics) != 1 || topics[0].ID != t.ID {
			done(cmp.Or(err, errors.New("a source broker showed a topic that has been deleted")))
			return
		}
		r.source.starts(topics[0], done, start)
	})
}

func (r *round) followSettings(local *coord.Topic, settings []wire.Setting, done func(error)) {
	cmd := coord.AlterTopic{ID: local.ID}
	if have := local.Config.Settings(); r.FromKafka() {
		cmd.Set, cmd.Unset = kafkaChanges(r.Image(), local, kafkaSettings(settings, r.Tiered))
	} else {
		cmd.Set = slices.DeleteFunc(settings, func(s wire.Setting) bool {
			return !r.Image().FollowsSource(local.ID, kafkaconfig.NativeKey(s.Key)) || slices.Contains(have, s)
		})
	}
	if len(cmd.Set)+len(cmd.Unset) == 0 || r.stopped {
		done(nil)
		return
	}
	r.submit(r.Submit, cmd, done)
}

// adoptTopic reverses an earlier mirror: the source's topic must have been
// promoted from the local one.
func (r *round) adoptTopic(t wire.TopicMeta, local *coord.Topic, done func(error)) {
	if local.Config.Mirror == coord.MirrorTarget {
		done(errors.New("another mirror writes it"))
		return
	}
	var resp wire.DescribeMirrorsResponse
	r.source.ask(&wire.DescribeMirrorsRequest{}, &resp, func(err error) {
		var forks []wire.Offset
		var shared int32
		if err != nil {
			err = fmt.Errorf("it exists in this cluster, and the source does not say where its own came from: %w", err)
		} else {
			forks, shared, err = r.forksOf(resp.Mirrors, t, local)
		}
		var cmd coord.MirrorTopic
		if err == nil {
			cmd, err = rewind(r.Image(), local.ID, forks)
			cmd.Partitions = shared
		}
		if err != nil || r.dryRun {
			done(err)
			return
		}
		copyOrigins(r, t, local, done, func([]wire.Setting) {
			r.linkTopic(t, local.Config.Cleanup.Compacts(), cmd, done)
		})
	})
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
			return cmd, fmt.Errorf("tiered storage holds records of partition %d beyond the fork at offset %d; save them, and delete the topic to copy it afresh", n, fork)
		}
		cmd.If = append(cmd.If, tier.Unchanged(image, id))
	}
	return cmd, nil
}

func (r *round) hold(source wire.TopicID, offsets []wire.Offset, done func(error)) {
	if r.FromKafka() { // it has no holds
		done(nil)
		return
	}
	name := fmt.Sprintf("%s@%.8s", r.Name, r.Cluster)
	r.source.ask(&wire.MirrorHoldRequest{Mirror: name, Topic: source, Offsets: offsets}, new(wire.MirrorHoldResponse), done)
}

// renewHolds tells the source how far its compacted topics have been copied.
func (r *round) renewHolds(done func(error)) {
	each(r.Service, r.links, func(l link, done func(error)) {
		var offsets []wire.Offset
		for _, p := range r.progressOf(l.topic.Name) {
			offsets = append(offsets, max(p.End, 0))
		}
		if !r.refresh || !l.topic.Config.Cleanup.Compacts() {
			done(nil)
			return
		}
		r.hold(l.source, offsets, done)
	}, done)
}

func (r *round) releaseHolds(done func(error)) {
	compacted := slices.DeleteFunc(slices.Clone(r.links), func(l link) bool { return !l.topic.Config.Cleanup.Compacts() })
	each(r.Service, compacted, func(l link, done func(error)) { r.hold(l.source, nil, done) }, done)
}
