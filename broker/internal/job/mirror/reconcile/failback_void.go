package reconcile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// newTopicMillis is for how long cuts include a handler's topic that has no copy yet.
const newTopicMillis = 30_000

// voidTopics holds, by id, the retry and dead-letter topics that this cluster has begun after the cut, until they
// are deleted. The failback voids the work that wrote them. Each of their records repeats one of a mirrored topic,
// which the group gets again or which is in quarantine.
type voidTopics map[wire.TopicID]voidTopic

// find adds the topics that have become void. It precedes the adoption of topics, which ends the evidence of a drill.
func (v voidTopics) find(co *task.Coro, r *round) error {
	image := r.Image()
	if !r.Failback {
		return nil
	}
	var remote *wire.DescribeMirrorsResponse
	for _, x := range r.mirroredHandlers(image) {
		topics := v.unlinked(image, x)
		if len(topics) == 0 || x.source == "" || r.readsCopy(x) {
			continue
		}
		if remote == nil {
			remote = new(wire.DescribeMirrorsResponse)
			if err := r.Upstream.Ask(co, new(wire.DescribeMirrorsRequest), remote); err != nil {
				return err
			}
		}
		topics = slices.DeleteFunc(topics, func(t *coord.Topic) bool { return wasCopied(remote.Mirrors, t) })
		if err := v.examine(co, r, x, topics, remote.Mirrors); err != nil {
			return err
		}
	}
	return nil
}

// unlinked returns those of x's topics that are undecided, and that no mirror of this cluster has ever written.
func (v voidTopics) unlinked(image *coord.Image, x handler) (topics []*coord.Topic) {
	for _, name := range x.topics {
		_, linked := meta.FindLink(image, name)
		if t := image.Topic(name); t != nil && !linked && !v.has(t) {
			topics = append(topics, t)
		}
	}
	return topics
}

func (v voidTopics) has(t *coord.Topic) bool { return v[t.ID].group != "" }

func wasCopied(remote []wire.MirrorStatus, t *coord.Topic) bool {
	return slices.ContainsFunc(remote, func(m wire.MirrorStatus) bool {
		return slices.ContainsFunc(m.Partitions, func(p wire.MirrorPartition) bool { return p.SourceTopic == t.ID })
	})
}

// A voidTopic waits for the topics whose records it repeats to become copies.
type voidTopic struct {
	group   string
	sources []string
}

// examine marks all of a handler's topics as void, or none.
func (v voidTopics) examine(co *task.Coro, r *round, x handler, topics []*coord.Topic, remote []wire.MirrorStatus) error {
	found := map[wire.TopicID]voidTopic{}
	for _, t := range topics {
		sources := []string{x.source}
		if wire.IsDeadLetterTopic(t.Name) {
			sources = append(sources, recordedSources(r.Image(), x.group)...)
		}
		for _, source := range sources {
			at := r.cutTime(remote, x.group, source)
			if at == 0 || t.Config.Held() || t.Config.Protected || t.Config.TrashPeriod > 0 {
				return nil
			}
			if later, err := r.beginsAfter(co, t, at); !later {
				return err
			}
		}
		found[t.ID] = voidTopic{x.group, sources}
	}
	maps.Copy(v, found)
	return nil
}

// readsCopy reports whether x may have begun after the failback, on the copy. Such work stands.
func (r *round) readsCopy(x handler) bool {
	image, letters := r.Image(), wire.DeadLetterTopic(x.group)
	l, copied := r.activeLink(x.source)
	if !copied || image.Topic(letters) == nil { // no handler runs without that topic
		return false
	}
	owner, recorded := image.Get(ownership.Table, letters+"/"+x.source)
	return !recorded || !image.RewoundSince([]wire.PartitionID{{Topic: l.Topic.ID}}, owner.Version)
}

// recordedSources returns the topics from which a group may have dead letters.
func recordedSources(image *coord.Image, group string) []string {
	sources := ownership.SourcesOf(image.Topics(), group)
	for item := range image.Items(ownership.Table, "") {
		if _, source, _ := strings.Cut(item.Key, "/"); string(item.Value) == group && source != "" {
			sources = append(sources, source)
		}
	}
	return sources
}

