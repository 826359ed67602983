package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/listener/kafka/fetchsession"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxFetchBytes  = 16 << 20 // of a response, whose first batch is always whole
	firstFetchByID = 13

	maxSessionPartitions = 1 << 18 // in all fetch sessions
)

// A read is the outcome of a fetch for one partition.
type read struct {
	wire.FetchResult
	records recordSet
	err     error
	stuck   bool // the records are a gap that the client has been sent before
}

func (r *read) id() wire.PartitionID { return wire.PartitionID{Topic: r.Topic, Partition: r.Partition} }

// A fetchHandler serves a connection's fetch requests.
type fetchHandler struct {
	*responder
	data    *dataplane.Plane
	buffers *mem.Pool
	hints   *leaderHints
	// cut ends with lifetime.closed. Waiting on that would lock one channel for all connections.
	cut context.Context

	call        *fetchCall // nil before the first request, and after one whose memory is not kept
	fetches     fetchsession.Session
	referrals   dataplane.Referrals
	gaps        gaps
	basicReader bool // by its last fetch; see gap
}

// A fetchCall is the memory of a fetch request, which serves the next one too.
type fetchCall struct {
	fetcher
	decoder  protocol.FetchDecoder
	due      []*fetchsession.Partition
	refusals []error // parallel to due; each partition without one has one of the reads
	resp     protocol.FetchResponse
	results  []protocol.FetchResult // of all topics in resp
	sets     []*recordSet           // of the results with records
}

func (h *fetchHandler) serve() error {
	if h.call == nil {
		h.call = new(fetchCall)
		h.call.CopyBelow = maxFetchBytes
		if h.out.socket.CanSendfile() {
			h.call.CopyBelow = minSendfileBytes
		}
	}
	c, req := h.call, &h.call.decoder.Request
	defer h.endCall()
	if err := c.decoder.Decode(h.body, h.header.Format()); err != nil {
		return h.decodeError(err)
	}
	if h.quota.refusal != nil {
		h.fetches.Close() // its watched partitions would still be served
	}
	due, code := h.fetches.Begin(req, h.header.Version >= firstFetchByID)
	if code != protocol.OK {
		return h.finish(&protocol.FetchResponse{Code: code})
	}
	c.due = append(c.due, due...)
	c.MinBytes, c.MaxBytes = int64(req.MinBytes), min(int64(req.MaxBytes), maxFetchBytes)
	c.MaxWait, c.ReadCommitted = millis(req.MaxWaitMillis), req.ReadCommitted
	c.Rack, c.Referrals = req.Rack, &h.referrals
	h.basicReader = isBasicReader(h.header.Version, req)
	h.addPositions(c)
	asked := len(c.Positions)
	h.fetches.Attach(&c.Fetch)
	retryAfter := h.read(&c.fetcher)
	if c.failed {
		h.fetches.Close()
	}
	for i := asked; i < len(c.reads); i++ {
		c.due = append(c.due, h.fetches.Changed(c.reads[i].id()))
		c.refusals = append(c.refusals, nil)
	}
	h.fillFetchResponse(c)
	if len(c.sets) == 0 && retryAfter > 0 {
		h.pause(min(retryAfter, time.Second))
		h.watch.restart()
	} else if len(c.sets) > 0 && onlyStuck(c.reads) {
		h.pause(min(millis(req.MaxWaitMillis), stuckPause))
		h.watch.restart()
	}
	c.resp.ThrottleMillis = h.throttle()
	return h.send(&c.resp, c.sets...)
}

// endCall frees the records of the current request, and its other memory if that is large.
func (h *fetchHandler) endCall() {
	c := h.call
	for i := range c.reads {
		c.reads[i].records.release()
	}
	c.release()
	topics := len(c.decoder.Request.Topics) + len(c.decoder.Request.Forgotten)
	if c.failed || len(h.body) > maxKeptBytes || max(len(c.due), topics) > maxKeptPartitions {
		h.call = nil
		h.fetches.Trim()
		return
	}
	c.Positions, c.reads, c.sets = c.Positions[:0], emptied(c.reads), emptied(c.sets)
	c.due, c.refusals = emptied(c.due), emptied(c.refusals)
	c.resp.Topics, c.results = emptied(c.resp.Topics), emptied(c.results)
	c.resp.Endpoints = nil
}

