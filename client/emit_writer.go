package client

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/teralog/teralog/client/emit"
	"github.com/teralog/teralog/internal/base/task"
)

// No call of a handler starts while this much of what it has emitted is pending.
const (
	maxPendingRecords = 10_000
	maxPendingBytes   = 16 << 20
)

// An emitter is the emit.Host of one call of Handle. Its goroutine starts with the first write.
type emitter struct {
	*emit.Writer
	c      *Client
	ctx    context.Context // ends with close, or with the client
	cancel context.CancelFunc
	start  sync.Once
	loop   sync.WaitGroup
	wake   chan struct{}

	// These belong to the goroutine.
	retry <-chan time.Time
	cause error // for Client.LastError
}

func newEmitter(c *Client) *emitter {
	em := &emitter{c: c, wake: make(chan struct{}, 1)}
	em.Writer = emit.NewWriter(em, emit.Limits{Records: maxPendingRecords, Bytes: maxPendingBytes})
	em.ctx, em.cancel = context.WithCancel(c.ctx)
	return em
}

// close gives up the pending writes. No write may start afterwards.
func (em *emitter) close() {
	em.cancel()
	em.loop.Wait()
}

func (em *emitter) run() {
	defer em.c.causes.set(&em.cause, nil)
	defer em.Writer.Close()
	for {
		select {
		case <-em.wake:
		case <-em.retry:
			em.retry = nil
			em.Resume()
		case <-em.ctx.Done():
			return
		}
		em.Turn(em.ctx)
		if em.cause != nil && em.retry == nil {
			em.c.causes.set(&em.cause, nil)
		}
	}
}

func (em *emitter) Wake() {
	em.start.Do(func() { em.loop.Go(em.run) })
	task.Signal(em.wake)
}

func (em *emitter) Pause(failures int, cause error) {
	em.retry = time.After(em.c.back.After(failures, 0, rand.Float64()))
	em.c.causes.set(&em.cause, cause)
	em.c.observer.observe(Sample{Activity: ActivityRetry, Err: cause})
}

func (em *emitter) NewProducer() (emit.Producer, error) {
	// The producer retries for as long as it can, since only it does so without duplicates. The writer bounds its buffer.
	p, err := em.c.NewProducer(ProducerOptions{DeliveryTimeout: 10 * 365 * 24 * time.Hour, BufferBytes: 1 << 40})
	if err != nil {
		return nil, err
	}
	return emitProducer{p}, nil
}

type emitProducer struct{ *Producer }

func (p emitProducer) Enqueue(ctx context.Context, records []emit.Record, e *emit.Emission) (int, error) {
	return p.sender.EnqueueAll(ctx, records, e, false)
}
