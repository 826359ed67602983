package kafka

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// Times with a special meaning in ListOffsets.
const (
	timeLatest        = -1
	timeEarliest      = -2
	timeGreatest      = -3
	timeEarliestLocal = -4
	timeLatestTiered  = -5
	timeNextUpload    = -6
)

// specialTimes gives the native query behind each, and the version that introduced it.
var specialTimes = map[int64]struct {
	kind  wire.OffsetKind
	since int16
}{
	timeLatest:        {wire.Latest, 0},
	timeEarliest:      {wire.Earliest, 0},
	timeGreatest:      {wire.Greatest, 7},
	timeEarliestLocal: {wire.Earliest, 8},
	timeLatestTiered:  {wire.Earliest, 9},
	timeNextUpload:    {wire.Earliest, 11},
}

// An offsetHandler looks up offsets and trims logs.
type offsetHandler struct {
	*request
	replicas *repl.Set
	data     *dataplane.Plane
}

// tierOffset answers a query about tiered storage, given the start of the whole log.
func (h *offsetHandler) tierOffset(q wire.OffsetQuery, start wire.Offset) wire.Offset {
	id := wire.PartitionID{Topic: q.Topic, Partition: q.Partition}
	t, replica, stored := h.image().TopicByID(q.Topic), h.replicas.Replica(id), tier.Stored(h.image(), id)
	switch {
	case q.Time == timeEarliestLocal && replica != nil:
		return max(start, replica.View().Start)
	case q.Time == timeLatestTiered && stored.End > stored.Start:
		return stored.End - 1
	case q.Time == timeNextUpload && t != nil && t.Config.Tiered:
		return max(start, stored.End)
	}
	return -1
}

// epochBefore returns the epoch of the record before the offset found, or wire.NoEpoch.
// Clients check their position with it later. The leader's own epoch may never get a
// record, and other replicas would then take it for a lost one.
func (h *offsetHandler) epochBefore(q wire.OffsetQuery, found wire.OffsetResult) wire.Epoch {
	v, _, err := h.data.Reader(wire.PartitionID{Topic: q.Topic, Partition: q.Partition})
	if err != nil || v.Epoch != found.Epoch {
		return wire.NoEpoch
	}
	return v.Log.EpochBefore(found.Offset)
}

// epochOfRecord returns the epoch of the record found, or wire.NoEpoch if the local log has none there.
func (h *offsetHandler) epochOfRecord(q wire.OffsetQuery, found wire.OffsetResult) wire.Epoch {
	v, _, err := h.data.Reader(wire.PartitionID{Topic: q.Topic, Partition: q.Partition})
	if err != nil || v.Epoch != found.Epoch || found.Offset < v.Log.Start() || found.Offset >= v.Committed {
		return wire.NoEpoch
	}
	return v.Log.EpochBefore(found.Offset + 1)
}

func (h *offsetHandler) listOffsets(req *protocol.ListOffsetsRequest) *protocol.ListOffsetsResponse {
	var queries []wire.OffsetQuery
	var results []*protocol.OffsetResult
	topics := eachPartition(req.Topics, func(topic string, q *protocol.OffsetQuery, r *protocol.OffsetResult) {
		id, err := h.partition(topic, q.Partition)
		query := wire.OffsetQuery{Topic: id.Topic, Partition: id.Partition, Epoch: leaderEpoch(q.LeaderEpoch), Kind: wire.AtEventTime, Time: q.Time}
		if special, ok := specialTimes[q.Time]; ok && h.header.Version >= special.since {
			query.Kind = special.kind
		} else if !errors.Is(err, wire.CodeDenied) && (q.Time < 0 || h.header.Version == 0) { // version 0 would ask for the segments before a time
			err = h.notServed(protocol.UnsupportedVersion, "time %d in ListOffsets version %d", q.Time, h.header.Version)
		}
		if *r = (protocol.OffsetResult{Partition: q.Partition, Code: readErrors.code(err), Time: -1, Offset: -1, LeaderEpoch: -1}); err == nil {
			queries, results = append(queries, query), append(results, r)
		}
	})
	found, err := await(h.request, func(done func([]wire.OffsetResult, error)) {
		h.data.ListOffsets(h.caller, queries, req.ReadCommitted, done)
	})
	for i, r := range results {
		if err != nil {
			r.Code = readErrors.code(err)
			continue
		}
		r.Code, r.Time, r.Offset = readErrors.code(found[i].Code), found[i].Time, int64(found[i].Offset)
		if queries[i].Kind == wire.Latest && r.Code == protocol.OK {
			r.LeaderEpoch = int32(h.epochBefore(queries[i], found[i]))
		} else if queries[i].Time <= timeEarliestLocal && r.Code == protocol.OK {
			r.Offset = int64(h.tierOffset(queries[i], found[i].Offset))
		} else if r.Offset >= 0 {
			r.LeaderEpoch = int32(h.epochOfRecord(queries[i], found[i]))
		}
		if h.header.Version == 0 && r.Code == protocol.OK {
			r.Offsets = []int64{r.Offset}
		}
	}
	return &protocol.ListOffsetsResponse{Topics: topics}
}

