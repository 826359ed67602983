package backup

import (
	"sync"
	"weak"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
)

type chunkBuffer = [repo.ChunkBytes]byte

// buffers holds the chunk buffers of finished transfers until the next collection. A
// sync.Pool would allocate another whenever the spare one is cached by another processor.
type buffers struct {
	mu    sync.Mutex
	spare []weak.Pointer[chunkBuffer]
}

// grow moves buf into a chunk buffer if it lacks the capacity for a large chunk of n bytes.
func (b *buffers) grow(buf []byte, n int) []byte {
	if n <= max(cap(buf), 2*readBytes) || n > repo.ChunkBytes {
		return buf
	}
	return append(b.get()[:0], buf...)
}

func (b *buffers) get() *chunkBuffer {
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.spare) > 0 {
		p := b.spare[0].Value()
		if b.spare = b.spare[1:]; p != nil {
			return p
		}
	}
	return new(chunkBuffer)
}

func (b *buffers) put(buf []byte) {
	if cap(buf) == repo.ChunkBytes {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.spare = append(b.spare, weak.Make((*chunkBuffer)(buf[:repo.ChunkBytes])))
	}
}
