package lz4

import (
	"encoding/binary"
	"io"
)

// decodeBlock expands sequences; the last one ends after its literals.
//
//	| literal length 4 bits, match length - 4 in 4 bits | more length | literals | distance u16 | more length |
func decodeBlock(dst, src []byte) (n int, err error) {
	for len(src) > 0 {
		n, src = decodeShort(dst, n, src)
		token := src[0]
		literals, rest := readLength(token>>4, src[1:])
		if literals < 0 || literals > len(rest) {
			break
		}
		if literals > len(dst)-n {
			return 0, io.ErrShortBuffer
		}
		n += copy(dst[n:], rest[:literals])
		if rest = rest[literals:]; len(rest) == 0 {
			return n, nil
		}
		if len(rest) < 2 {
			break
		}
		from := n - int(binary.LittleEndian.Uint16(rest))
		var match int
		if match, src = readLength(token&15, rest[2:]); match < 0 || from < 0 || from == n {
			break
		}
		end := n + match + 4
		if end > len(dst) {
			return 0, io.ErrShortBuffer
		}
		for n < end { // a match may overlap its own output
			n += copy(dst[n:end], dst[from:n])
		}
	}
	return 0, errBlock
}

// readLength extends a length of 15 by the bytes that follow. It returns -1 if
// src ends first.
func readLength(nibble byte, src []byte) (n int, rest []byte) {
	if n = int(nibble); n < 15 {
		return n, src
	}
	for i, b := range src {
		if n += int(b); b < 255 {
			return n, src[i+1:]
		}
	}
	return -1, nil
}

const (
	// A short sequence has at most one more byte for each length.
	maxShort = 15 + 255 + 4
	chunk    = 16
	// window holds the literals or the match of a short sequence, and what a copy overshoots.
	window = maxShort + 4*chunk
)

// decodeShort expands the sequences of src to dst[n:] while they are short, valid and far from
// the end of both buffers. It returns the new n and the rest of src, which it never empties.
//
// It copies in whole chunks, which takes no call and few branches. The next copy overwrites the excess.
func decodeShort(dst []byte, n int, src []byte) (int, []byte) {
	dst, src = dst[:len(dst):len(dst)], src[:len(src):len(src)] // frees the registers of the capacities
	read := 0
	for read+window < len(src) && n+2*window <= len(dst) {
		in, out := (*[window]byte)(src[read:read+window]), (*[2 * window]byte)(dst[n:n+2*window])
		literals, match := int(in[0]>>4), int(in[0]&15)
		used := 1 + literals
		if literals < 15 {
			copyChunk(out[:], in[1:])
		} else {
			if in[1] == 255 {
				break
			}
			literals += int(in[1])
			used = 2 + literals
			copyChunk(out[:], in[2:])
			copyChunk(out[chunk:], in[2+chunk:])
			for i := 2 * chunk; i < literals; i += chunk {
				copyChunk(out[i:], in[2+i:])
			}
		}

		// Text makes a branch on the match length unpredictable, so this is arithmetic.
		extended := (match + 1) >> 4
		more := int(in[used+2]) & -extended
		match += 4 + more
		distance := int(binary.LittleEndian.Uint16(in[used : used+2]))
		start := n + literals - distance
		if more == 255 || start < 0 || distance < chunk {
			break
		}
		from, to := (*[window]byte)(dst[start:start+window]), (*[window]byte)(out[literals:literals+window])
		copyChunk(to[:], from[:])
		copyChunk(to[chunk:], from[chunk:])
		copyChunk(to[2*chunk:], from[2*chunk:])
		for i := 3 * chunk; i < match; i += chunk {
			copyChunk(to[i:], from[i:])
		}
		n += literals + match
		read += used + 2 + extended
	}
	return n, src[read:]
}

func copyChunk(dst, src []byte) { *(*[chunk]byte)(dst) = [chunk]byte(src) }
