package kafka

import (
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
)

// A buffer is memory for a request, which may exceed the largest buffer of a pool.
type buffer struct {
	B      []byte
	pooled *mem.Buf // nil if the garbage collector frees B
}

func newBuffer(pool *mem.Pool, size int) buffer {
	if size > mem.MaxBuf {
		return buffer{B: make([]byte, size)}
	}
	pooled := pool.Get(size)
	return buffer{pooled.B, pooled}
}

func (b buffer) retain() buffer {
	if b.pooled != nil {
		b.pooled.Retain()
	}
	return b
}

// release empties b. A second call does nothing.
func (b *buffer) release() {
	if b.pooled != nil {
		b.pooled.Release()
	}
	*b = buffer{}
}

// batchSpace returns memory for the batches of the request in b, with their longer headers.
// A single batch stays where it is, and its header grows over the decoded fields. b is
// empty for a request in the shared read buffer.
func (b buffer) batchSpace(pool *mem.Pool, req *protocol.ProduceRequest) (buffer, []byte) {
	var size int
	var last []byte
	for _, t := range req.Topics {
		for _, q := range t.Partitions {
			size, last = size+headerGrowth+len(q.Records), q.Records
		}
	}
	if b.B != nil && len(last) > 0 && size == headerGrowth+len(last) {
		return b.retain(), b.B[cap(b.B)-cap(last)-headerGrowth:]
	}
	buf := newBuffer(pool, size)
	return buf, buf.B
}
