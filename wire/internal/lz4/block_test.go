package lz4

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"testing"
)

// A blockWriter encodes sequences, and expands them byte by byte.
type blockWriter struct{ block, content []byte }

func (w *blockWriter) length(n int) {
	for n -= 15; n >= 0; n -= 255 {
		w.block = append(w.block, byte(min(n, 255)))
	}
}

func (w *blockWriter) literals(r *rand.Rand, n, match int) {
	w.block = append(w.block, byte(min(n, 15)<<4|min(match-4, 15)))
	w.length(n)
	for range n {
		c := byte(r.Int())
		w.block, w.content = append(w.block, c), append(w.content, c)
	}
}

func (w *blockWriter) match(distance, n int) {
	w.block = binary.LittleEndian.AppendUint16(w.block, uint16(distance))
	w.length(n - 4)
	for range n {
		w.content = append(w.content, w.content[len(w.content)-distance])
	}
}

func TestBlocksOfEveryShape(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		size := func() int { return r.IntN([]int{20, 70, 300, 600}[r.IntN(4)]) }
		var w blockWriter
		var at, expanded int // of one distance in the block
		sequences := 1 + r.IntN(60)
		chosen := r.IntN(sequences)
		for i := range sequences {
			match := 4 + size()
			w.literals(r, max(size(), 1-i), match)
			if i == chosen {
				at, expanded = len(w.block), len(w.content)
			}
			w.match(min(1+size(), len(w.content)), match)
		}
		w.literals(r, size(), 4)

		for _, spare := range []int{0, 1000} {
			dst := bytes.Repeat([]byte{0xee}, len(w.content)+spare)
			if n, err := decodeBlock(dst, w.block); err != nil || !bytes.Equal(dst[:n], w.content) {
				t.Fatalf("seed %d, %d spare bytes: got %d bytes and %v, want the %d encoded", seed, spare, n, err, len(w.content))
			}
		}
		dst, short := make([]byte, len(w.content)+1000), r.IntN(len(w.content))
		if _, err := decodeBlock(dst[:short], w.block); err != io.ErrShortBuffer {
			t.Fatalf("seed %d: got %v, want a short buffer", seed, err)
		}
		if len(bytes.Trim(dst[short:], "\x00")) > 0 {
			t.Fatalf("seed %d: wrote beyond the buffer's length", seed)
		}
		for _, distance := range []int{0, expanded + 1} {
			binary.LittleEndian.PutUint16(w.block[at:], uint16(distance))
			if _, err := decodeBlock(dst, w.block); err != errBlock {
				t.Fatalf("seed %d: distance %d after %d bytes: got %v, want %v", seed, distance, expanded, err, errBlock)
			}
		}
	}
}
