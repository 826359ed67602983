package backup

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// A plan is a job's list of partitions. All brokers derive the same one.
type plan struct {
	*repo.Manifest
	lineage    ownership.Lineage // of all topics in the backup
	number     int
	partitions []*repo.Partition // volatile ones first
	targets    map[wire.TopicID]target
	topics     map[wire.TopicID]*repo.Topic // those with a target
	names      map[wire.TopicID]string      // of all topics in the backup
	erasures   *planErasures                // only in the sessions of a restore
}

// A target is the topic of this cluster that stands for one in the backup.
type target struct {
	name string
	id   wire.TopicID
}

func (p *plan) local(q *repo.Partition) wire.PartitionID {
	return wire.PartitionID{Topic: p.targets[q.ID.Topic].id, Partition: q.ID.Partition}
}

func loadPlan(r repo.Repo, j *job) (*plan, error) {
	read := r.Manifest
	if j.Action == backupapi.Create {
		read = r.Plan
	}
	m, err := read(j.ID, j.Plan)
	if err != nil {
		return nil, err
	}
	for i, item := range m.Items {
		if j.Action == backupapi.Restore && isLevel3Origin(item.Table, item.Key) {
			m.Items[i].Table = ownership.OriginTable
		}
	}
	lineage, names := lineageOf(m), map[wire.TopicID]string{}
	for _, t := range m.Topics {
		names[t.ID] = t.Name
	}
	if j.Action == backupapi.Restore {
		unsealDelayTopics(m)
	}
	if err := selectTopics(m, j.Request.Topics); err != nil {
		return nil, err
	}
	p := &plan{Manifest: m, number: j.Plan, lineage: lineage, targets: map[wire.TopicID]target{}, topics: map[wire.TopicID]*repo.Topic{}, names: names}
	var rest []*repo.Partition
	for _, t := range m.Topics {
		p.topics[t.ID] = t
		if p.targets[t.ID] = targetOf(t, j); t.Volatile {
			p.partitions = append(p.partitions, t.Partitions...)
		} else {
			rest = append(rest, t.Partitions...)
		}
	}
	p.partitions = append(p.partitions, rest...)
	return p, nil
}

// selectTopics reduces m to the named topics, if there are any.
func selectTopics(m *repo.Manifest, names map[string]string) error {
	taken := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if !wire.ValidName(name) || !slices.ContainsFunc(m.Topics, func(t *repo.Topic) bool { return t.Name == name }) {
			return invalid("backup %s has no topic %.250q", m.ID, name)
		}
		to := cmp.Or(names[name], name)
		if taken[to] {
			return invalid("two topics would be named %.250q", to)
		}
		taken[to] = true
	}
	m.Topics = slices.DeleteFunc(m.Topics, func(t *repo.Topic) bool {
		_, named := names[t.Name]
		return len(names) > 0 && !named
	})
	return nil
}

// targetOf keeps the id of a topic if the coordinators' logs, which refer to it, are
// restored too. The audit trail becomes a topic, since this cluster has begun a chain of its own.
func targetOf(t *repo.Topic, j *job) target {
	fresh := ownership.RestoredID(j.Job, t.ID)
	switch {
	case len(j.Request.Topics) > 0:
		return target{cmp.Or(j.Request.Topics[t.Name], t.Name), fresh}
	case j.Action == backupapi.Restore && t.ID == coord.AuditTopic:
		return target{backupapi.AuditPrefix + j.ID, fresh}
	}
	return target{t.Name, t.ID}
}
