package console

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// A recordLookup searches the partitions of a topic.
type recordLookup struct {
	*lookup
	committed, byAppend bool
	previews            map[int32][]Record // by partition; nil if whole records are wanted
}

// lookupRecords answers /api/lookup.
func lookupRecords(common *lookup) error {
	q := common.q
	l := &recordLookup{lookup: common,
		committed: readsCommitted(q),
		byAppend:  q.OneOf("clock", "event", "append") == "append"}
	most := int64(maxFetchRecords)
	if q.OneOf("form", "whole", "preview") == "preview" {
		l.previews, most = map[int32][]Record{}, maxRecords
	}
	l.limit = int(q.Number("limit", 1, most, 100))
	l.page.Indexed = l.topic.Config.KeyIndex().Serves(&l.filter)
	if err := l.run(l.topic.ID, l.round); err != nil {
		return err
	}
	for _, partition := range slices.Sorted(maps.Keys(l.previews)) {
		l.addPreviews(partition)
	}
	return nil
}

// A leaderCall is one request about all ranges of a leader that are in the same phase.
type leaderCall struct {
	leader    wire.NodeID
	resolving bool
	ranges    []*lookupRange
	offsets   wire.ListOffsetsResponse
	fetched   wire.FetchResponse
}

// round asks all leaders at once.
func (l *recordLookup) round() {
	l.page.Waiting = ""
	var calls []*leaderCall
	for _, r := range l.open {
		leader, resolving := l.leader(r), r.stop == unresolved
		i := slices.IndexFunc(calls, func(c *leaderCall) bool { return c.leader == leader && c.resolving == resolving })
		if i < 0 {
			i, calls = len(calls), append(calls, &leaderCall{leader: leader, resolving: resolving})
		}
		calls[i].ranges = append(calls[i].ranges, r)
	}
	errs := task.Parallel(len(calls), func(i int) error {
		if calls[i].resolving {
			return l.askOffsets(calls[i])
		}
		return l.askMatches(calls[i])
	})
	for i, c := range calls {
		for k, r := range c.ranges {
			switch {
			case errs[i] != nil:
				l.fail(r, errs[i])
			case c.resolving:
				l.resolve(r, c.offsets.Results[k*offsetQueries:])
			default:
				l.take(r, &c.fetched.Partitions[k], c.fetched.RetryAfter)
			}
		}
	}
}

// offsetQueries are asked for each range: the log's end, and the window's start and end.
const offsetQueries = 3

var errResultCount = wire.Errorf(wire.CodeInternal, "the leader sent the wrong number of results")

func (l *recordLookup) askOffsets(c *leaderCall) error {
	queries := [offsetQueries]wire.OffsetQuery{{Kind: wire.Latest}, {Kind: wire.Earliest}, {Kind: wire.Latest}}
	clock := wire.AtEventTime
	if l.byAppend {
		clock = wire.AtAppendTime
	}
	if l.from > 0 {
		queries[1] = wire.OffsetQuery{Kind: clock, Time: l.from}
	}
	if l.to != noTo && l.byAppend { // event times need not ascend
		queries[2] = wire.OffsetQuery{Kind: clock, Time: l.to}
	}
	req := new(wire.ListOffsetsRequest) // the end includes open transactions, which the look-up waits for
	for _, r := range c.ranges {
		for _, q := range queries {
			q.Topic, q.Partition, q.Epoch = l.topic.ID, r.partition, wire.NoEpoch
			req.Queries = append(req.Queries, q)
		}
	}
	err := l.b.ask(l.q, c.leader, req, &c.offsets)
	if err == nil && len(c.offsets.Results) != len(req.Queries) {
		return errResultCount
	}
	return err
}

// resolve sets the bounds of a range. Those of the window only save work, so it can do without them.
func (l *recordLookup) resolve(r *lookupRange, results []wire.OffsetResult) {
	end := results[0]
	if end.Code != wire.CodeOK {
		l.fail(r, end.Code)
		return
	}
	bound := func(result wire.OffsetResult, fallback wire.Offset) wire.Offset {
		switch {
		case result.Code != wire.CodeOK:
			return fallback
		case result.Offset < 0:
			return end.Offset
		}
		return min(result.Offset, end.Offset)
	}
	r.start, r.stop = bound(results[1], 0), bound(results[2], end.Offset)
	r.at = r.start
	l.steps++
}

