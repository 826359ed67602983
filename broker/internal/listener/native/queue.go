package native

import (
	"math"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// queueFetchBytes bounds the records of a response, apart from its first.
const queueFetchBytes = 1 << 20

var errNoQueueSession = wire.Errorf(wire.CodeUnknownMember, "the worker's session on this connection has ended")

// A queueSession is the share session of a connection. The connection keeps the requests in order,
// so the listener numbers them, and a client can acknowledge while its fetch waits.
type queueSession struct {
	group, member string
	number        uint64 // the client's
	epoch         int32  // of the next request; used only by the reader

	mu         sync.Mutex
	closed     bool
	disconnect func() // set by the first response
}

// close ends the session because its connection has closed. q may be nil.
func (q *queueSession) close() {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	if q.disconnect != nil {
		q.disconnect()
	}
}

// onClose sets what close calls, or calls it if that has happened.
func (q *queueSession) onClose(disconnect func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.disconnect = disconnect
	if q.closed {
		disconnect()
	}
}

// startShare passes a request to its session. It responds to an error, and leaves a success to done.
func (s *Server) startShare(c *rpc.Call, number uint64, req *share.Request, done func(*share.Response)) {
	q := s.session(c).queue
	if q == nil || q.number != number {
		c.ReplyError(errNoQueueSession)
		return
	}
	c.DropBody()
	req.Group, req.Member = q.group, q.member
	if req.Epoch != share.CloseEpoch {
		req.Epoch = q.epoch
	}
	err := s.StartShare(s.caller(c), req, func(resp *share.Response, err error) {
		if err != nil {
			respond(c, nil, queueError(err))
			return
		}
		holder := resp.Session
		done(resp)
		if req.Epoch == share.OpenEpoch {
			q.onClose(func() { s.EndShareSession(q.group, holder) })
		}
	})
	if err != nil {
		c.ReplyError(err)
		return
	}
	q.epoch = q.epoch%math.MaxInt32 + 1
}

// queueError gives native codes to the refusals of package share.
func queueError(err error) error {
	switch err {
	case share.ErrNoSession, share.ErrSessionEpoch:
		return errNoQueueSession
	case share.ErrSessionLimit:
		return wire.Errorf(wire.CodeBusy, "%v", err)
	case queue.ErrNotHeld, share.ErrRenewOff:
		return wire.CodeConflict
	}
	return err
}

func (s *Server) queueFetch(c *rpc.Call) {
	var req wire.QueueFetchRequest
	err := c.Decode(&req)
	if err == nil {
		err = s.maybeOpenQueue(s.session(c), &req)
	}
	if err != nil {
		c.ReplyError(err)
		return
	}
	fetch := &share.Request{
		Add: req.Add, Forget: req.Forget, Reclaim: req.Reclaim, MaxWait: time.Duration(req.MaxWaitMillis) * time.Millisecond,
		MaxRecords: int(min(req.MaxRecords, wire.MaxQueueRecords)), MaxBytes: queueFetchBytes, Concurrent: true,
	}
	s.startShare(c, req.Session, fetch, func(resp *share.Response) { s.deliver(c, fetch, resp) })
}

// deliver responds to a fetch. Records that it cannot send count as never delivered.
func (s *Server) deliver(c *rpc.Call, req *share.Request, resp *share.Response) {
	c.Retime()
	send := func(body wire.FileRange, err error) {
		if err == nil {
			c.ReplyFiles(new(splicedFetch), []wire.FileRange{body})
			return
		}
		s.ReturnShares(req.Group, resp)
		s.Admission.Refused(req.Caller, err)
		respond(c, nil, err)
	}
	select {
	case <-c.Cancelled():
		send(wire.FileRange{}, errNoQueueSession)
	default:
		s.EncodeShares(req.Caller, resp, s.conns.IdleTimeout, send)
	}
}

// A splicedFetch is a response whose bytes follow as a range, since only a range reports when it has been sent.
type splicedFetch struct{ wire.QueueFetchResponse }

func (*splicedFetch) AppendTo(dst []byte, _ wire.Version) []byte { return dst }

// maybeOpenQueue replaces the connection's session if req begins a new one. The old one's locks stay, for the member to reclaim.
func (s *Server) maybeOpenQueue(conn *session, req *wire.QueueFetchRequest) error {
	switch q := conn.queue; {
	case conn == &s.socketless:
		return wire.Errorf(wire.CodeUnsupported, "a queue's worker needs a native connection")
	case req.Member == "" || len(req.Member) > wire.MaxGroupName:
		return wire.Errorf(wire.CodeInvalidRequest, "the member id is empty or too long")
	case q != nil && (q.group != req.Group || q.member != req.Member):
		return wire.Errorf(wire.CodeInvalidRequest, "a connection serves one member of one queue")
	case q == nil || req.Session > q.number:
		conn.queue = &queueSession{group: req.Group, member: req.Member, number: req.Session}
	}
	return nil
}

func (s *Server) queueAck(c *rpc.Call) {
	var req wire.QueueAckRequest
	settle := &share.Request{Concurrent: true}
	err := c.Decode(&req)
	if err == nil {
		settle.Acks, err = parseAcks(req.Sets)
	}
	if err != nil {
		c.ReplyError(err)
		return
	}
	if req.Close {
		settle.Epoch = share.CloseEpoch
	}
	s.startShare(c, req.Session, settle, func(resp *share.Response) {
		out := &wire.QueueAckResponse{LockMillis: uint32(resp.Lock.Milliseconds())}
		for _, err := range resp.AckErrors {
			out.Results = append(out.Results, wire.QueueAckResult{Code: wire.CodeOf(queueError(err))})
		}
		c.Reply(out)
	})
}

var ackTypes = map[uint8][]int8{
	wire.AckAccept: {queue.Accept}, wire.AckRelease: {queue.Release}, wire.AckReject: {queue.Reject},
	wire.AckRenew: {queue.Renew}, wire.AckGiveBack: {queue.GiveBack},
}

func parseAcks(sets []wire.QueueAckSet) (all []share.Acks, _ error) {
	records := 0
	for _, set := range sets {
		records += len(set.Acks)
		if len(set.Acks) == 0 || records > wire.MaxQueueRecords {
			return nil, wire.Errorf(wire.CodeInvalidRequest, "a set is empty, or the request has over %d records", wire.MaxQueueRecords)
		}
		acks, last := make([]queue.Ack, len(set.Acks)), wire.Offset(-1)
		for i, a := range set.Acks {
			switch {
			case a.Offset <= last || a.Offset == math.MaxInt64:
				return nil, wire.Errorf(wire.CodeInvalidRequest, "acknowledged offsets must ascend")
			case ackTypes[a.Type] == nil:
				return nil, wire.Errorf(wire.CodeInvalidRequest, "acknowledgement type %d is unknown", a.Type)
			case len(a.Reason) > state.MaxReasonBytes:
				return nil, wire.Errorf(wire.CodeInvalidRequest, "a reason is limited to %d bytes", state.MaxReasonBytes)
			}
			acks[i] = queue.Ack{First: a.Offset, Last: a.Offset, Types: ackTypes[a.Type], Reason: a.Reason}
			last = a.Offset
		}
		all = append(all, share.Acks{ID: set.ID, Acks: acks})
	}
	return all, nil
}
