package kafka

import (
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
)

const (
	// resultBytes is the memory for a result with the longest message, and for its encoded copy.
	resultBytes = 1 << 10
	// nameCopies counts a decoded name, and an encoded one in a buffer of up to twice its size.
	nameCopies = 3

	// The bytes of the first error message in a response, and of each later one.
	maxFirstMessage = 2 << 10
	maxLaterMessage = 280

	// freeResultBytes of a connection's results are not charged, so that clients which
	// never read delay no ordinary producer.
	freeResultBytes = 1 << 20
)

// resultsSize estimates the bytes that the results of a request hold until they are sent,
// which may be over a hundred times its size.
func resultsSize(d *protocol.ProduceDecoder) int64 {
	names := len(d.Request.TransactionalID)
	for _, t := range d.Request.Topics {
		names += len(t.Name)
	}
	return nameCopies*int64(names) + resultBytes*int64(len(d.Request.Topics)+d.Partitions())
}

// shortMessage returns at most limit bytes of text, without keeping the rest alive.
func shortMessage(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const ellipsis = "..."
	return strings.ToValidUTF8(text[:limit-len(ellipsis)], "") + ellipsis
}

// A resultMemory charges a connection's unsent produce results to the part of the broker's
// memory that slow clients may hold. It is safe for concurrent use.
type resultMemory struct {
	memory, largeFrames *mem.Budget

	mu   sync.Mutex
	held int64
}

func chargedResults(held int64) int64 { return max(held-freeResultBytes, 0) }

func (m *resultMemory) tryTake(bytes int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if more := chargedResults(m.held+bytes) - chargedResults(m.held); more > 0 {
		if !m.largeFrames.TryTake(more) {
			return false
		}
		if !m.memory.TryTake(more) {
			m.largeFrames.Give(more)
			return false
		}
	}
	m.held += bytes
	return true
}

// give returns at most what is held, since requests may complete after close.
func (m *resultMemory) give(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	left := max(m.held-bytes, 0)
	if less := chargedResults(m.held) - chargedResults(left); less > 0 {
		m.memory.Give(less)
		m.largeFrames.Give(less)
	}
	m.held = left
}

// close returns everything, once the connection has ended.
func (m *resultMemory) close() { m.give(math.MaxInt64) }

// decodeCharged decodes the current request into d, and takes the memory for its results.
func (h *produceHandler) decodeCharged(d *protocol.ProduceDecoder) (bytes int64, err error) {
	if err := d.Decode(h.body, h.header.Format()); err != nil {
		return 0, h.decodeError(err)
	}
	bytes = resultsSize(d)
	if h.pipeline.results.tryTake(bytes) {
		return bytes, nil
	}
	if chargedResults(bytes)+largeBytes(h.in.charged) > h.in.largeFrames.Max() {
		return 0, fmt.Errorf("%w: a produce request for %d topics and %d partitions needs over three quarters "+
			"of the setting memory; raise that, or lower the client's request size",
			errProtocol, len(d.Request.Topics), d.Partitions())
	}
	*d = protocol.ProduceDecoder{} // only the frame is charged during the wait
	if err := h.awaitResultMemory(bytes); err != nil {
		return 0, err
	}
	return bytes, h.decodeError(d.Decode(h.body, h.header.Format()))
}

// awaitResultMemory waits for the connection's own results first, and then for those of others.
func (h *produceHandler) awaitResultMemory(bytes int64) error {
	h.endRound()
	if err := h.pipeline.await((*pipeline).empty); err != nil {
		return err
	}
	timeout, step := ioTimeout, admission.RetryAfter(errMemory)
	if largeBytes(h.in.charged) > 0 {
		timeout = growthTimeout
	}
	for waited := time.Duration(0); !h.pipeline.results.tryTake(bytes); waited += step {
		h.in.refused()
		if waited > timeout || !h.pause(step) {
			return errMemory
		}
	}
	return nil
}