// emptied returns s with no elements, and no references to them.
func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}

// addPositions gives each partition that is due a position or a refusal.
func (h *fetchHandler) addPositions(c *fetchCall) {
	var topic *coord.Topic // of the previous partition, if the request is authorized for it
	for i, p := range c.due {
		var err error
		if topic == nil || p.Topic != c.due[i-1].Topic || p.TopicID != c.due[i-1].TopicID {
			topic, err = h.fetchedTopic(p.Key)
		}
		var id wire.PartitionID
		if err == nil {
			id, err = h.partitionOf(topic, p.Number)
		}
		if err == nil {
			err = h.quota.refusal
		}
		c.refusals = append(c.refusals, err)
		if err != nil {
			c.MaxWait = 0
			continue
		}
		at := fetchPosition(id, p.Query)
		h.awaitLeadership(topic, id, at.Epoch)
		if h.basicReader {
			at.Offset = h.gaps.skip(id, at.Offset)
		}
		c.Positions = append(c.Positions, at)
	}
}

func fetchPosition(id wire.PartitionID, q protocol.FetchPartition) wire.FetchPartition {
	return wire.FetchPartition{
		Topic: id.Topic, Partition: id.Partition, Offset: wire.Offset(q.Offset),
		Epoch: leaderEpoch(q.LeaderEpoch), LastEpoch: wire.NoEpoch, MaxBytes: uint32(max(q.MaxBytes, 1)),
	}
}

// fillFetchResponse adds the results that the client lacks, and their records.
func (h *fetchHandler) fillFetchResponse(c *fetchCall) {
	req, resp, reads := &c.decoder.Request, &c.resp, c.reads
	c.results = slices.Grow(c.results, len(c.due))
	for i, p := range c.due {
		var r *read
		if c.refusals[i] != nil {
			r = &read{err: c.refusals[i]}
		} else {
			r, reads = &reads[0], reads[1:]
		}
		h.passGaps(r, fetchPosition(r.id(), p.Query), req)
		out := protocol.FetchResult{Partition: p.Number, HighWatermark: -1, LastStable: -1, LogStart: -1, PreferredReplica: -1}
		if setFetchResult(&out, r, req.ReadCommitted); out.Records > 0 {
			c.sets = append(c.sets, &r.records)
		}
		out.Leader = h.hints.hint(r.id(), out.Code, &resp.Endpoints) // a refused partition has no id
		if !h.fetches.Report(p, &out, r.id(), r.err == nil && r.CaughtUp(req.ReadCommitted)) {
			continue
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Name != p.Topic || resp.Topics[n-1].ID != p.TopicID {
			resp.Topics = append(resp.Topics, protocol.FetchTopic[protocol.FetchResult]{Name: p.Topic, ID: p.TopicID})
		}
		t := &resp.Topics[len(resp.Topics)-1]
		first := len(c.results) - len(t.Partitions)
		c.results = append(c.results, out)
		t.Partitions = c.results[first:]
	}
	resp.SessionID = h.fetches.End()
}

// fetchedTopic resolves and authorizes a topic, by name or by id as the request's version has it.
func (h *fetchHandler) fetchedTopic(key fetchsession.Key) (*coord.Topic, error) {
	if h.header.Version < firstFetchByID {
		return h.topic(key.Topic)
	}
	return h.authorizedByUUID(key.TopicID)
}

func setFetchResult(out *protocol.FetchResult, r *read, readCommitted bool) {
	if r.Referred {
		out.PreferredReplica = int32(r.Replica)
	} else if out.Code = readErrors.code(r.err); r.err != nil {
		return
	}
	out.HighWatermark, out.LastStable, out.LogStart = int64(r.Committed), int64(r.Stable), int64(r.LogStart)
	out.Records = protocol.Spliced(r.records.size)
	if !readCommitted {
		return
	}
	for _, a := range r.Aborted {
		out.Aborted = append(out.Aborted, protocol.AbortedTxn{ProducerID: int64(a.Producer), FirstOffset: int64(a.First)})
	}
}
