package ops

import (
	"bytes"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// maxUnreadQueueBytes keeps a client that does not read from using up the memory for responses.
const maxUnreadQueueBytes = 2 << 20

// queueRecordOverhead is about how much longer a record is in a response than in its batch.
const queueRecordOverhead = 48

var errQueueMemory = &wire.Error{
	Code: wire.CodeBusy, Message: "the broker has no memory for the response", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitMemory,
}

// EncodeShares makes the body of a QueueFetchResponse from a result of StartShare, outside the group's machine.
// The body counts as unread until its Done. After an error the caller must call ReturnShares.
func (s *Services) EncodeShares(who *admission.Caller, resp *share.Response, idle time.Duration, done func(wire.FileRange, error)) {
	encode := func() { done(s.encodeShares(who, resp, idle)) }
	if !s.Data.CPU().Submit(encode, func() { done(wire.FileRange{}, dataplane.ErrPanic) }) {
		done(wire.FileRange{}, wire.CodeBusy)
	}
}

func (s *Services) encodeShares(who *admission.Caller, resp *share.Response, idle time.Duration) (none wire.FileRange, _ error) {
	if who.AddUnread(0) > maxUnreadQueueBytes {
		return none, errQueueMemory
	}
	out := &wire.QueueFetchResponse{LockMillis: uint32(resp.Lock.Milliseconds()), IdleMillis: idle.Milliseconds(), Reclaimed: resp.Reclaimed}
	estimate := 0
	for _, d := range resp.Deliveries {
		for _, p := range d.Picks {
			estimate += min(len(p.Bytes()), wire.MaxBatchBytes) + queueRecordOverhead
		}
		records, err := queueRecords(d.Picks)
		if err != nil {
			return none, err
		}
		out.Partitions = append(out.Partitions, wire.QueuePartition{ID: d.ID, Code: wire.CodeOf(d.Err), Redriven: d.Redriven, Records: records})
	}
	body := out.AppendTo(make([]byte, 0, estimate), 0)
	size := int64(len(body))
	if !s.Data.Responses.TryTake(size) {
		return none, errQueueMemory
	}
	who.AddUnread(size)
	return wire.FileRange{R: bytes.NewReader(body), Len: size, Done: func() {
		who.AddUnread(-size)
		s.Data.Responses.Give(size)
	}}, nil
}

// ReturnShares takes back the records of a response that was not sent.
func (s *Services) ReturnShares(group string, resp *share.Response) {
	s.Coordinators.Shares.Return(group, *resp)
}

// EndShareSession ends a session whose connection has closed.
func (s *Services) EndShareSession(group string, session state.Holder) {
	s.Coordinators.Shares.Disconnect(group, session)
}

func queueRecords(picks []queue.Pick) ([]wire.QueueRecord, error) {
	records := make([]wire.QueueRecord, len(picks))
	err := queue.Visit(picks, func(i int, r *wire.Record) error {
		p := picks[i]
		keep := func(b []byte) wire.NullableBytes {
			if p.Batch.Stored.Codec() != wire.None { // b is in the decoder's buffer
				b = bytes.Clone(b)
			}
			return wire.NullableBytes{Null: b == nil, Bytes: b}
		}
		omitted := len(p.Bytes()) > wire.MaxBatchBytes // only compression can have stored it
		if omitted {
			r = &wire.Record{Time: r.Time}
		}
		records[i] = wire.QueueRecord{
			Offset: p.Label(), Time: r.Time, AppendTime: p.Batch.Stored.AppendTime(), LeaderEpoch: p.Batch.Stored.LeaderEpoch(),
			Deliveries: int32(p.Deliveries), Inherited: p.Inherited, Omitted: omitted, Key: keep(r.Key), Value: keep(r.Value),
		}
		for _, h := range r.Headers {
			records[i].Headers = append(records[i].Headers, wire.QueueHeader{Key: keep(h.Key), Value: keep(h.Value)})
		}
		return nil
	})
	return records, err
}
