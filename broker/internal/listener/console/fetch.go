package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const (
	maxFetchRecords = 10_000
	maxFetchWait    = 20 * time.Second // with askTimeout, below the time-out of HTTP responses
	fetchStepMillis = 1000
	maxFetches      = maxDataRequests / 2 // in progress, so that waiting ones leave space for appends
	maxDecodings    = 16                  // fetches that turn their batches into JSON at once
)

var errFetches error = &wire.Error{Code: wire.CodeBusy, Message: fmt.Sprintf("%d fetches are already running", maxFetches), RetryAfter: time.Second}

// Fetched is the response of /api/fetch: whole records, in the form that an append takes.
type Fetched struct {
	Records []json.RawMessage `json:"records"`
	Next    wire.Offset       `json:"next"`              // the offset to ask for next
	End     wire.Offset       `json:"end"`               // the high watermark
	Waiting string            `json:"waiting,omitempty"` // the open transaction that keeps Next from End

	Undecoded recordfilter.Undecided `json:"undecoded,omitzero"` // as in a RecordPage
}

// fetch reads one partition as a consumer does, under the caller's quotas.
func (b *Broker) fetch(q *Query) (any, error) {
	if why := b.recordsHidden(q.request); why != "" {
		return nil, &wire.Error{Code: wire.CodeUnsupported, Message: why}
	}
	defer b.fetches.Add(-1)
	if b.fetches.Add(1) > maxFetches {
		return nil, errFetches
	}
	t, err := b.Relay.Topic(q.Context(), q.Caller, q.Op.Needs.Topic, q.Text("topic"))
	if err != nil {
		return nil, err
	}
	limit := int(q.Number("limit", 1, maxFetchRecords, 100))
	selector := q.filterParam(recordfilter.Stored)
	req, leader, err := b.parseFetch(q, t)
	if err != nil {
		return nil, err
	}
	req.Filter = selector.DelegatedHeaders()
	if forms, _ := selector.Delegated(q.decoder, t.Name); len(forms) == 1 { // as in indexedParts
		req.Filter = forms[0]
	}
	result, err := b.poll(q, leader, *req)
	if err != nil {
		return nil, err
	}
	from := req.Partitions[0].Offset
	switch result.Code {
	case wire.CodeOK:
	case wire.CodeOutOfRange:
		return nil, wire.Errorf(result.Code, "offset %d is outside %d to %d", from, result.LogStart, result.Committed)
	case wire.CodeCorrupt:
		return nil, wire.Errorf(result.Code, "offsets %d to %d are damaged", result.CorruptFrom, result.CorruptTo-1)
	default:
		return nil, wire.Errorf(result.Code, "cannot read %s/%d", t.Name, result.Partition)
	}
	f := &Fetched{Records: []json.RawMessage{}, Next: from, End: result.Committed}
	if err := b.decodings.Acquire(q.Context()); err != nil {
		return nil, err
	}
	defer b.decodings.Release()
	err = f.add(t.Name, result, limit, selector)
	f.Undecoded = selector.Undecided
	if req.ReadCommitted && result.Stable <= f.Next && f.Next < f.End {
		f.Waiting = describeOpenTxn(t.Name, result.Partition, result.Stable)
	}
	return f, err
}

// poll divides the wait of req into steps, so that a caller who has gone soon frees its place.
func (b *Broker) poll(q *Query, leader wire.NodeID, req wire.FetchRequest) (*wire.FetchResult, error) {
	for left := req.MaxWaitMillis; ; {
		req.MaxWaitMillis = min(left, fetchStepMillis)
		left -= req.MaxWaitMillis
		var resp wire.FetchResponse
		if err := b.ask(q, leader, &req, &resp); err != nil {
			return nil, err
		}
		if len(resp.Partitions) != 1 {
			return nil, wire.Errorf(wire.CodeInternal, "node %d sent %d results for one partition", leader, len(resp.Partitions))
		}
		if r := &resp.Partitions[0]; left == 0 || r.Code != wire.CodeOK || r.Next > req.Partitions[0].Offset || q.Context().Err() != nil {
			return r, nil
		}
	}
}

func (b *Broker) parseFetch(q *Query, t *coord.Topic) (_ *wire.FetchRequest, leader wire.NodeID, _ error) {
	if q.Text("partition") == "" && len(t.Partitions) > 1 {
		q.fail("partition is required: %s has partitions 0 to %d", t.Name, len(t.Partitions)-1)
	}
	wait, err := units.ParseDuration(cmp.Or(q.Text("wait"), "0s"))
	if err != nil || wait > maxFetchWait {
		q.fail("wait is %q; expected a duration up to %v", q.Text("wait"), maxFetchWait)
	}
	origin, committed := parseOrigin(q, b.Now()), readsCommitted(q)
	r, err := q.ops.OpenReader(t, q.Number("partition", 0, math.MaxInt32, 0))
	if err = cmp.Or(q.err, err); err != nil {
		return nil, wire.NoNode, err
	}
	from, err := origin.resolve(r)
	req := r.FetchRequest(from, readBytes, committed)
	req.MinBytes, req.MaxWaitMillis = 1, uint32(wait.Milliseconds())
	return req, r.Leader, err
}

func (f *Fetched) add(topic string, result *wire.FetchResult, limit int, selector *recordfilter.Selector) error {
	err := eachRecord(result.Data, func(batch wire.Batch, r *wire.Record) error {
		if r.Offset < f.Next || aborted(result, batch) {
			return nil
		}
		if f.Next = r.Offset; len(f.Records) == limit {
			return errEnough
		}
		selected, err := selector.Selects(&recordfilter.Record{Record: *r, Topic: topic, Partition: result.Partition})
		if selected {
			f.Records = append(f.Records, wholeRecord(topic, result.Partition, batch, r))
		}
		return Unavailable(err)
	})
	if err == errEnough {
		return nil
	}
	f.Next = max(f.Next, result.Next)
	return err
}

func wholeRecord(topic string, partition int32, batch wire.Batch, r *wire.Record) json.RawMessage {
	return recordjson.AppendLine(nil, &recordjson.Record{
		Topic: topic, Partition: partition, Offset: r.Offset, Time: r.Time, AppendTime: batch.AppendTime(), Epoch: batch.LeaderEpoch(),
		Key: r.Key, Value: r.Value, Headers: r.Headers,
	})
}
