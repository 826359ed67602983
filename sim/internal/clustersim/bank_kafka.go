package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

// A kafkaTeller is a teller that uses Kafka's protocol, one request at a time. After an error
// that is not retriable, a new instance takes over.
type kafkaTeller struct {
	*bank
	instance     ledger.Instance
	kafka        *kafkaClient
	number       int32
	timeout      time.Duration
	producer     wire.TxnProducer
	leaderEpochs [bankPartitions]wire.Epoch // the highest in which a batch was acknowledged
	sequences    [bankPartitions]int32
	next         int64         // transfer
	began        time.Duration // the current transaction
	inDoubt      bool          // one of its requests has an unknown outcome
	replaced     bool
	hiredAtLoss  wire.Epoch // coordinatorLoss before it was hired
}

// hireKafka starts an instance, which fences the one before.
func (w *bank) hireKafka(number int32, before *kafkaTeller) {
	c := w.c
	w.working++
	t := &kafkaTeller{bank: w, kafka: c.newClient().newKafka(), number: number, timeout: tellerTimeout}
	if c.OneIn("Kafka teller", 2) {
		t.timeout = time.Minute
	}
	t.producer.TxnID = fmt.Sprint("teller-", number)
	t.hiredAtLoss = t.coordinatorLoss()
	body := kafkaWriter{}.text(t.producer.TxnID).int32(int32(t.timeout.Milliseconds())).int64(-1).int16(-1).end()
	t.askForProducer(kafkaInitProducer, body, func() {
		if before != nil {
			w.Fence(&before.instance)
		}
		w.committedOffset(number, func(offset int64) {
			t.next = offset
			t.begin()
		})
	})
}

func (t *kafkaTeller) replace() {
	if !t.replaced {
		t.replaced = true
		t.hireKafka(t.number, t)
	}
}

func (t *kafkaTeller) quit() {
	t.working--
	t.replace()
}

func (t *kafkaTeller) begin() {
	if t.c.healed {
		t.working--
		return
	}
	t.began = t.c.Now.Mono
	t.inDoubt = false
	a := t.Begin(&t.instance, []ledger.Transfer{{Partition: t.number, Offset: t.next}})
	t.post(a.Postings, func() {
		t.commitOffset(func() { t.decide(a) })
	})
}

func (t *kafkaTeller) post(postings []ledger.Posting, done func()) {
	if len(postings) == 0 {
		done()
		return
	}
	id := t.partition(int32(postings[0].Account % bankPartitions))
	b := t.c.keyedBatch(wire.BuilderOptions{
		Topic: id.Topic, Partition: id.Partition, Transactional: true,
		Producer: t.producer.ID, ProducerEpoch: t.producer.Epoch, BaseSequence: t.sequences[id.Partition],
	}, []byte(postings[0].String()))
	t.sequences[id.Partition]++
	produce := func(done func(wire.Code)) {
		t.kafka.produce(b, wire.AcksAll, t.producer.TxnID, func(r wire.ProduceResult) {
			acknowledged := &t.leaderEpochs[id.Partition]
			switch {
			case r.Code == wire.CodeOK:
				*acknowledged = max(*acknowledged, r.Epoch)
			case r.Code == wire.CodeOutOfOrderSequence && r.Epoch < *acknowledged:
				// A deposed leader lacks its successor's batches. Real clients ignore the stale metadata that leads back to it.
				r.Code = wire.CodeNotLeader
			}
			done(r.Code)
		})
	}
	t.declare(kafkaRequest{kafkaAddPartitions, 3, t.header().partition(t.c, id).end().end(), decodeTxnPartition}, func() {
		t.insist(kafkaProduce, produce, func() { t.post(postings[1:], done) })
	})
}

func (t *kafkaTeller) commitOffset(done func()) {
	p, o := t.producer, counter(t.partition(t.number), wire.Offset(t.next+1))[0]
	body := kafkaWriter{}.text(p.TxnID).text(bankGroup).int64(int64(p.ID)).int16(p.Epoch)
	body = body.int32(-1).text("").null() // no member
	body = body.partition(t.c, o.ID).int64(int64(o.Offset)).int32(-1).text(o.Metadata).end().end().end()
	t.declare(kafkaRequest{kafkaAddOffsets, 3, t.header().text(bankGroup).end(), decodeTxnCode}, func() {
		t.ask(t.c.shardOf(coord.GroupsTopic, bankGroup), kafkaRequest{kafkaTxnOffsetCommit, t.kafka.version(5), body, decodeTxnPartition}, done)
	})
}

// decide ends a transaction, sometimes after a crash, a replacement or a stall.
func (t *kafkaTeller) decide(a *ledger.Attempt) {
	c := t.c
	pause := c.Between("Kafka teller", 0, 100*time.Millisecond)
	switch c.Rand("Kafka teller").IntN(24) {
	case 0:
		c.After(c.Between("Kafka teller", 0, 2*tellerTimeout), t.quit)
		return
	case 1, 2:
		t.replace()
	case 3:
		pause += tellerTimeout - 100*time.Millisecond
	}
	c.After(pause, func() { t.end(a, !c.OneIn("Kafka teller", 6)) })
}

