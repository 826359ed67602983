package console

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/wire"
)

// listDelaysByKey serves /api/delays with a key. It is a look-up, since it tells which keys exist.
func listDelaysByKey(l *lookup) (any, error) {
	image, page := l.b.Image(), &DelayPage{Topics: []*delayTopic{}, Records: []shownDelay{}}
	err := cmp.Or(l.q.Caller.Authorize(wire.OpRead, wire.ResourceTopic, l.topic.Name), RefuseDelayTopic(l.q, l.topic))
	shards := image.TopicByID(coord.DelaysTopic)
	if err != nil || shards == nil {
		return page, err
	}
	if err := l.findKeys(); err != nil {
		return page, err
	}
	if len(l.selector.Filter) > 0 {
		return page, wire.Errorf(wire.CodeInvalidRequest, "only a scan finds such a key; use /api/lookup/delays")
	}
	page.Incomplete = l.keys.err != nil
	for i := range l.keys.forms {
		l.useKey(i)
		page.addKey(l, shards)
	}
	slices.SortStableFunc(page.Records, func(a, b shownDelay) int { return cmp.Compare(a.Due, b.Due) })
	page.Records = page.Records[:min(len(page.Records), maxShownDelays)]
	return page, nil
}

// addKey adds the records with the current form of the key that are due first.
func (page *DelayPage) addKey(l *lookup, shards *coord.Topic) {
	found := make([][]wire.DelayMatch, len(shards.States))
	errs := task.Parallel(len(found), func(i int) (err error) {
		req := wire.ListDelaysRequest{Shard: int32(i), Topic: l.topic.ID, Search: &l.filter}
		found[i], err = delaysearch.Shard(req, maxShownDelays, func(req, resp wire.Message) error {
			if l.b.Now().Mono > l.deadline {
				return wire.CodeTimeout
			}
			return l.b.ask(l.q, shards.States[i].Leader, req, resp)
		})
		return err
	})
	page.Incomplete = page.Incomplete || cmp.Or(errs...) != nil
	of, _ := subjects(l.topic.Name, nil)
	key := previewDecoded(l.q.decoder, of, l.filter.Key, maxKeyBytes)
	for _, m := range delaysearch.Earliest(slices.Concat(found...), maxShownDelays) {
		page.Records = append(page.Records, shownDelay{m.ID.String(), l.topic.Name, m.ID.Target.Partition, m.ID.Due, key, uint32(max(m.ValueBytes, 0)), m.Staged})
	}
}

// RefuseDelayTopic fails if t is a delay topic. The error names the target for a caller who may see it.
func RefuseDelayTopic(q *Query, t *coord.Topic) error {
	switch target := t.Config.DelayTarget; {
	case target == "":
		return nil
	case q.Caller.May(wire.OpDescribe, wire.ResourceTopic, target):
		return wire.Errorf(wire.CodeInvalidRequest, "%s is a delay topic; name its target, %s, which has the pending records", t.Name, target)
	}
	return wire.Errorf(wire.CodeInvalidRequest, "%s is a delay topic; name its target, which has the pending records", t.Name)
}
