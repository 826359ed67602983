package console

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/wire"
)

// listTopicGroups lists the groups that subscribe to a topic or have offsets in it, with
// their lag there. Coordinators have no index by topic, so it asks about each group.
func (b *Broker) listTopicGroups(q *Query) (any, error) {
	t, err := b.topic(q)
	if err != nil {
		return nil, err
	}
	all, incomplete := b.groupsFor(q.ops)
	list, deadline := GroupList{Groups: []Group{}, Incomplete: incomplete}, b.Now().Mono+maxSearchTime
	for _, g := range all {
		if b.Now().Mono > deadline || q.Context().Err() != nil {
			list.Incomplete = true
			break
		}
		d, err := b.describeGroup(q, g.Name)
		if err != nil {
			list.Incomplete = list.Incomplete || !errors.Is(err, wire.CodeUnknownGroup)
			continue
		}
		if d.Partitions = slices.DeleteFunc(d.Partitions, func(p wire.GroupPartition) bool { return p.ID.Topic != t.ID }); len(d.Partitions) > 0 {
			list.Groups = append(list.Groups, groupWithLag(d))
		}
	}
	list.Total = len(list.Groups)
	return list, nil
}
