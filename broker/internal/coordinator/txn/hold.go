package txn

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A commitHold keeps a shard from deciding commits.
type commitHold struct {
	shard.Hold
	deferred []parked        // commit requests
	landing  map[*entry]bool // earlier commits that lack markers
	quiet    func(error)     // waits until there are none; nil once called
}

// Hold defers a shard's commit decisions for at most d, and calls done once every
// earlier commit has all its markers. Writes and aborts go on.
func (c *Coordinator) Hold(n int32, token wire.UUID, d time.Duration, done func(error)) {
	c.shards.DoAt(n, func(m *machine) {
		h := &m.hold
		h.Begin(m.shard, token, d, h.resume)
		h.quiet, h.landing = done, map[*entry]bool{}
		for _, e := range m.byName {
			if e.phase == wire.TxnCommitting && !mem.Mutant("backup does not wait for markers") {
				h.landing[e] = true
			}
		}
		h.landed(nil)
	}, done)
}

// Release ends a hold, and fails unless it has lasted until now.
func (c *Coordinator) Release(n int32, token wire.UUID, done func(error)) {
	c.shards.DoAt(n, func(m *machine) { done(m.hold.Release(token)) }, done)
}

func (h *commitHold) add(p parked) {
	if len(h.deferred) >= MaxIDsPerShard {
		p.fail(errConcurrent)
		return
	}
	h.deferred = append(h.deferred, p)
}

func (h *commitHold) landed(e *entry) {
	if delete(h.landing, e); len(h.landing) == 0 {
		h.notify(nil)
	}
}

func (h *commitHold) notify(err error) {
	if done := h.quiet; done != nil {
		h.quiet, h.landing = nil, nil
		done(err)
	}
}

func (h *commitHold) resume() {
	h.notify(shard.ErrHoldLapsed)
	deferred := h.deferred
	h.deferred = nil
	for _, p := range deferred {
		p.retry()
	}
}

func (h *commitHold) close(err error) {
	h.notify(err)
	for _, p := range h.deferred {
		p.fail(err)
	}
}

// deferCommit repeats a commit request after the hold.
func (m *machine) deferCommit(e *entry, p Producer, done func(Producer, error)) {
	number := e.number
	m.hold.add(parked{fail: func(err error) { done(p, err) }, retry: func() {
		if e.number != number { // a V1 request would end the next transaction
			done(p, errConcurrent)
			return
		}
		m.confirmAndEnd(p, true, done)
	}})
}
