package kafka

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A produce is a produce request that has not been answered yet.
type produce struct {
	dataplane.Produce
	header   protocol.Header
	watch    stopwatch
	bytes    int64
	silent   bool // acks=0
	failed   bool
	resp     protocol.ProduceResponse
	accepted []acceptedBatch // parallel to Batches
	body     buffer          // holds Batches
	charged  *mem.Budget     // with bytes, while body is kept for settleRebuilt
	done     chan error
}

type acceptedBatch struct {
	result     *protocol.ProduceResult
	sequence   sequence
	appendTime bool // the topic uses append times
}

// A produceHandler serves a connection's produce requests, several at a time.
type produceHandler struct {
	*responder
	in              *frameReader
	sequencesReused *atomic.Int64
	buffers         *mem.Pool
	memory          *mem.Budget
	data            *dataplane.Plane
	decoders        chan *wire.Decoder

	produces      chan *produce
	unanswered    sync.WaitGroup
	inFlightBytes atomic.Int64 // 0 once every produce request is answered
	stream        dataplane.Stream
	sequences     firstSequences
}

func (h *produceHandler) serve() error {
	var req protocol.ProduceRequest
	if err := h.decode(&req); err != nil {
		return err
	}
	if req.Acks != 0 && h.producerGone() {
		return nil // it may have repeated the request on another connection
	}
	h.chargeQuotas(len(h.in.frame.B) - headerGrowth)
	p := &produce{header: h.header, watch: h.watch, bytes: int64(len(h.in.frame.B)), silent: req.Acks == 0, done: make(chan error, 1)}
	h.throttle(&p.resp)
	body, space := h.in.frame.batchSpace(h.buffers, &req)
	p.body = body
	p.Produce = dataplane.Produce{
		Caller: h.caller, Stream: &h.stream, Acks: int8(req.Acks), Timeout: millis(req.TimeoutMillis), Body: body.pooled,
		NameOriginals: true,
		TxnID:         req.TransactionalID, TxnV1: h.txnProtocol() == txn.V1, Validated: true, Timed: h.watch.running(),
		Done: func(err error) { p.appended(err, h.memory) },
	}
	strict := p.TxnID != "" && !p.TxnV1 // every transaction begins at sequence 0
	p.resp.Topics = eachPartition(req.Topics, func(topic string, q *protocol.ProducePartition, r *protocol.ProduceResult) {
		*r = protocol.ProduceResult{Partition: q.Partition, BaseOffset: -1, AppendTime: -1, LogStart: -1}
		size := headerGrowth + len(q.Records)
		buf := space[:size:size]
		space = space[size:]
		seq, lenient := h.sequences.begin(topic, q.Partition, q.Records)
		t, err := h.checkProduce(&req, topic, q)
		if err == nil {
			copy(buf[headerGrowth:], q.Records)
			err = h.convert(buf, t, q.Partition)
		}
		if err != nil {
			p.fail(r, err)
			return
		}
		p.Batches, p.AnySequence = append(p.Batches, buf), append(p.AnySequence, lenient && !strict)
		p.accepted = append(p.accepted, acceptedBatch{r, seq, t.Config.TimeType == coord.AppendTime})
	})
	h.body = nil
	h.in.releaseFrame() // the data plane charges the batches itself
	if len(p.Batches) == 0 {
		p.Done(nil)
	} else {
		h.data.Produce(&p.Produce)
	}
	if len(p.done) > 0 && h.inFlightBytes.Load() == 0 {
		return h.finishProduce(p)
	}
	h.unanswered.Add(1)
	h.inFlightBytes.Add(p.bytes)
	h.produces <- p
	return nil
}

func (h *produceHandler) checkProduce(req *protocol.ProduceRequest, topic string, q *protocol.ProducePartition) (*coord.Topic, error) {
	switch {
	case h.header.Version < 3:
		return nil, h.notServed(protocol.UnsupportedVersion, "Produce before version 3, which carries an old message format")
	case req.Acks < -1 || req.Acks > 1:
		return nil, errorf(protocol.InvalidRequiredAcks, "acks must be 0, 1 or all")
	case h.quota.refusal != nil:
		return nil, h.quota.refusal
	case q.Partition < 0:
		return nil, wire.CodeUnknownPartition
	case req.TransactionalID != "":
		if err := h.authorize(onTxnID, req.TransactionalID); err != nil {
			return nil, err
		}
	}
	t, err := h.topic(topic)
	if err != nil {
		return nil, err
	}
	if limit := min(t.Config.MaxBatchBytes, t.Config.SegmentBytes-headerGrowth); int64(len(q.Records)) > limit {
		return nil, wire.Errorf(wire.CodeTooLarge, "the batch has %d bytes; the topic's max.message.bytes, capped by its segment.bytes and at %d, allows %d",
			len(q.Records), wire.MaxBatchBytes, limit)
	}
	return t, nil
}

