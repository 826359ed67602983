package wire

import (
	"hash/crc32"
	"sync"
)

// A CRC is a polynomial over GF(2) whose constant term is the highest bit.
const crcOne = 1 << 31

// combineCRC returns the CRC-32C of two byte strings in a row, given the CRC of
// each and the length of the second. Appending n bytes multiplies the first
// CRC by x^(8n).
func combineCRC(first, second, secondLen uint32) uint32 {
	powers := crcPowers()
	for i := 0; secondLen > 0; i, secondLen = i+1, secondLen>>8 {
		first = multiplyCRC(first, powers[i][byte(secondLen)])
	}
	return first ^ second
}

// crcPowers holds x^(8n) for n = digit * 256^i at [i][digit].
var crcPowers = sync.OnceValue(func() *[4][256]uint32 {
	var powers [4][256]uint32
	step := uint32(crcOne >> 8)
	for i := range powers {
		p := uint32(crcOne)
		for digit := range powers[i] {
			powers[i][digit], p = p, multiplyCRC(p, step)
		}
		step = p
	}
	return &powers
})

func multiplyCRC(a, b uint32) (product uint32) {
	for ; a != 0; a <<= 1 {
		product ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return product
}
