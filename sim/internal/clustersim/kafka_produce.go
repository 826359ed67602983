package clustersim

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// Kafka's API keys for producers.
const (
	kafkaProduce         = 0
	kafkaInitProducer    = 22
	kafkaAddPartitions   = 24
	kafkaAddOffsets      = 25
	kafkaEndTxn          = 26
	kafkaTxnOffsetCommit = 28
)

// producerCodes gives, for each error that a Kafka producer may get, a native one that means the same to it.
var producerCodes = map[int16]wire.Code{
	0:   wire.CodeOK,
	3:   wire.CodeNotLeader, // UNKNOWN_TOPIC_OR_PARTITION
	6:   wire.CodeNotLeader,
	7:   wire.CodeTimeout,
	14:  wire.CodeCoordinatorLoading,
	15:  wire.CodeCoordinatorUnavailable,
	16:  wire.CodeNotCoordinator,
	19:  wire.CodeNotEnoughReplicas,
	20:  wire.CodeNotEnoughReplicasAfterAppend,
	45:  wire.CodeOutOfOrderSequence,
	47:  wire.CodeFencedProducer, // INVALID_PRODUCER_EPOCH
	48:  wire.CodeInvalidTxnState,
	49:  wire.CodeUnknownTxn,
	51:  wire.CodeConcurrentTxn,
	87:  wire.CodeInvalidBatch,
	90:  wire.CodeFencedProducer,
	120: wire.CodeTxnAborted,
}

// A kafkaClient sends a producer's requests to the Kafka listeners. Its calls end as those of a client do.
type kafkaClient struct {
	c          *cluster
	routes     *client
	txnVersion int // 1 or 2, which also selects the version of Produce
	conns      [maxNodes + 1]*kafkaConn
}

func (cl *client) newKafka() *kafkaClient {
	return &kafkaClient{c: cl.c, routes: cl, txnVersion: 1 + cl.c.Rand("Kafka version").IntN(2)}
}

// maybeKafka makes some producers use Kafka's protocol.
func (cl *client) maybeKafka() *client {
	if cl.c.writePath.kafkaProducers && cl.c.OneIn("plan Kafka producer", 2) {
		cl.kafka = cl.newKafka()
	}
	return cl
}

// version returns first, with which an API has transaction version 2, or the version before it.
func (kc *kafkaClient) version(first int16) int16 {
	if kc.txnVersion == 1 {
		return first - 1
	}
	return first
}

// connect returns a connection to the presumed leader of a partition, or nil.
func (kc *kafkaClient) connect(id wire.PartitionID) *kafkaConn {
	to := kc.routes.leader(id)
	if to == wire.NoNode {
		return nil
	}
	if k := kc.conns[to]; k == nil || k.closed {
		kc.conns[to] = kc.c.dialKafka(to)
	}
	return kc.conns[to]
}

// A kafkaRequest is an encoded request, with the decoder that returns its response's error code.
type kafkaRequest struct {
	key, version int16
	body         kafkaWriter
	decode       func(*kafkaReader) int16
}

// call makes one attempt. k may be nil.
func (kc *kafkaClient) call(k *kafkaConn, req kafkaRequest, done func(wire.Code)) {
	if k == nil {
		kc.c.After(time.Millisecond, func() { done(wire.CodeNotLeader) })
		return
	}
	var code int16
	decode := func(r *kafkaReader) { code = req.decode(r) }
	k.send(req.key, req.version, req.body, &kafkaCall{decode, func(arrived bool) {
		native, known := producerCodes[code]
		switch {
		case !known:
			kc.c.Violate("Kafka API %d failed with error %d", req.key, code)
		case !arrived:
			done(wire.CodeTimeout)
		default:
			done(native)
		}
	}})
}

// produce makes one attempt. With acks=0 the outcome is TIMEOUT, since it is unknown.
// Kafka's response has no leader epoch, so the result has the one that the broker knows.
func (kc *kafkaClient) produce(b wire.Batch, acks int8, txnID string, done func(wire.ProduceResult)) {
	c, id := kc.c, wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}
	body := kafkaWriter{}.null()
	if txnID != "" {
		body = kafkaWriter{}.text(txnID)
	}
	records := append(b.AppendKafkaHeader(nil), b[wire.HeaderSize:]...)
	body = body.int16(int16(acks)).int32(1000).partition(c, id).text(string(records)).end().end().end()
	req := kafkaRequest{key: kafkaProduce, version: kc.version(12), body: body}
	k := kc.connect(id)
	if k != nil && acks == wire.AcksNone {
		k.send(req.key, req.version, req.body, nil)
		c.After(0, func() { done(wire.ProduceResult{Code: wire.CodeTimeout}) })
		return
	}
	var result wire.ProduceResult
	req.decode = func(r *kafkaReader) int16 {
		code := r.partitionCode()
		result.Base = wire.Offset(r.int64())
		r.take(16) // the append time and the log start
		r.count()  // of errors in single records
		result.Message = string(r.bytes())
		r.end()
		r.end()
		r.int32() // the throttle time
		r.end()
		result.Epoch = k.server.owner.lastLed(id)
		return code
	}
	kc.call(k, req, func(code wire.Code) {
		if code == wire.CodeOK && !c.healed && !c.lasting && c.OneIn("Kafka acknowledgement lost", 20) {
			code = wire.CodeTimeout
		}
		if code == wire.CodeOK {
			c.Count(fmt.Sprint(batchKind(b), " Kafka batch acknowledged"))
		}
		result.Code = code
		done(result)
	})
}

// lastLed returns the newest leader epoch in which the process knows that its broker has led a partition.
func (p *process) lastLed(id wire.PartitionID) wire.Epoch {
	known := wire.Epoch(math.MaxInt32)
	if v := p.view(id); v != nil {
		if v.Leading {
			return v.Epoch
		}
		known = v.Epoch
	}
	for _, epoch := range slices.Backward(p.c.losses.led[replicaID{id, p.id}]) {
		if epoch <= known {
			return epoch
		}
	}
	return 0
}

func batchKind(b wire.Batch) string {
	switch producer, _, _ := b.Producer(); {
	case b.Transactional():
		return "transactional"
	case producer != wire.NoProducer:
		return "idempotent"
	}
	return "plain"
}

// partition begins a list of one topic with one partition.
func (w kafkaWriter) partition(c *cluster, id wire.PartitionID) kafkaWriter {
	return w.count(1).text(c.image.TopicByID(id.Topic).Name).count(1).int32(id.Partition)
}

// partitionCode reads such a list up to the partition's error code.
func (r *kafkaReader) partitionCode() int16 {
	r.count()
	r.bytes()
	r.count()
	r.int32()
	return r.int16()
}
