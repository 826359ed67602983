package lz4

import (
	"encoding/binary"
	"math/bits"
)

const (
	prime1 = 2654435761
	prime2 = 2246822519
	prime3 = 3266489917
	prime4 = 668265263
	prime5 = 374761393
)

// xxh32 returns the 32-bit xxHash of b with seed 0.
func xxh32(b []byte) uint32 {
	h := uint32(len(b))
	if len(b) < 16 {
		h += prime5
	} else {
		// Separate variables stay in registers, unlike an array.
		var v1, v2, v3, v4 uint32 = (prime1 + prime2) % (1 << 32), prime2, 0, 1<<32 - prime1
		for i := 0; i <= len(b)-16; i += 16 {
			stripe := b[i : i+16 : i+16]
			v1 = round(v1, stripe[0:4])
			v2 = round(v2, stripe[4:8])
			v3 = round(v3, stripe[8:12])
			v4 = round(v4, stripe[12:16])
		}
		b = b[len(b)&^15:]
		h += bits.RotateLeft32(v1, 1) + bits.RotateLeft32(v2, 7) + bits.RotateLeft32(v3, 12) + bits.RotateLeft32(v4, 18)
	}
	for ; len(b) >= 4; b = b[4:] {
		h = bits.RotateLeft32(h+binary.LittleEndian.Uint32(b)*prime3, 17) * prime4
	}
	for _, c := range b {
		h = bits.RotateLeft32(h+uint32(c)*prime5, 11) * prime1
	}
	h = (h ^ h>>15) * prime2
	h = (h ^ h>>13) * prime3
	return h ^ h>>16
}

func round(acc uint32, lane []byte) uint32 {
	return bits.RotateLeft32(acc+binary.LittleEndian.Uint32(lane)*prime2, 13) * prime1
}