func (t *kafkaTeller) end(a *ledger.Attempt, commit bool) {
	c := t.c
	if commit {
		t.Committing(a)
		t.maybeBlackOut()
	}
	ended := func() {
		t.Ended(a, commit)
		if commit {
			c.Count(fmt.Sprint("Kafka transaction committed in version ", t.kafka.txnVersion))
			t.next++
			t.maybeBlackOut()
		}
		if t.kafka.txnVersion == 1 && t.inDoubt { // the epoch stays, so a late request would count for the next transaction
			t.quit()
			return
		}
		c.After(c.Between("Kafka teller", 0, 150*time.Millisecond), t.begin)
	}
	body := t.header().flag(commit).end()
	if t.kafka.txnVersion == 1 {
		t.ask(t.coordinator(), kafkaRequest{kafkaEndTxn, 4, body, decodeTxnCode}, ended)
		return
	}
	t.askForProducer(kafkaEndTxn, body, ended)
}

func (t *kafkaTeller) header() kafkaWriter {
	return kafkaWriter{}.text(t.producer.TxnID).int64(int64(t.producer.ID)).int16(t.producer.Epoch)
}

func (t *kafkaTeller) coordinator() wire.PartitionID {
	return t.c.shardOf(coord.TransactionsTopic, t.producer.TxnID)
}

// coordinatorLoss returns the epoch of the last loss that was reported for its coordinator's log.
func (t *kafkaTeller) coordinatorLoss() wire.Epoch {
	if p := t.c.image.Partition(t.coordinator()); p != nil {
		return p.LossEpoch
	}
	return wire.NoEpoch
}

// declare sends a request that only transaction version 1 needs.
func (t *kafkaTeller) declare(req kafkaRequest, done func()) {
	if t.kafka.txnVersion == 1 {
		t.ask(t.coordinator(), req, done)
		return
	}
	done()
}

// askForProducer sends a request whose response begins a producer epoch.
func (t *kafkaTeller) askForProducer(key int16, body kafkaWriter, done func()) {
	var next *wire.TxnProducer // of the latest attempt
	t.insist(key, func(done func(wire.Code)) {
		p := &wire.TxnProducer{TxnID: t.producer.TxnID}
		next = p
		decode := func(r *kafkaReader) int16 {
			r.int32() // the throttle time
			code := r.int16()
			p.ID = wire.ProducerID(r.int64())
			p.Epoch = r.int16()
			r.end()
			return code
		}
		k := t.kafka.connect(t.coordinator())
		t.kafka.call(k, kafkaRequest{key, t.kafka.version(5), body, decode}, func(code wire.Code) {
			if key == kafkaInitProducer && k != nil && k.closed {
				k.hangUp() // served late, the request would fence its own retry
			}
			done(code)
		})
	}, func() {
		t.producer = *next
		clear(t.sequences[:])
		done()
	})
}

func (t *kafkaTeller) ask(shard wire.PartitionID, req kafkaRequest, done func()) {
	t.insist(req.key, func(done func(wire.Code)) { t.kafka.call(t.kafka.connect(shard), req, done) }, done)
}

// insist repeats an attempt while its error is retriable, and calls done only if it succeeds.
func (t *kafkaTeller) insist(key int16, attempt func(done func(wire.Code)), done func()) {
	attempt(func(code wire.Code) {
		t.c.Note("Kafka teller: "+code.Error(), int64(t.number), int64(t.producer.Epoch), int64(key), int64(t.kafka.txnVersion))
		switch {
		case code == wire.CodeOK:
			done()
		case code.Retriable():
			t.inDoubt = t.inDoubt || !code.Definite()
			t.c.backOff(func() { t.insist(key, attempt, done) })
		case key == kafkaInitProducer || code == wire.CodeInvalidBatch || t.mustSucceed():
			t.c.Violate("Kafka API %d failed for %s, with a time-out of %v: %v", key, t.producer.TxnID, t.timeout, code)
		default:
			t.quit()
		}
	})
}

// mustSucceed reports whether the transaction has a time-out with which even a power cut may not abort it.
func (t *kafkaTeller) mustSucceed() bool {
	c := t.c
	switch {
	case t.replaced, t.lossy(), slices.Contains(c.faults.aborted, t.producer):
		return false
	case c.standalone() && t.coordinatorLoss() > t.hiredAtLoss: // a torn batch in its only copy looks like damage, which fences all producers
		return false
	case c.standalone() && c.faults.greatestSkew > 0: // a restart measures the transaction's age by that clock
		return false
	}
	return t.timeout >= time.Minute && c.Now.Mono-t.began < t.timeout/2
}

func decodeTxnCode(r *kafkaReader) int16 {
	r.int32() // the throttle time
	code := r.int16()
	r.end()
	return code
}

func decodeTxnPartition(r *kafkaReader) int16 {
	r.int32() // the throttle time
	code := r.partitionCode()
	r.end()
	r.end()
	r.end()
	return code
}