// convert turns buf into a validated native batch.
func (h *produceHandler) convert(buf []byte, t *coord.Topic, partition int32) error {
	var d *wire.Decoder
	if wire.KafkaCompressed(buf[headerGrowth:]) || dataplane.ReadsTimes(&t.Config) {
		d = <-h.decoders
		defer func() { h.decoders <- d }()
	}
	batch, err := wire.FromKafka(buf, wire.PartitionID{Topic: t.ID, Partition: partition}, d)
	if err != nil {
		return err
	}
	if err := dataplane.CheckTimes(batch, &t.Config, h.data.Now().Wall, d); err != nil {
		return errorf(protocol.InvalidTimestamp, "%s", message(err))
	}
	return nil
}

// appended frees the batches as early as it can, because the client may never read the response.
func (p *produce) appended(err error, memory *mem.Budget) {
	if err == nil && slices.ContainsFunc(p.Results, mayBeRebuilt) && memory.TryTake(p.bytes) {
		p.charged = memory
	} else {
		p.releaseBatches()
	}
	p.done <- err
}

func (p *produce) releaseBatches() {
	p.body.release()
	if p.charged != nil {
		p.charged.Give(p.bytes)
	}
	p.Batches, p.charged = nil, nil
}

func (p *produce) fail(r *protocol.ProduceResult, err error) {
	r.Code, r.Message, p.failed = produceErrors.code(err), message(err), true
}

// respondToProduces answers pipelined requests in order.
func (h *produceHandler) respondToProduces() {
	for p := range h.produces {
		if h.finishProduce(p) != nil {
			h.socket.Close()
		}
		h.inFlightBytes.Add(-p.bytes)
		h.unanswered.Done()
	}
}

var (
	// errUnacknowledged closes the connection, which makes the client refresh its metadata.
	errUnacknowledged = errors.New("a write with acks=0 failed")

	// errOldSequence is not DUPLICATE_SEQUENCE_NUMBER, which clients take for
	// success. A producer may have started at any sequence, so an old one was not
	// necessarily stored.
	errOldSequence = wire.Errorf(wire.CodeOutOfOrderSequence, "the sequence is older than the producer's last five batches")
)

// finishProduce waits for the results of p and sends them.
func (h *produceHandler) finishProduce(p *produce) (err error) {
	select {
	case err = <-p.done:
	case <-h.closed.Done():
		return errClosed
	}
	for i, b := range p.accepted {
		err := err
		if err == nil && mayBeRebuilt(p.Results[i]) {
			err = h.settleRebuilt(p, i)
		}
		if err != nil {
			p.fail(b.result, err)
		} else {
			h.setProduceResult(p, b, &p.Results[i])
		}
	}
	p.releaseBatches()
	p.watch.served()
	switch {
	case !p.silent:
		defer p.watch.sent()
		return h.out.respond(p.header, &p.resp)
	case p.failed:
		return errUnacknowledged
	}
	return nil
}

func (h *produceHandler) setProduceResult(p *produce, b acceptedBatch, r *wire.ProduceResult) {
	switch {
	case r.Code != wire.CodeOK:
		p.fail(b.result, &wire.Error{Code: r.Code, Message: r.Message})
		if r.Code == wire.CodeQuota {
			p.resp.ThrottleMillis = max(p.resp.ThrottleMillis, int32(r.RetryAfterMillis))
		} else if r.Code == wire.CodeSequenceReused {
			h.sequencesReused.Add(1)
		}
	case r.Base < 0:
		p.fail(b.result, errOldSequence)
	default:
		h.sequences.stored(b.sequence)
		b.result.BaseOffset, b.result.LogStart = int64(r.Base), int64(r.LogStart)
		if b.appendTime {
			b.result.AppendTime = r.AppendTime
		}
	}
}

// producerGone reports whether the sender of a produce request has given up on
// it. During a pause, the client's FIN may be stuck behind requests that fill the
// socket buffers. So the first byte of the response is sent ahead, to which a
// closed socket responds with a reset.
func (h *produceHandler) producerGone() bool {
	if h.quota.paused >= minProbedPause && !wire.PeerClosed(h.socket) {
		h.unanswered.Wait()
		h.socket.SetWriteDeadline(time.Now().Add(ioTimeout))
		if _, err := h.socket.Write([]byte{0}); err != nil {
			h.socket.Close()
			return true
		}
		h.out.sentAhead = 1
		h.pause(min(h.quota.paused/10, maxProbeWait))
		h.watch.restart()
	}
	return wire.PeerClosed(h.socket)
}
