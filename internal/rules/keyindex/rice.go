package keyindex

import (
	"encoding/binary"
	"math/bits"
)

// A Rice code with parameter k is value>>k in unary, as zeros and a closing one, and then the
// k low bits. Bytes fill from their lowest bit.

const maxRiceBits = 31

type riceWriter struct {
	out     []byte
	pending uint64
	filled  uint // bits of pending; below 32 between calls
}

// put appends n bits, at most 32.
func (w *riceWriter) put(value uint64, n uint) {
	w.pending |= value << w.filled
	w.filled += n
	if w.filled >= 32 {
		w.out = binary.LittleEndian.AppendUint32(w.out, uint32(w.pending))
		w.pending >>= 32
		w.filled -= 32
	}
}

func (w *riceWriter) write(value uint64, k uint) {
	zeros := value >> k
	for zeros+uint64(k) >= 32 {
		n := min(zeros, 32)
		w.put(0, uint(n))
		zeros -= n
	}
	low := value & (1<<k - 1)
	w.put((low<<1|1)<<zeros, uint(zeros)+1+k)
}

// flush pads the output to whole words.
func (w *riceWriter) flush() { w.put(0, -w.filled%32) }

type riceReader struct {
	in      []byte
	pending uint64
	filled  uint
}

func (r *riceReader) refill() {
	if r.filled <= 32 && len(r.in) >= 4 {
		r.pending |= uint64(binary.LittleEndian.Uint32(r.in)) << r.filled
		r.in, r.filled = r.in[4:], r.filled+32
	}
}

func (r *riceReader) skip(n uint) { r.pending, r.filled = r.pending>>n, r.filled-n }

// read returns false if the input ends first.
func (r *riceReader) read(k uint) (value uint64, ok bool) {
	for r.refill(); r.pending == 0; r.refill() {
		if r.filled == 0 {
			return 0, false
		}
		value += uint64(r.filled)
		r.filled = 0
	}
	zeros := uint(bits.TrailingZeros64(r.pending))
	r.skip(zeros + 1)
	r.refill()
	if r.filled < k {
		return 0, false
	}
	value = (value+uint64(zeros))<<k | r.pending&(1<<k-1)
	r.skip(k)
	return value, true
}