// cutTime returns the time of the cut at which a forced promotion, in either cluster, took over a group's
// work on a selected topic. It is 0 if there was none.
func (r *round) cutTime(remote []wire.MirrorStatus, group, name string) int64 {
	image := r.Image()
	local := image.Topic(name)
	i := slices.IndexFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == name })
	if local == nil || i < 0 {
		return 0
	}
	if _, drilled := r.drilledLink(remote, r.topics[i]); drilled {
		on, _ := meta.LastRecovered(image, local)
		return on.Time
	}
	for n, m := range remote {
		promoted := m.State == wire.MirrorPromoted && m.Forced && m.SourceCluster == r.Cluster && wasCopied(remote[n:n+1], local)
		if t := meta.CutTopic(&m.Cut, name); promoted && t != nil && cut.MatchesGroup(m.Spec.Groups, group) {
			return t.Time
		}
	}
	return 0
}

// beginsAfter reports whether t had no record at the time of a cut.
func (r *round) beginsAfter(co *task.Coro, t *coord.Topic, at int64) (bool, error) {
	if t.Created >= at || t.Created < at-newTopicMillis {
		return t.Created >= at, nil
	}
	for n := range int32(len(t.States)) {
		id := wire.PartitionID{Topic: t.ID, Partition: n}
		end, failure := r.localOffset(co, id, wire.Latest, 0)
		first, err := r.localOffset(co, id, wire.AtAppendTime, at)
		if err = cmp.Or(failure, err); err != nil || end != 0 && first != 0 {
			return false, err
		}
	}
	return true, nil
}

// drop deletes the void topics whose sources have become copies. While there are any, the round must be repeated,
// since the source may have topics of the same names.
func (v voidTopics) drop(co *task.Coro, r *round) error {
	maps.DeleteFunc(v, func(id wire.TopicID, _ voidTopic) bool { return r.Image().TopicByID(id) == nil })
	if r.dryRun || len(v) == 0 {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(v)) {
		if err := cmp.Or(r.returnGroup(co, v[id]), r.Confirm(co)); err != nil {
			return err
		}
		t := r.Image().TopicByID(id)
		unexamined := func(source string) bool { return !slices.Contains(v[id].sources, source) }
		if t == nil || wire.IsDeadLetterTopic(t.Name) && slices.ContainsFunc(recordedSources(r.Image(), v[id].group), unexamined) {
			delete(v, id)
			continue
		}
		var cmd coord.Command = coord.DeleteTopic{ID: id}
		if r.Trail.Enabled {
			record := wire.AuditRecord{Action: "topic.delete", ResourceType: wire.ResourceTopic.String(), Resource: t.Name, Detail: "by mirror " + r.Name}
			cmd = r.Trail.Wrap(nil, cmd, record)
		}
		if err := r.Commit(co, r.Submit, cmd); err != nil {
			return err
		}
	}
	return host.ErrWait
}

// returnGroup resets the offsets that a group has only here, since they count on t. The group must have no
// members, or it would not take the source's other offsets.
func (r *round) returnGroup(co *task.Coro, t voidTopic) error {
	groups, err := r.listGroups(co)
	var offsets []wire.FetchedOffset
	if i := slices.IndexFunc(groups, func(g sourceGroup) bool { return g.name == t.group }); i >= 0 && err == nil {
		offsets, err = r.fetchOffsets(co, groups[i])
	}
	if err != nil {
		return err
	}
	known := map[wire.TopicID]bool{}
	for _, o := range offsets {
		known[o.ID.Topic] = true
	}
	req := &wire.OffsetCommitRequest{Group: t.group, Generation: -1}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(t.sources))) {
		l, linked := r.activeLink(name)
		if !linked {
			return host.ErrWait
		}
		for n := 0; n < len(l.Topic.States) && !known[l.Source]; n++ { // for the others, see clearUncopiedOffsets
			id := wire.PartitionID{Topic: l.Topic.ID, Partition: int32(n)}
			req.Offsets = append(req.Offsets, wire.GroupOffset{ID: id, Offset: -1, Epoch: wire.NoEpoch})
		}
	}
	if err := r.CheckMembers(co, []string{t.group}); err != nil || len(req.Offsets) == 0 {
		return err
	}
	return co.Wait(func(done func(error)) { r.CallCoordinator(wire.GroupCoordinator, t.group, req, done) })
}
