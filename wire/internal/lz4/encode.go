package lz4

import (
	"encoding/binary"
	"math/bits"
	"slices"
)

const (
	// encodedBlock is the content of a block, as in Kafka. It lets a position fit 16 bits.
	encodedBlock  = 64 << 10
	blockSizeCode = 4 << 4
	hashBits      = 13

	// By the format, a block ends in lastLiterals, and no match begins in its last matchMargin bytes.
	minMatch, lastLiterals, matchMargin = 4, 5, 12
)

// Append appends src as one frame without checksums, which takes at most
// len(src) + len(src)/128 + 32 bytes of capacity.
func Append(dst, src []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, magic)
	dst = append(dst, flagVersion1|flagIndependent, blockSizeCode)
	dst = append(dst, byte(xxh32(dst[len(dst)-2:])>>8))
	for block := range slices.Chunk(src, encodedBlock) {
		start := len(dst) + 4
		dst = appendBlock(append(dst, 0, 0, 0, 0), block)
		size := uint32(len(dst) - start)
		if int(size) >= len(block) {
			dst, size = append(dst[:start], block...), uint32(len(block))|uncompressedBlock
		}
		binary.LittleEndian.PutUint32(dst[start-4:], size)
	}
	return append(dst, 0, 0, 0, 0)
}

func load32(b []byte, at int) uint32 { return binary.LittleEndian.Uint32(b[at : at+4]) }
func load64(b []byte, at int) uint64 { return binary.LittleEndian.Uint64(b[at : at+8]) }

// hashOf hashes the low five bytes. A match of only four would save one byte.
func hashOf(word uint64) uint64 { return (word << 24) * 889523592379 >> (64 - hashBits) }

// appendBlock takes the first match that it finds at each position.
func appendBlock(dst, src []byte) []byte {
	var latest [1 << hashBits]uint16 // position, by hash
	written := 0
	for at := 1; at < len(src)-matchMargin; {
		word := load64(src, at)
		slot := &latest[hashOf(word)]
		from := int(*slot)
		*slot = uint16(at)
		if load32(src, from) != uint32(word) {
			at += 1 + (at-written)>>6 // hurry through what does not compress
			continue
		}
		end := matchEnd(src[:len(src)-lastLiterals], from+minMatch, at+minMatch)
		for at > written && from > 0 && src[at-1] == src[from-1] {
			at, from = at-1, from-1
		}
		length := end - at - minMatch
		dst = appendLiterals(dst, src[written:at], byte(min(length, 15)))
		dst = appendLength(binary.LittleEndian.AppendUint16(dst, uint16(at-from)), length)
		at, written = end, end
		if at < len(src)-matchMargin {
			latest[hashOf(load64(src, at-2))] = uint16(at - 2)
		}
	}
	return appendLiterals(dst, src[written:], 0)
}

// matchEnd returns where src[at:] stops repeating src[from:].
func matchEnd(src []byte, from, at int) int {
	for ; at+8 <= len(src); from, at = from+8, at+8 {
		if differs := load64(src, at) ^ load64(src, from); differs != 0 {
			return at + bits.TrailingZeros64(differs)/8
		}
	}
	for at < len(src) && src[at] == src[from] {
		from, at = from+1, at+1
	}
	return at
}

// appendLiterals begins a sequence. match is the low half of its token.
func appendLiterals(dst, literals []byte, match byte) []byte {
	dst = append(dst, byte(min(len(literals), 15))<<4|match)
	return append(appendLength(dst, len(literals)), literals...)
}

// appendLength appends the part of n that a token cannot hold.
func appendLength(dst []byte, n int) []byte {
	if n < 15 {
		return dst
	}
	for n -= 15; n >= 255; n -= 255 {
		dst = append(dst, 255)
	}
	return append(dst, byte(n))
}
