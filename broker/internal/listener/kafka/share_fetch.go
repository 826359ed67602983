package kafka

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// shareMemoryPause is how long a fetch waits after its records found no memory.
const shareMemoryPause = 100 * time.Millisecond

// A shareFetchHandler serves ShareFetch and ShareAcknowledge.
type shareFetchHandler struct {
	*responder
	auth    *auth.Conn
	data    *dataplane.Plane
	buffers *mem.Pool
	hints   *leaderHints
	// endSession ends the session that this connection opened last, which other connections may use too.
	endSession func()
	// lockedUntil is when the last lock that this connection took or renewed runs out, or 0. Closing
	// it earlier would repeat the work in hand, since clients drop what they owed to a lost connection.
	lockedUntil time.Duration
}

// noteLocks follows the start or renewal of locks.
func (h *shareFetchHandler) noteLocks(lock time.Duration) {
	h.lockedUntil = max(h.lockedUntil, h.now().Mono+lock)
	h.auth.Spare(h.lockedUntil)
}

// lockedFor returns for how much longer the connection may hold locks.
func (h *shareFetchHandler) lockedFor() time.Duration {
	if h.lockedUntil == 0 {
		return 0
	}
	return max(h.lockedUntil-h.now().Mono, 0)
}

func (h *shareFetchHandler) close() {
	if h.endSession != nil {
		h.endSession()
	}
}

// A shareCall is a request with a result for each partition that its response names.
type shareCall struct {
	share.Request
	results []*shareResult
	byKey   map[shareKey]*shareResult
	acked   []*shareResult // parallel to Acks
}

type shareKey struct {
	topic     [16]byte
	partition int32
}

type shareResult struct {
	shareKey
	err, ackErr error
	acquired    []protocol.AcquiredRecords
	records     recordSet
}

func (c *shareCall) result(key shareKey) *shareResult {
	r := c.byKey[key]
	if r == nil {
		r = &shareResult{shareKey: key}
		c.byKey[key], c.results = r, append(c.results, r)
	}
	return r
}

func (k shareKey) id() (_ wire.PartitionID, ok bool) {
	id := wire.PartitionID{Topic: wire.TopicID(binary.BigEndian.Uint64(k.topic[len(uuidPrefix):])), Partition: k.partition}
	return id, topicUUID(id.Topic) == k.topic
}

func invalidShare(why string) error { return errorf(protocol.InvalidRequest, "%s", why) }

// addTopics takes the partitions of a request and their acknowledgements.
func (c *shareCall) addTopics(topics []protocol.ShareTopic[protocol.ShareAcknowledgements], renews bool) error {
	if c.Member == "" || len(c.Member) > wire.MaxGroupName {
		return invalidShare("the member id is empty or too long")
	}
	if c.Epoch < share.CloseEpoch {
		return share.ErrSessionEpoch
	}
	c.byKey = map[shareKey]*shareResult{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			key := shareKey{t.ID, p.Partition}
			if c.byKey[key] != nil || len(p.Batches) > 0 && c.Epoch == share.OpenEpoch {
				return invalidShare("a partition is named twice, or has acknowledgements in the first request of a session")
			}
			r := c.result(key)
			id, ours := key.id()
			if ours {
				c.Add = append(c.Add, id)
			} else {
				r.err = errUnknownID
			}
			if len(p.Batches) == 0 {
				continue
			}
			acks, err := parseAcks(p.Batches, renews)
			if r.ackErr = errors.Join(r.err, err); r.ackErr == nil {
				c.Acks, c.acked = append(c.Acks, share.Acks{ID: id, Acks: acks}), append(c.acked, r)
			}
		}
	}
	return nil
}

func parseAcks(batches []protocol.AcknowledgementBatch, renews bool) ([]queue.Ack, error) {
	acks, next, highest := make([]queue.Ack, len(batches)), int64(0), queue.Reject
	if renews {
		highest = queue.Renew
	}
	for i, b := range batches {
		switch {
		case b.First < next || b.Last < b.First || b.Last == math.MaxInt64:
			return nil, invalidShare("acknowledged offsets must ascend and not overlap")
		case len(b.Types) != 1 && int64(len(b.Types)) != b.Last-b.First+1:
			return nil, invalidShare("a batch needs one acknowledgement type, or one for each offset")
		case slices.Min(b.Types) < queue.Gap || slices.Max(b.Types) > highest:
			return nil, invalidShare("an acknowledgement type is unknown, or renews in a request that is not marked for it")
		}
		acks[i], next = queue.Ack{First: wire.Offset(b.First), Last: wire.Offset(b.Last), Types: b.Types}, b.Last+1
	}
	return acks, nil
}