func (l *recordLookup) askMatches(c *leaderCall) error {
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: readBytes, ReadCommitted: l.committed, Filter: l.filter}
	for _, r := range c.ranges {
		req.Stops = append(req.Stops, r.stop)
		req.Partitions = append(req.Partitions, wire.FetchPartition{
			Topic: l.topic.ID, Partition: r.partition, Offset: r.at, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: readBytes,
		})
	}
	err := l.b.ask(l.q, c.leader, req, &c.fetched)
	if err == nil && len(c.fetched.Partitions) != len(c.ranges) {
		return errResultCount
	}
	return err
}

func (l *recordLookup) take(r *lookupRange, result *wire.FetchResult, retryAfter time.Duration) {
	switch code := result.Code; {
	case code == wire.CodeOutOfRange && r.at < result.LogStart: // retention was faster
		l.advance(r, result.LogStart)
	case code == wire.CodeCorrupt && result.CorruptTo > r.at:
		l.skipDamage(r, result.CorruptTo, "the stored records are damaged")
	case code != wire.CodeOK:
		l.fail(r, &wire.Error{Code: code, Message: "the leader refused the read", RetryAfter: retryAfter})
	case result.Bytes == 0 && result.End <= r.at:
		l.fail(r, wire.Errorf(wire.CodeTruncated, "the log now ends at offset %d", result.End))
	default:
		l.takeBatches(r, result)
		if l.committed && result.Stable <= r.at && r.at < min(r.stop, result.Committed) {
			l.page.Waiting = describeOpenTxn(l.topic.Name, r.partition, result.Stable)
		}
	}
}

// takeBatches advances a range up to the first match that the page has no space for.
// It applies every condition again, because a batch that the leader cannot decode comes whole.
func (l *recordLookup) takeBatches(r *lookupRange, result *wire.FetchResult) {
	visit := func(batch wire.Batch, rec *wire.Record) error {
		at := rec.Time
		if l.byAppend {
			at = batch.AppendTime()
		}
		if rec.Offset < r.at || rec.Offset >= r.stop || at < l.from || l.to != noTo && at >= l.to || !l.filter.Matches(rec) {
			return nil
		}
		if l.full() {
			l.advance(r, rec.Offset)
			return errEnough
		}
		selected, goesOn := l.selects(&recordfilter.Record{Record: *rec, Topic: l.topic.Name, Partition: r.partition})
		if !goesOn {
			return errEnough
		}
		if selected {
			l.add(r.partition, batch, rec)
		}
		l.advance(r, rec.Offset+1)
		return nil
	}
	for batch, err := range wire.Batches(result.Data) {
		if err == nil {
			err = batch.Verify()
		}
		if err != nil {
			l.fail(r, err)
			return
		}
		l.advance(r, batch.BaseOffset())
		if r.at >= r.stop || batch.Count() == 0 || l.committed && aborted(result, batch) {
			continue
		}
		if err := eachRecord(batch, visit); err == errEnough {
			return
		} else if err != nil {
			l.skipDamage(r, batch.NextOffset(), err.Error())
		}
	}
	l.advance(r, result.Next)
}

func (l *recordLookup) add(partition int32, batch wire.Batch, rec *wire.Record) {
	l.found++
	if l.previews == nil {
		whole := wholeRecord(l.topic.Name, partition, batch, rec)
		l.page.Records = append(l.page.Records, whole)
		l.bytes += len(whole)
		return
	}
	shown := newRecord(l.q.decoder, l.topic.Name, partition, rec).in(batch)
	shown.AppendTime, shown.History = batch.AppendTime(), historyOf(rec.Headers)
	if rec.Key != nil {
		shown.KeyHash = strconv.FormatUint(queue.Hash(rec.Key), 16)
	}
	for name, value := range shown.History {
		l.bytes += len(name) + len(value)
	}
	if l.committed && batch.Transactional() {
		shown.Transaction = txnCommitted
	}
	l.previews[partition] = append(l.previews[partition], shown)
}

// addPreviews puts a partition's previews on the page, with the outcomes of their transactions.
func (l *recordLookup) addPreviews(partition int32) {
	records := l.previews[partition]
	if slices.ContainsFunc(records, func(r Record) bool { return r.Transaction == txnUnknown }) {
		if r, err := l.q.ops.OpenReader(l.searched, int64(partition)); err == nil {
			markOutcomes(r, records)
		}
	}
	for _, r := range records {
		l.page.Records = append(l.page.Records, r)
	}
}
