package kafka

import "github.com/teralog/teralog/mem"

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