func (h *shareFetchHandler) run(c *shareCall) (*share.Response, error) {
	resp, err := h.ops.ServeShare(&c.Request)
	if err != nil {
		return nil, err
	}
	if c.Epoch == share.OpenEpoch {
		h.close()
		h.endSession = h.ops.EndShareSession(c.Group, resp.Session)
	}
	for i, err := range resp.AckErrors {
		c.acked[i].ackErr = err
		if err == nil && slices.ContainsFunc(c.Acks[i].Acks, func(a queue.Ack) bool { return slices.Contains(a.Types, queue.Renew) }) {
			h.noteLocks(resp.Lock)
		}
	}
	return resp, nil
}

func (h *shareFetchHandler) acknowledge(req *protocol.ShareAcknowledgeRequest) *protocol.ShareAcknowledgeResponse {
	c := &shareCall{Request: share.Request{Group: req.Group, Member: req.Member, Epoch: req.SessionEpoch}}
	var resp *share.Response
	err := h.authorize(onGroup, req.Group)
	if err == nil && c.Epoch == share.OpenEpoch {
		err = share.ErrSessionEpoch
	}
	if err == nil {
		err = c.addTopics(req.Topics, req.Renews)
	}
	if c.Add = nil; err == nil {
		resp, err = h.run(c)
	}
	if err != nil {
		return &protocol.ShareAcknowledgeResponse{Code: shareCode(err, sessionErrors), Message: message(err)}
	}
	out := &protocol.ShareAcknowledgeResponse{LockMillis: int32(resp.Lock.Milliseconds())}
	out.Topics = shareTopics(c.results, func(r *shareResult) protocol.ShareAcknowledgeResult {
		code := shareCode(r.ackErr, sharePartitionErrors)
		return protocol.ShareAcknowledgeResult{
			Partition: r.partition, Code: code, Message: shareMessage(r.ackErr), Leader: h.hint(r, code, &out.Endpoints),
		}
	})
	return out
}

// hint names the new leader of a partition that a code refuses. Without one, the client refreshes its metadata.
func (h *shareFetchHandler) hint(r *shareResult, code protocol.Code, endpoints *[]protocol.Broker) protocol.Leader {
	id, _ := r.id()
	if leader := h.hints.hint(id, code, endpoints); leader != (protocol.Leader{}) {
		return leader
	}
	return protocol.Leader{Node: -1, Epoch: -1}
}

// shareTopics sorts results by topic.
func shareTopics[P any](results []*shareResult, convert func(*shareResult) P) (topics []protocol.ShareTopic[P]) {
	slices.SortStableFunc(results, func(a, b *shareResult) int { return slices.Compare(a.topic[:], b.topic[:]) })
	for _, r := range results {
		if len(topics) == 0 || topics[len(topics)-1].ID != r.topic {
			topics = append(topics, protocol.ShareTopic[P]{ID: r.topic})
		}
		t := &topics[len(topics)-1]
		t.Partitions = append(t.Partitions, convert(r))
	}
	return topics
}

func (h *shareFetchHandler) newFetch(req *protocol.ShareFetchRequest) (*shareCall, error) {
	if err := h.authorize(onGroup, req.Group); err != nil { // as in Kafka, before any other refusal
		return nil, err
	}
	c := &shareCall{Request: share.Request{Group: req.Group, Member: req.Member, Epoch: req.SessionEpoch}}
	c.Java = strings.HasPrefix(h.software, "apache-kafka-java ")
	if req.Renews && (req.MaxBytes != 0 || req.MinBytes != 0 || req.MaxRecords != 0 || req.MaxWaitMillis != 0) {
		return nil, invalidShare("a request that renews locks cannot fetch")
	}
	if h.quota.refusal == nil && req.MaxBytes > 0 {
		c.MaxRecords, c.MaxBytes = max(int(req.MaxRecords), 0), min(int(req.MaxBytes), maxFetchBytes)
		c.MaxWait = millis(req.MaxWaitMillis)
		if h.auth.Renewable() {
			c.MaxWait = min(c.MaxWait, time.Duration(min(h.auth.SessionMillis(), math.MaxInt32))*time.Millisecond)
		}
	}
	for _, t := range req.Forgotten {
		for _, partition := range t.Partitions {
			if id, ours := (shareKey{t.ID, partition}).id(); ours {
				c.Forget = append(c.Forget, id)
			}
		}
	}
	return c, c.addTopics(req.Topics, req.Renews)
}

