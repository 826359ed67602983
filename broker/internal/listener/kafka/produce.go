package kafka

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A produce is a produce request that has not been answered yet. Its memory serves later ones.
type produce struct {
	dataplane.Produce
	produceState
	decoder  protocol.ProduceDecoder
	resp     protocol.ProduceResponse
	results  []protocol.ProduceResult // of all topics in resp
	accepted []acceptedBatch          // parallel to Batches
}

var produces sync.Pool // of *produce

// produceState is the part of a produce that is zero between requests.
type produceState struct {
	handler  *produceHandler
	header   protocol.Header
	watch    stopwatch
	bytes    int64
	reserved int64 // bytes of pipeline.results
	silent   bool  // acks=0
	probed   bool  // the first byte of the response has been sent; see producerGone
	failed   bool
	body     buffer // holds Batches

	released, completed bool // guarded by pipeline.mu
}

type acceptedBatch struct {
	id         wire.PartitionID
	result     *protocol.ProduceResult
	sequence   sequence
	appendTime bool // the topic uses append times
	limited    bool // see dataplane.Plane.LimitsStored and CheckAudit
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

	hints     *leaderHints
	pipeline  *pipeline
	round     round
	roundOpen bool            // the current request leaves the round to the next one
	postpone  func(rpc.Later) // round.postpone, bound once
	stream    dataplane.Stream
	sequences firstSequences
	pacer     pacer
	dropped   bool       // see drop
	settling  sync.Mutex // lets settleRebuilt hold one stored batch at a time
}

func (h *produceHandler) serve() error {
	p, ok := produces.Get().(*produce)
	if !ok {
		p = new(produce)
		p.Done = p.appended
	}
	reserved, err := h.decodeCharged(&p.decoder)
	if err != nil {
		return err
	}
	req := &p.decoder.Request
	p.produceState = produceState{
		handler: h, header: h.header, bytes: int64(h.in.size), reserved: reserved, silent: req.Acks == 0,
	}
	if !p.silent && h.producerGone(p) {
		h.drop(p)
		return nil
	}
	h.chargeQuotas(h.in.size)
	p.resp.ThrottleMillis = h.throttle()
	p.watch, p.Timed = h.watch, h.watch.running()
	p.Caller, p.Stream = h.caller, &h.stream
	p.Acks, p.Timeout = int8(req.Acks), millis(req.TimeoutMillis)
	p.TxnID, p.Kafka.TxnV1 = req.TransactionalID, h.txnProtocol() == txn.V1
	p.Validated, p.Kafka.NameOriginals = true, true
	h.addBatches(p)
	waited := h.awaitLeadership(p)
	paced := h.pace(p)
	if (h.confirmed || waited || paced) && !p.silent && h.peerClosed() { // p has waited
		h.drop(p)
		return nil
	}
	p.decoder.DropPartitions()
	h.body = nil
	h.in.releaseFrame()
	h.roundOpen = h.enqueue(p)
	return nil
}

// drop gives up a request whose client has left, and may have repeated it on another connection.
func (h *produceHandler) drop(p *produce) {
	h.dropped = true
	p.releaseBatches()
	h.pipeline.results.give(p.reserved)
}

