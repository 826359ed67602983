package kafka

import (
	"encoding/binary"
	"math"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// firstSequences decides which batches get Kafka's lenient rule, by which a
// producer that the partition does not know may start at any sequence. Applied
// to every batch, the rule would reorder records:
//
//	client  sends sequences 0 and 10 without waiting
//	broker  refuses 0 because it is busy, then accepts 10 as the producer's first
//
// So a batch is lenient only if the connection has no earlier one of its
// producer and partition that is unanswered or failed. If that one succeeds, the
// producer is known anyway. That also holds across epochs, since a client renumbers
// its waiting batches from 0, and Java may send a new batch ahead of those:
//
//	client  sends sequences 0 and 10; broker refuses both, since 0 is too large
//	client  raises its epoch, renumbers 10 to 0, and sends a new batch as 10
//	broker  accepts 10 as the producer's first, and refuses 0 for ever
//
// Only stored may be called beside the goroutine that reads requests.
type firstSequences struct {
	budget *mem.Budget // of the broker, in entries

	mu    sync.Mutex
	open  map[sequenceKey]position // the lowest that is not stored
	taken int64                    // of budget

	strict         bool // entries were given up, so for a while no batch is lenient
	strictRequests int  // begun since then
	strictUntil    time.Duration
}

type sequenceKey struct {
	topic     string
	partition int32
	producer  int64
}

// A position is that of a batch among those of its producer and partition.
type position struct {
	epoch int16
	first int32
}

// A sequence identifies a batch of an idempotent producer.
type sequence struct {
	sequenceKey
	position
}

// Failed batches that are never sent again stay for as long as their connection. That has one
// block of entries for free.
const (
	sequenceBlock      = 32
	maxOpenSequences   = 1 << 16 // of one connection
	maxBrokerSequences = 1 << 20
)

// A client that has seen a refusal starts again with the refused batch, so a forgotten entry matters
// only to the requests that were sent meanwhile. Idempotent producers have five in flight.
const (
	strictForRequests = maxPipelined
	strictFor         = 2 * time.Minute
)

// beginRequest precedes the calls of begin for one request.
func (f *firstSequences) beginRequest(now func() mem.Now) {
	if !f.strict {
		return
	}
	if f.strictRequests == 0 {
		f.strictUntil = now().Mono + strictFor
	}
	f.strictRequests++
	f.strict = f.strictRequests < strictForRequests || now().Mono < f.strictUntil
}

// begin notes a Kafka batch, which may be malformed.
func (f *firstSequences) begin(topic string, partition int32, batch []byte) (s sequence, lenient bool) {
	if len(batch) < wire.KafkaHeaderSize || len(topic) > wire.MaxName {
		return s, false
	}
	const producerAt, epochAt, sequenceAt = 43, 51, 53
	be := binary.BigEndian
	s.sequenceKey = sequenceKey{topic, partition, int64(be.Uint64(batch[producerAt:]))}
	s.position = position{int16(be.Uint16(batch[epochAt:])), int32(be.Uint32(batch[sequenceAt:]))}
	if s.producer < 0 {
		return s, false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	lowest, known := f.open[s.sequenceKey]
	if known && s.epoch > lowest.epoch {
		lowest = position{epoch: s.epoch}
		f.open[s.sequenceKey] = lowest
	}
	if known && (s.epoch < lowest.epoch || (lowest.first-s.first)&math.MaxInt32 > math.MaxInt32/2) { // sequences wrap
		return s, false
	}
	if !known && int64(len(f.open)) == f.taken+sequenceBlock {
		if len(f.open) == maxOpenSequences || !f.budget.TryTake(sequenceBlock) {
			f.strict, f.strictRequests = true, 0
			f.release()
			return s, false
		}
		f.taken += sequenceBlock
	}
	if f.open == nil {
		f.open = map[sequenceKey]position{}
	}
	f.open[s.sequenceKey] = s.position
	return s, !f.strict
}

// stored notes that the partition knows the producer of s.
func (f *firstSequences) stored(s sequence) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open[s.sequenceKey].epoch <= s.epoch {
		delete(f.open, s.sequenceKey)
	}
	if len(f.open) == 0 && f.taken > 0 && f.budget.Used() > f.budget.Max()/2 { // otherwise the next request may need them
		f.release()
	}
}

func (f *firstSequences) release() {
	f.budget.Give(f.taken)
	f.open, f.taken = nil, 0
}

// close follows the connection's last request.
func (f *firstSequences) close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.release()
}