func (h *shareFetchHandler) fetch() error {
	req := new(protocol.ShareFetchRequest)
	if err := h.decode(req); err != nil {
		return err
	}
	var resp *share.Response
	c, err := h.newFetch(req)
	if err == nil {
		resp, err = h.run(c)
	}
	if err != nil {
		return h.finish(&protocol.ShareFetchResponse{Code: shareCode(err, sessionErrors), Message: message(err)})
	}
	release, err := h.addRecords(c, resp)
	defer release()
	if err != nil { // the records count as never delivered
		h.ops.ReturnShares(c.Group, resp)
		h.pause(shareMemoryPause)
	}
	out := &protocol.ShareFetchResponse{LockMillis: int32(resp.Lock.Milliseconds()), ThrottleMillis: h.throttle()}
	resp.Deliveries = nil // or a client that does not read would keep their batches alive
	var sets []*recordSet
	out.Topics = shareTopics(c.results, func(r *shareResult) protocol.ShareFetchResult {
		if r.records.size > 0 {
			sets = append(sets, &r.records)
		}
		code := shareCode(r.err, sharePartitionErrors)
		return protocol.ShareFetchResult{
			Partition: r.partition, Code: code, Message: shareMessage(r.err),
			AckCode: shareCode(r.ackErr, sharePartitionErrors), AckMessage: shareMessage(r.ackErr),
			Leader: h.hint(r, code, &out.Endpoints), Records: protocol.Spliced(r.records.size), Acquired: r.acquired,
		}
	})
	return h.send(out, sets...)
}

// addRecords puts the deliveries into c's results. After an error those have no records.
func (h *shareFetchHandler) addRecords(c *shareCall, resp *share.Response) (release func(), err error) {
	release = func() {}
	size, sets := 0, make([]shareSet, len(resp.Deliveries))
	for i, d := range resp.Deliveries {
		if d.Err != nil {
			c.result(shareKey{topicUUID(d.ID.Topic), d.ID.Partition}).err = d.Err
		} else if sets[i], err = newShareSet(d); err != nil {
			return release, err
		}
		size += sets[i].size()
	}
	switch {
	case size == 0:
		return release, nil
	case h.peerClosed(): // during the wait
		return release, errClosed
	case h.auth.Expired():
		return release, wire.CodeUnauthenticated
	case !h.data.Responses.TryTake(int64(size)):
		h.admission.Refused(h.caller, errMemory)
		return release, errMemory
	}
	h.noteLocks(resp.Lock)
	buf := h.buffers.Get(size)
	free := buf.B[:0]
	for i, d := range resp.Deliveries {
		if d.Err == nil {
			r := c.result(shareKey{topicUUID(d.ID.Topic), d.ID.Partition})
			r.records.converted, r.acquired = sets[i].appendTo(free), sets[i].acquired()
			r.records.size, free = int64(len(r.records.converted)), r.records.converted[len(r.records.converted):]
		}
	}
	return func() {
		buf.Release()
		h.data.Responses.Give(int64(size))
	}, nil
}

// After an error of the whole request, clients open a new session.
var sessionErrors = errorMap{retriable: protocol.ShareSessionNotFound}

var sharePartitionErrors = errorMap{retriable: protocol.NotLeaderOrFollower, codes: map[wire.Code]protocol.Code{
	wire.CodeUnknownTopic:   protocol.UnknownTopicID,
	wire.CodeTopicRecreated: protocol.UnknownTopicID,
	wire.CodeTimeout:        protocol.RequestTimedOut,
}}

// shareMessage withholds a denial's text, which would name a topic that the client knows only by id.
func shareMessage(err error) string {
	if errors.Is(err, wire.CodeDenied) {
		return ""
	}
	return message(err)
}

func shareCode(err error, otherwise errorMap) protocol.Code {
	switch err {
	case share.ErrNoSession:
		return protocol.ShareSessionNotFound
	case share.ErrSessionEpoch:
		return protocol.InvalidShareSessionEpoch
	case share.ErrSessionLimit:
		return protocol.ShareSessionLimitReached
	case queue.ErrNotHeld, share.ErrRenewOff:
		return protocol.InvalidRecordState
	}
	return otherwise.code(err)
}
