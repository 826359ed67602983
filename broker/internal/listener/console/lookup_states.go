package console

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// maxStates bounds the records of a request, which must fit its 16 KiB of headers.
const maxStates = 100

// recordStates has a state for each record of the request, in its order.
type recordStates struct {
	States []recordState `json:"states"`
}

// listStates answers /api/lookup/states. It reads the group's offsets as the caller, with a request that
// every release serves, and a partition at a time, since a queue's state can take megabytes.
func (b *Broker) listStates(q *Query) (any, error) {
	name, records := q.Text("group"), parseFoundRecords(q)
	if err := wire.CheckGroupName(name); err != nil {
		q.fail("%v", err)
	}
	t, err := b.topic(q)
	if err != nil {
		return nil, err
	}
	settings := group.SettingsOf(b.Image(), name).Share()
	h := groupHistory{topic: t.Name, hidesFailures: !settings.DeadLetters}
	if settings.Filter != nil {
		b.markFiltered(q, settings.Filter, records)
	}
	letters, retries := b.Image().Topic(wire.DeadLetterTopic(name)), b.Image().Topic(wire.RetryTopic(name, t.Name))
	if retries != nil && !q.mayRead(retries.Name) {
		h.hidesFailures, retries = true, nil
	}
	if letters != nil && !(q.mayRead(letters.Name) && q.Caller.May(wire.OpDescribe, wire.ResourceGroup, letters.Name)) {
		h.hidesFailures, letters = true, nil
	}
	if h.discards, h.lettersFrom, err = b.redrivesOf(q, letters); err != nil {
		return nil, err
	}
	byPartition := map[int32][]int{}
	for i, r := range records {
		byPartition[r.partition] = append(byPartition[r.partition], i)
	}
	page := recordStates{make([]recordState, len(records))}
	for _, partition := range slices.Sorted(maps.Keys(byPartition)) {
		ids := []wire.PartitionID{{Topic: t.ID, Partition: partition}}
		if retries != nil {
			ids = append(ids, wire.PartitionID{Topic: retries.ID, Partition: partition})
		}
		offsets, err := b.fetchOffsets(q, name, ids...)
		if err != nil {
			return nil, err
		}
		h.source = progressOf(offsets[0].GroupOffset)
		if retries != nil {
			h.retries = progressOf(offsets[1].GroupOffset)
		}
		for _, i := range byPartition[partition] {
			page.States[i] = h.stateOf(records[i], b.Now().Wall)
		}
	}
	return page, nil
}

// markFiltered reads the records as the caller, since a timeline has only the beginnings of long keys and headers.
// One that cannot be read stays unmarked.
func (b *Broker) markFiltered(q *Query, filter *recordfilter.QueueFilter, records []foundRecord) {
	_ = b.withTopic(q, func(t *coord.Topic) error {
		var fields recordfilter.Reader
		for i := range records {
			found := &records[i]
			r, err := q.ops.OpenReader(t, int64(found.partition))
			if err != nil || q.Context().Err() != nil {
				continue
			}
			_ = visitRecord(r, found.offset, func(rec *wire.Record) error {
				fields.Reset(&recordfilter.Record{Record: *rec})
				found.filtered = !filter.Passes(&fields)
				return nil
			})
		}
		return nil
	})
}

// parseFoundRecords reads what lookup.js writes.
func parseFoundRecords(q *Query) (records []foundRecord) {
	if len(q.values["record"]) > maxStates {
		q.fail("record is given more than %d times", maxStates)
	}
	for _, text := range q.values["record"] {
		var r foundRecord
		var flags string
		_, err := fmt.Sscanf(text, "%d.%d.%x.%d.%d.%d.%d.%s", &r.partition, &r.offset, &r.key, &r.appendTime, &r.previous, &r.retry, &r.letter, &flags)
		if err != nil || r.partition < 0 || r.offset < 0 || strings.Trim(flags, "-dau") != "" {
			q.fail("record is %q; expected PARTITION.OFFSET.KEY_HASH.APPEND_TIME.PREVIOUS.RETRY.LETTER.FLAGS", text)
		}
		r.delayed = strings.Contains(flags, "d")
		r.aborted, r.doubtful = strings.Contains(flags, "a"), strings.Contains(flags, "u")
		records = append(records, r)
	}
	return records
}

func (b *Broker) fetchOffsets(q *Query, name string, ids ...wire.PartitionID) ([]wire.FetchedOffset, error) {
	if err := q.Context().Err(); err != nil {
		return nil, err
	}
	t := b.Image().TopicByID(coord.GroupsTopic)
	if t == nil {
		return nil, wire.Errorf(wire.CodeUnknownGroup, "there is no group %q", name)
	}
	leader := t.Partitions[wire.ShardOf(name, len(t.Partitions))].Leader
	if leader == wire.NoNode {
		return nil, wire.Errorf(wire.CodeCoordinatorUnavailable, "group %q has no coordinator", name)
	}
	var resp wire.OffsetFetchResponse
	err := b.ask(q, leader, &wire.OffsetFetchRequest{Group: name, Partitions: ids}, &resp)
	if err == nil && len(resp.Offsets) != len(ids) {
		err = errResultCount
	}
	return resp.Offsets, err
}

// redrivesOf returns what has been discarded from a dead-letter topic, which may be nil, and how far redrives have come.
func (b *Broker) redrivesOf(q *Query, letters *coord.Topic) (d handlertopic.Discards, progress wire.Offset, _ error) {
	if letters == nil {
		return d, 0, nil
	}
	log, id := q.ops.Backlog(letters), wire.PartitionID{Topic: letters.ID} // first, since a redrive trims after its commit
	offsets, err := b.fetchOffsets(q, letters.Name, id)
	if err != nil {
		return d, 0, err
	}
	progress = max(offsets[0].Offset, 0)
	d, recorded := handlertopic.DecodeDiscards(offsets[0].Metadata)
	switch {
	case log.Code != wire.CodeOK || log.Start > progress: // a trim leaves no time
		d.UnknownUntil = math.MaxInt64
	case !recorded && progress > 0: // an older client
		redrives, err := b.describeGroup(q, letters.Name)
		if err != nil {
			return d, 0, err
		}
		for _, p := range redrives.Partitions {
			d.UnknownUntil = max(d.UnknownUntil, p.CommitTime)
		}
	}
	return d, progress, nil
}