// addBatches lays out the response of p, and converts the batches that pass their checks.
func (h *produceHandler) addBatches(p *produce) {
	req := &p.decoder.Request
	body, space := h.in.frame.batchSpace(h.buffers, req)
	p.body, p.Body = body, body.pooled
	p.results = slices.Grow(p.results, p.decoder.Partitions()) // so that pointers into it stay valid
	strict := p.TxnID != "" && !p.Kafka.TxnV1                  // every transaction begins at sequence 0
	h.sequences.beginRequest(h.data.Now)
	wall := h.data.Now().Wall
	for _, topic := range req.Topics {
		first := len(p.results)
		var t *coord.Topic // once the request is authorized for it
		var limited bool
		for _, q := range topic.Partitions {
			result := protocol.ProduceResult{Partition: q.Partition, BaseOffset: -1, AppendTime: -1, LogStart: -1}
			p.results = append(p.results, result)
			r := &p.results[len(p.results)-1]
			size := headerGrowth + len(q.Records)
			buf := space[:size:size]
			space = space[size:]
			seq, lenient := h.sequences.begin(topic.Name, q.Partition, q.Records)
			err := h.checkProduce(req, q.Partition)
			if err == nil && t == nil {
				t, err = h.producedTopic(req, topic.Name)
				limited = err == nil && (h.data.LimitsStored(t) || h.data.CheckAudit(p.Caller, wire.OpWrite, t) != nil)
				if h.confirmed { // it has waited for the controller
					wall = h.data.Now().Wall
				}
			}
			if err == nil {
				err = h.convert(buf, t, q, wall)
			}
			if err == nil && p.TxnID == "" && wire.Batch(buf).Transactional() {
				err = errNoTxnID
			}
			if err != nil {
				p.fail(r, err)
				continue
			}
			p.Batches = append(p.Batches, buf)
			p.Kafka.AnySequence = append(p.Kafka.AnySequence, lenient && !strict)
			id := wire.PartitionID{Topic: t.ID, Partition: q.Partition}
			p.accepted = append(p.accepted, acceptedBatch{id, r, seq, t.Config.TimeType == coord.AppendTime, limited})
		}
		results := protocol.Topic[protocol.ProduceResult]{Name: topic.Name, Partitions: p.results[first:]}
		p.resp.Topics = append(p.resp.Topics, results)
	}
}

var errNoTxnID = errorf(protocol.TransactionalIDAuthorizationFailed, "a transactional batch needs a request with its transactional id")

func (h *produceHandler) checkProduce(req *protocol.ProduceRequest, partition int32) error {
	switch {
	case h.header.Version < 3:
		return h.notServed(protocol.UnsupportedVersion, "Produce before version 3, which carries an old message format")
	case req.Acks < -1 || req.Acks > 1:
		return errorf(protocol.InvalidRequiredAcks, "acks must be 0, 1 or all")
	case h.quota.refusal != nil:
		return h.quota.refusal
	case partition < 0:
		return wire.CodeUnknownPartition
	}
	return nil
}

// producedTopic authorizes req for a topic, and returns it.
func (h *produceHandler) producedTopic(req *protocol.ProduceRequest, name string) (*coord.Topic, error) {
	if req.TransactionalID != "" {
		if err := h.authorize(onTxnID, req.TransactionalID); err != nil {
			return nil, err
		}
	}
	if len(h.round.requests) > 0 && h.image().Topic(name) == nil {
		h.endRound() // looking for the topic waits for the controller
	}
	return h.topic(name)
}

// convert makes buf a validated native batch with the records of q. wall is the time in Unix milliseconds.
func (h *produceHandler) convert(buf []byte, t *coord.Topic, q protocol.ProducePartition, wall int64) error {
	if limit := min(t.Config.MaxBatchBytes, t.Config.SegmentBytes-headerGrowth); int64(len(q.Records)) > limit {
		return wire.Errorf(wire.CodeTooLarge,
			"the batch has %d bytes; the topic's max.message.bytes, capped by its segment.bytes and at %d, allows %d",
			len(q.Records), wire.MaxBatchBytes, limit)
	}
	copy(buf[headerGrowth:], q.Records)
	var d *wire.Decoder
	if wire.KafkaCompressed(buf[headerGrowth:]) || dataplane.ReadsTimes(&t.Config) {
		d = <-h.decoders
		defer func() { h.decoders <- d }()
	}
	batch, err := wire.FromKafka(buf, wire.PartitionID{Topic: t.ID, Partition: q.Partition}, d)
	if err != nil {
		return err
	}
	if err := cmp.Or(h.data.CheckTimeAhead(batch, &t.Config, wall), dataplane.CheckTimeBehind(batch, &t.Config, wall, d)); err != nil {
		return errorf(protocol.InvalidTimestamp, "%s", message(err))
	}
	return nil
}

