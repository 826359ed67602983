package console

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// A foundDelay is the preview of a delayed record that has not been delivered.
type foundDelay struct {
	ID        string            `json:"id"`
	Partition int32             `json:"partition"`
	Due       int64             `json:"due"`    // Unix milliseconds
	Staged    bool              `json:"staged"` // its transaction is open
	Key       *Bytes            `json:"key"`
	Value     *Bytes            `json:"value"`
	History   map[string]string `json:"history,omitempty"` // as in a DeadLetter
}

// lookupDelays answers /api/lookup/delays. Its ranges are in the logs of the coordinator's shards.
func lookupDelays(l *lookup) error {
	l.limit = int(l.q.Number("limit", 1, maxRecords, 100))
	image := l.b.Image()
	shards := image.TopicByID(coord.DelaysTopic)
	if shards == nil {
		l.page.Complete, l.page.Progress = true, 1
		return nil
	}
	if l.next == 0 {
		l.next = int64(len(shards.Partitions))
		for p := range int32(len(l.topic.Partitions)) {
			shard := wire.ShardOf(wire.PartitionID{Topic: l.topic.ID, Partition: p}.String(), len(shards.Partitions))
			if !slices.ContainsFunc(l.open, func(r *lookupRange) bool { return r.partition == shard }) {
				l.open = append(l.open, &lookupRange{partition: shard, stop: unresolved})
			}
		}
	}
	return l.run(shards.ID, l.askShards)
}

func (l *lookup) askShards() {
	responses := make([]wire.ListDelaysResponse, len(l.open))
	errs := task.Parallel(len(l.open), func(i int) error {
		r := l.open[i]
		req := &wire.ListDelaysRequest{Shard: r.partition, Topic: l.topic.ID, Limit: uint32(l.limit - l.found), Search: &l.filter, From: r.at}
		if req.Whole = len(l.selector.Filter) > 0; req.Whole { // few of them may be selected
			req.Limit = maxRecords
		}
		return l.b.ask(l.q, l.leader(r), req, &responses[i])
	})
	for i, r := range l.open {
		if errs[i] != nil {
			l.fail(r, errs[i])
		} else if !l.full() || len(responses[i].Matches) == 0 {
			l.takeDelays(r, &responses[i])
		}
	}
}

func (l *lookup) takeDelays(r *lookupRange, resp *wire.ListDelaysResponse) {
	if len(l.selector.Filter) > 0 && !resp.Whole {
		l.fail(r, delaysearch.ErrOldCoordinator)
		return
	}
	var found []any
	for _, m := range resp.Matches {
		selected, goesOn := l.selects(recordfilter.OfDelay(l.topic.Name, &m))
		if !goesOn {
			return
		}
		if selected {
			headers := slices.Concat(m.History, m.Headers)
			key, value := subjects(l.topic.Name, headers)
			found = append(found, foundDelay{m.ID.String(), m.ID.Target.Partition, m.ID.Due, m.Staged,
				previewOfHead(l.q.decoder, key, m.Key, m.KeyBytes), previewOfHead(l.q.decoder, value, m.Value, m.ValueBytes), historyOf(headers)})
		}
	}
	l.page.Records = append(l.page.Records, found...)
	l.found += len(found)
	if resp.Unreadable > 0 {
		l.skipDamage(r, resp.Next, fmt.Sprintf("%d delayed records in %s are unreadable", resp.Unreadable, l.searched.Name))
	}
	r.at, r.stop = resp.Next, resp.End
	l.steps++
}
