package kafka

import (
	"errors"
	"slices"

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

func (c *conn) produce() error {
	var req protocol.ProduceRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	if req.Acks != 0 && c.producerGone() {
		return nil // it may have repeated the request on another connection
	}
	c.chargeQuotas(len(c.frame.B) - headerGrowth)
	p := &produce{header: c.header, watch: c.watch, bytes: int64(len(c.frame.B)), silent: req.Acks == 0, done: make(chan error, 1)}
	c.throttle(&p.resp)
	body, space := c.frame.batchSpace(c.buffers, &req)
	p.body = body
	p.Produce = dataplane.Produce{
		Caller: c.caller, Stream: &c.stream, Acks: int8(req.Acks), Timeout: millis(req.TimeoutMillis), Body: body.pooled,
		NameOriginals: true,
		TxnID:         req.TransactionalID, TxnV1: txnProtocol(c) == txn.V1, Validated: true, Timed: c.watch.running(),
		Done: func(err error) { p.appended(err, c.Memory) },
	}
	strict := p.TxnID != "" && !p.TxnV1 // every transaction begins at sequence 0
	p.resp.Topics = eachPartition(req.Topics, func(topic string, q *protocol.ProducePartition, r *protocol.ProduceResult) {
		*r = protocol.ProduceResult{Partition: q.Partition, BaseOffset: -1, AppendTime: -1, LogStart: -1}
		size := headerGrowth + len(q.Records)
		buf := space[:size:size]
		space = space[size:]
		seq, lenient := c.sequences.begin(topic, q.Partition, q.Records)
		t, err := c.checkProduce(&req, topic, q)
		if err == nil {
			copy(buf[headerGrowth:], q.Records)
			err = c.convert(buf, t, q.Partition)
		}
		if err != nil {
			p.fail(r, err)
			return
		}
		p.Batches, p.AnySequence = append(p.Batches, buf), append(p.AnySequence, lenient && !strict)
		p.accepted = append(p.accepted, acceptedBatch{r, seq, t.Config.TimeType == coord.AppendTime})
	})
	c.releaseFrame() // the data plane charges the batches itself
	if len(p.Batches) == 0 {
		p.Done(nil)
	} else {
		c.Data.Produce(&p.Produce)
	}
	if len(p.done) > 0 && c.inFlightBytes.Load() == 0 {
		return c.finishProduce(p)
	}
	c.unanswered.Add(1)
	c.inFlightBytes.Add(p.bytes)
	c.produces <- p
	return nil
}

func (c *conn) checkProduce(req *protocol.ProduceRequest, topic string, q *protocol.ProducePartition) (*coord.Topic, error) {
	switch {
	case c.header.Version < 3:
		return nil, notServed(c, protocol.UnsupportedVersion, "Produce before version 3, which carries an old message format")
	case req.Acks < -1 || req.Acks > 1:
		return nil, errorf(protocol.InvalidRequiredAcks, "acks must be 0, 1 or all")
	case c.quota.refusal != nil:
		return nil, c.quota.refusal
	case q.Partition < 0:
		return nil, wire.CodeUnknownPartition
	case req.TransactionalID != "":
		if err := c.authorize(onTxnID, req.TransactionalID); err != nil {
			return nil, err
		}
	}
	t, err := c.topic(topic)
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
func (c *conn) convert(buf []byte, t *coord.Topic, partition int32) error {
	var d *wire.Decoder
	if wire.KafkaCompressed(buf[headerGrowth:]) || dataplane.ReadsTimes(&t.Config) {
		d = <-c.decoders
		defer func() { c.decoders <- d }()
	}
	batch, err := wire.FromKafka(buf, wire.PartitionID{Topic: t.ID, Partition: partition}, d)
	if err != nil {
		return err
	}
	if err := dataplane.CheckTimes(batch, &t.Config, c.Data.Now().Wall, d); err != nil {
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
func (c *conn) respondToProduces() {
	for p := range c.produces {
		if c.finishProduce(p) != nil {
			c.socket.Close()
		}
		c.inFlightBytes.Add(-p.bytes)
		c.unanswered.Done()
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
func (c *conn) finishProduce(p *produce) (err error) {
	select {
	case err = <-p.done:
	case <-c.closed.Done():
		return errClosed
	}
	for i, b := range p.accepted {
		err := err
		if err == nil && mayBeRebuilt(p.Results[i]) {
			err = settleRebuilt(c, p, i)
		}
		if err != nil {
			p.fail(b.result, err)
		} else {
			c.setProduceResult(p, b, &p.Results[i])
		}
	}
	p.releaseBatches()
	p.watch.served()
	switch {
	case !p.silent:
		defer p.watch.sent()
		return c.respond(p.header, &p.resp)
	case p.failed:
		return errUnacknowledged
	}
	return nil
}

func (c *conn) setProduceResult(p *produce, b acceptedBatch, r *wire.ProduceResult) {
	switch {
	case r.Code != wire.CodeOK:
		p.fail(b.result, &wire.Error{Code: r.Code, Message: r.Message})
		if r.Code == wire.CodeQuota {
			p.resp.ThrottleMillis = max(p.resp.ThrottleMillis, int32(r.RetryAfterMillis))
		} else if r.Code == wire.CodeSequenceReused {
			c.stats.sequencesReused.Add(1)
		}
	case r.Base < 0:
		p.fail(b.result, errOldSequence)
	default:
		c.sequences.stored(b.sequence)
		b.result.BaseOffset, b.result.LogStart = int64(r.Base), int64(r.LogStart)
		if b.appendTime {
			b.result.AppendTime = r.AppendTime
		}
	}
}
