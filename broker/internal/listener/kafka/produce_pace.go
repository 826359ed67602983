package kafka

import (
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The data plane slows producers by refusing their batches, for backlog.bytes and during a brief
// overload. Some clients give a record up after a few refusals, sarama within 300 ms, and with
// acks=0 all do at the first. So their requests wait in the broker instead.
const (
	// maxPace bounds the wait of a request. Five in flight stay below the usual timeout of 30 s.
	maxPace = 5 * time.Second
	// maxStall bounds a connection's waits for a topic that admits nothing, since they hold up its other topics.
	maxStall = 20 * time.Second
)

// A pacer is a connection's state in those waits.
type pacer struct {
	memory  *mem.Budget                    // of the broker's waiting requests
	stalled map[wire.TopicID]time.Duration // waited since the topic last admitted a batch
}

// countsRetries guesses whether the sender of b retries a few times, and not until a timeout.
// Among the clients that do not give their name, those with idempotence retry for long.
func countsRetries(software string, b wire.Batch) bool {
	for _, patient := range []string{"apache-kafka-java", "rdkafka", "confluent", "kgo"} {
		if strings.Contains(software, patient) {
			return false
		}
	}
	producer, _, _ := b.Producer()
	return producer == wire.NoProducer || strings.HasPrefix(software, "sarama")
}

// pace waits until p is admitted, and reports whether that took any time. It leaves the batches
// that are not admitted in time for the data plane to refuse.
func (h *produceHandler) pace(p *produce) bool {
	allowed := min(p.Timeout/2, maxPace)
	if allowed <= 0 || len(p.Batches) == 0 || !p.silent && !countsRetries(h.software, p.Batches[0]) {
		return false
	}
	left := allowed
	for first, end := 0, 0; first < len(p.Batches); first = end {
		topic := p.Batches[first].Topic()
		for end < len(p.Batches) && p.Batches[end].Topic() == topic {
			end++
		}
		left -= h.awaitAdmission(p, first, end, left)
	}
	return left < allowed
}

// awaitAdmission waits for p.Batches[first:end], which are of one topic. They pass its backlog
// together, or the last partitions of each request would use up their retries.
func (h *produceHandler) awaitAdmission(p *produce, first, end int, allowed time.Duration) (waited time.Duration) {
	topic, next := p.Batches[first].Topic(), first
	if t := h.image().TopicByID(topic); t != nil && h.admission.TopicQuota(p.Caller, t) != nil {
		h.endRound() // which charges the quota for the earlier requests
	}
	admit := func() error {
		for ; next < end; next++ {
			if err := h.data.AdmitLoad(&p.Produce, next); err != nil {
				return err
			}
		}
		if p.silent || !p.accepted[first].limited { // a backlog may last, and acks=0 is not slowed for it
			return nil
		}
		return h.data.AdmitBacklog(&p.Produce, first, end)
	}
	for {
		retryAfter := admission.RetryAfter(admit())
		if retryAfter == 0 {
			delete(h.pacer.stalled, topic)
			return waited
		}
		step := min(retryAfter, allowed-waited, maxStall-h.pacer.stalled[topic])
		if step <= 0 || !h.pacer.memory.TryTake(p.footprint()) {
			return waited
		}
		h.endRound()
		var goOn bool
		if p.silent { // it counts although its client leaves
			goOn = h.pause(step)
		} else {
			goOn = h.pauseWhileConnected(step)
		}
		h.pacer.memory.Give(p.footprint())
		if h.pacer.stalled == nil {
			h.pacer.stalled = map[wire.TopicID]time.Duration{}
		}
		h.pacer.stalled[topic] += step
		waited += step
		if !goOn {
			return waited
		}
	}
}
