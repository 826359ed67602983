package kafka

import (
	"crypto/sha256"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A partition recognizes a retry by its sequences and its CRC, and Kafka by the sequences
// alone. sarama builds a retry anew, with new timestamps, and a leader may have compressed
// the original in another way. Trusting the sequences would acknowledge and drop other
// records too, so the listener compares with the stored batch.

// mayBeRebuilt reports whether a batch was refused for having the sequences of the one at r.Base.
func mayBeRebuilt(r wire.ProduceResult) bool { return r.Code == wire.CodeSequenceReused && r.Base >= 0 }

// settle completes a request with batches that may be rebuilt, whose bytes are charged to memory.
// It waits for partitions, and so has a goroutine of its own.
func (h *produceHandler) settle(p *produce) {
	if !task.Lock(h.simulator, &h.settling) {
		return
	}
	defer h.settling.Unlock()
	for i, b := range p.accepted {
		if mayBeRebuilt(p.Results[i]) {
			if err := h.settleRebuilt(p, i); err != nil {
				p.fail(b.result, err)
				continue
			}
		}
		h.setProduceResult(p, b, &p.Results[i])
	}
	p.releaseBatches()
	h.memory.Give(p.bytes)
	h.complete(p, nil)
}

// settleRebuilt gives batch i of p the result of an exact retry, if it has the stored records.
// It runs beside the goroutine that reads requests, and so uses no state of the current one.
func (h *produceHandler) settleRebuilt(p *produce, i int) error {
	retry := p.Batches[i]
	at := wire.FetchPartition{
		Topic: retry.Topic(), Partition: retry.Partition(), Offset: p.Results[i].Base,
		Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1,
	}
	f := &dataplane.Fetch{ // without a caller, since a producer needs no right to read
		Positions: []wire.FetchPartition{at}, MinBytes: 1, MaxBytes: 1, MaxWait: p.Timeout,
		Form: dataplane.Bytes, Cancelled: h.draining.Done(),
	}
	err := h.wait(func(done func(error)) {
		f.Done = done
		h.data.Fetch(f)
	})
	if err != nil {
		return dataplane.ErrOriginalUnread
	}
	stored := wire.Batch(slices.Clone(f.Results[0].Data))
	f.Release()
	switch {
	case !dataplane.IsWhole(stored, at.Offset): // a refusal would claim that the records were never stored
		return dataplane.ErrOriginalUnread
	case !h.sameRecords(stored, retry):
		return nil
	}
	// The partition decides, as for any retry, about fencing and when acks is satisfied. The retry has been
	// authorized and charged. With a caller, the quota that it has just used up would refuse it every time.
	exact := &dataplane.Produce{
		Acks: p.Acks, Timeout: p.Timeout, Batches: []wire.Batch{stored},
		TxnID: p.TxnID, Kafka: dataplane.KafkaRules{TxnV1: p.Kafka.TxnV1}, Validated: true,
	}
	err = h.wait(func(done func(error)) {
		exact.Done = done
		h.data.Produce(exact)
	})
	if err != nil {
		return err
	}
	p.Results[i] = exact.Results[0]
	if r, t := p.Results[i], h.image().TopicByID(at.Topic); r.Code == wire.CodeOK && t != nil {
		if h.data.CheckAudit(p.Caller, wire.OpWrite, t) != nil {
			return dataplane.ErrRetryUnrecorded
		}
		written := dataplane.OffsetRange{Partition: at.Partition, First: at.Offset, Last: at.Offset + wire.Offset(stored.Count()) - 1}
		h.data.NoteAccess(p.Caller, wire.OpWrite, t, int64(len(retry)), "", written)
	}
	return nil
}

// sameRecords reports whether two batches differ only in timestamps and compression.
func (h *produceHandler) sameRecords(a, b wire.Batch) bool {
	d := <-h.decoders
	defer func() { h.decoders <- d }()
	digestA, errA := digestRecords(a, d)
	digestB, errB := digestRecords(b, d)
	return errA == nil && errB == nil && digestA == digestB
}

// digestRecords hashes the producer, epoch and sequence of b, and its keys, values and headers.
func digestRecords(b wire.Batch, d *wire.Decoder) ([sha256.Size]byte, error) {
	hash, scratch := sha256.New(), make([]byte, 0, 8)
	number := func(n int64) { hash.Write(wire.Append64(scratch, n)) }
	field := func(p []byte) {
		if p == nil {
			number(-1)
			return
		}
		number(int64(len(p)))
		hash.Write(p)
	}
	producer, epoch, sequence := b.Producer()
	number(int64(producer))
	number(int64(epoch))
	number(int64(sequence))
	err := b.Records(d, func(r *wire.Record) error {
		field(r.Key)
		field(r.Value)
		number(int64(len(r.Headers)))
		for _, h := range r.Headers {
			field(h.Key)
			field(h.Value)
		}
		return nil
	})
	return [sha256.Size]byte(hash.Sum(nil)), err
}