func (h *offsetHandler) offsetForLeaderEpoch(req *protocol.OffsetForLeaderEpochRequest) *protocol.OffsetForLeaderEpochResponse {
	topics := eachPartition(req.Topics, func(topic string, q *protocol.EpochQuery, r *protocol.EpochResult) {
		epoch, end, err := h.epochEnd(topic, q)
		*r = protocol.EpochResult{Code: readErrors.code(err), Partition: q.Partition, Epoch: int32(epoch), End: int64(end)}
	})
	return &protocol.OffsetForLeaderEpochResponse{Topics: topics}
}

func (h *offsetHandler) epochEnd(topic string, q *protocol.EpochQuery) (wire.Epoch, wire.Offset, error) {
	id, err := h.partition(topic, q.Partition)
	if err != nil {
		return -1, -1, err
	}
	v, _, err := h.data.Reader(id)
	current, asked := leaderEpoch(q.LeaderEpoch), leaderEpoch(q.Epoch)
	switch {
	case err != nil:
		return -1, -1, err
	case current > v.Epoch:
		return -1, -1, wire.CodeUnknownEpoch
	case current < v.Epoch && current != wire.NoEpoch:
		return -1, -1, wire.CodeFencedEpoch
	case asked > v.Epoch && len(h.image().Brokers()) > 1:
		return -1, -1, wire.CodeUnknownEpoch // the client has seen a later leader, so this one is deposed
	case asked == wire.NoEpoch || asked > v.Epoch:
		return -1, -1, nil
	case v.MayLack(asked):
		return -1, -1, wire.CodeOffsetNotAvailable
	}
	epoch, end := dataplane.EpochEnd(v, h.image().Partition(id), asked)
	if epoch == wire.NoEpoch { // older than the log; clients take -1 for data loss
		epoch = asked
	}
	return epoch, end, nil
}

func (h *offsetHandler) deleteRecords(req *protocol.DeleteRecordsRequest) *protocol.DeleteRecordsResponse {
	var trims []*wire.TrimRequest
	var results []*protocol.DeleteRecordsResult
	topics := eachPartition(req.Topics, func(name string, q *protocol.PartitionOffset, r *protocol.DeleteRecordsResult) {
		native, err := h.trimRequest(name, q)
		*r = protocol.DeleteRecordsResult{Partition: q.Partition, LogStart: -1, Code: readErrors.code(err)}
		if err == nil {
			trims, results = append(trims, native), append(results, r)
		}
	})
	// A trim is refused within an open transaction, and a busy topic nearly always has one.
	h.pollUntil(adminDeadline(millis(req.TimeoutMillis)), func() bool { return !slices.ContainsFunc(trims, h.cutsOpenTxn) })
	err := h.ops.TrimAll(trims, func(i int, resp wire.Message, err error) {
		results[i].Code = readErrors.code(err)
		if err == nil {
			results[i].LogStart = int64(resp.(*wire.TrimResponse).Start)
		}
	})
	if err != nil {
		return new(protocol.DeleteRecordsResponse) // the connection is being cut, and trims may still write results
	}
	return &protocol.DeleteRecordsResponse{Topics: topics}
}

func (h *offsetHandler) cutsOpenTxn(trim *wire.TrimRequest) bool {
	v, _, err := h.data.Reader(wire.PartitionID{Topic: trim.Topic, Partition: trim.Partition})
	return err == nil && trim.Before > v.Stable
}

func (h *offsetHandler) trimRequest(topic string, q *protocol.PartitionOffset) (*wire.TrimRequest, error) {
	id, err := h.partition(topic, q.Partition)
	if err != nil {
		return nil, err
	}
	if t := h.image().TopicByID(id.Topic); t != nil && !t.Config.Cleanup.Deletes() {
		return nil, errorf(protocol.PolicyViolation, "the topic's cleanup.policy does not include delete")
	}
	req := &wire.TrimRequest{Topic: id.Topic, Partition: id.Partition, Before: wire.Offset(q.Offset)}
	switch v, _, err := h.data.Reader(id); {
	case err != nil:
		return nil, err
	case req.Before == -1:
		req.Before = v.Committed
	case req.Before < 0 || req.Before > v.Committed:
		return nil, wire.CodeOutOfRange
	}
	return req, nil
}
