package sender

import (
	"github.com/teralog/teralog/wire"
)

// A freeList recycles objects, so that a warm sender allocates nothing per record.
type freeList struct {
	batches  []*batch
	requests []*request
	list     []*batch // alternates with Sender.finished
}

// maxFree bounds the objects of each kind.
const maxFree = 64

func (f *freeList) batch(q *queue) *batch {
	if n := len(f.batches); n > 0 {
		b := f.batches[n-1]
		f.batches = f.batches[:n-1]
		b.queue = q
		return b
	}
	return &batch{queue: q}
}

// putBatch frees a batch whose callbacks have run or have moved to others.
func (f *freeList) putBatch(b *batch) {
	if b.buf != nil {
		b.buf.Release()
	}
	if b.builder != nil {
		b.builder.Reset()
		if !b.oversized {
			b.queue.putBuilder(b.builder)
		}
	}
	if len(f.batches) < maxFree {
		b.callbacks.reset()
		*b = batch{callbacks: b.callbacks}
		f.batches = append(f.batches, b)
	}
}

func (f *freeList) request(s *Sender) *request {
	if n := len(f.requests); n > 0 {
		req := f.requests[n-1]
		f.requests = f.requests[:n-1]
		return req
	}
	req := &request{s: s}
	req.onResponse = req.handleResponse
	return req
}

func (f *freeList) putRequest(req *request) {
	clear(req.batches)
	clear(req.msg.Batches)
	clear(req.msg.Held)
	req.batches, req.conn, req.link = req.batches[:0], nil, nil
	if len(f.requests) < maxFree {
		f.requests = append(f.requests, req)
	}
}

// builder returns an empty builder for the partition.
func (q *queue) builder(c *Config) *wire.Builder {
	if n := len(q.builders); n > 0 {
		b := q.builders[n-1]
		q.builders = q.builders[:n-1]
		return b
	}
	return c.newBuilder(q.id, c.BatchBytes)
}

func (c *Config) newBuilder(id wire.PartitionID, maxBytes int) *wire.Builder {
	return wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition, Codec: c.Codec, Transactional: c.TxnID != "", MaxBytes: maxBytes, Pool: c.Pool})
}

func (q *queue) putBuilder(b *wire.Builder) {
	if len(q.builders) <= MaxInFlight {
		q.builders = append(q.builders, b)
	}
}