// appended receives the outcome from the data plane, often within a partition's event loop.
func (p *produce) appended(err error) {
	h := p.handler
	if err == nil && slices.ContainsFunc(p.Results, mayBeRebuilt) && h.memory.TryTake(p.bytes) {
		task.Go(h.simulator, func() { h.settle(p) })
		return
	}
	for i, b := range p.accepted {
		switch {
		case err != nil:
			p.fail(b.result, err)
		case mayBeRebuilt(p.Results[i]): // there is no memory to keep the batch
			p.fail(b.result, dataplane.ErrOriginalUnread)
		default:
			h.setProduceResult(p, b, &p.Results[i])
		}
	}
	p.releaseBatches()
	h.complete(p, p.AckedBy)
}

// releaseBatches does not wait for the response to be sent, because the client may never read it.
func (p *produce) releaseBatches() {
	p.body.release()
	clear(p.Batches)
	p.Batches, p.Body = p.Batches[:0], nil
}

// recycle ends the use of p. It is kept only if its topics exist, which bounds their names.
func (p *produce) recycle() {
	unchecked := func(t protocol.Topic[protocol.ProduceResult]) bool { return len(t.Partitions) == 0 }
	if p.failed || len(p.results) > maxKeptPartitions || slices.ContainsFunc(p.resp.Topics, unchecked) {
		return
	}
	p.produceState = produceState{}
	p.Caller, p.Stream, p.Defer, p.AckedBy = nil, nil, nil, nil
	p.Results = p.Results[:0]
	p.Kafka.Reset()
	p.resp.Topics, p.results, p.accepted = p.resp.Topics[:0], p.results[:0], p.accepted[:0]
	produces.Put(p)
}

func (p *produce) fail(r *protocol.ProduceResult, err error) {
	limit := maxFirstMessage
	if p.failed {
		limit = maxLaterMessage
	}
	r.Code, r.Message, p.failed = produceErrors.code(err), shortMessage(message(err), limit), true
}

// errOldSequence is not DUPLICATE_SEQUENCE_NUMBER, which clients take for
// success. A producer may have started at any sequence, so an old one was not
// necessarily stored.
var errOldSequence = wire.Errorf(wire.CodeOutOfOrderSequence,
	"the sequence is older than the producer's last five batches")

// firstAbortableProduce is the first version of Produce whose clients know TRANSACTION_ABORTABLE.
const firstAbortableProduce = 11

func (h *produceHandler) setProduceResult(p *produce, b acceptedBatch, r *wire.ProduceResult) {
	switch {
	case r.Code == wire.CodeBusy && p.silent && b.limited: // closing the connection would lose other topics' records
	case r.Code != wire.CodeOK:
		p.fail(b.result, &wire.Error{Code: r.Code, Message: r.Message})
		if r.Code == wire.CodeQuota {
			p.resp.ThrottleMillis = max(p.resp.ThrottleMillis, int32(r.RetryAfterMillis))
		} else if r.Code == wire.CodeInvalidTxnState && p.Kafka.TxnV1 && p.header.Version >= firstAbortableProduce {
			b.result.Code = protocol.TransactionAbortable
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
func (h *produceHandler) producerGone(p *produce) bool {
	if h.round.peerChecked {
		return false
	}
	if h.quota.paused >= minProbedPause && !h.peerClosed() {
		err := h.pipeline.await((*pipeline).empty)
		if err == nil {
			_, err = h.socket.Write([]byte{0})
		}
		if err != nil {
			h.socket.Close()
			return true
		}
		p.probed = true
		h.pause(min(h.quota.paused/10, maxProbeWait))
		h.watch.restart()
	}
	h.round.peerChecked = !h.peerClosed()
	return h.gone
}
