package console

import (
	"slices"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/groupwhy"
	"github.com/teralog/teralog/wire"
)

const maxReasons = 5 // of one kind

// backlogWarnings returns none after a failure, since the page has more to show and asks again.
func backlogWarnings(q *Query, topics ...string) []wire.BacklogWarning {
	resp, err := q.ops.Serve(&wire.CheckBacklogsRequest{Topics: topics})
	if err != nil {
		return nil
	}
	return resp.(*wire.CheckBacklogsResponse).Warnings
}

// topicWarnings returns what `teralog topic describe` prints below its tables.
func topicWarnings(q *Query, t *wire.TopicDescription) (all []groupwhy.Reason) {
	for _, w := range backlogWarnings(q, t.Name) {
		all = append(all, groupwhy.Reason{Kind: w.Kind, Message: w.Message})
	}
	if slices.ContainsFunc(t.Partitions, func(p wire.PartitionDescription) bool { return wire.FutureTime(p.GreatestTime, p.LastAppendTime) }) {
		all = append(all, groupwhy.Reason{Kind: "future_timestamps", Message: "a record's time is more than an hour ahead of its partition's last append"})
	}
	return all
}

// groupReasons returns what `teralog group why` prints, without the keys of records.
func (b *Broker) groupReasons(q *Query, d *wire.GroupDescription, details manageapi.Details) (all []groupwhy.Reason) {
	facts := groupwhy.Facts{Group: d, Now: b.Now().Wall, Details: details}
	facts.Backlogs = backlogWarnings(q, facts.Topics()...)
	if facts.NeedsTxns() {
		facts.Txns, _ = b.openTxns(q) // a missing one goes unnamed
	}
	shown := map[string]int{}
	for _, r := range facts.Reasons() {
		shown[r.Kind]++
		if shown[r.Kind] <= maxReasons {
			all = append(all, r)
		}
	}
	return all
}
