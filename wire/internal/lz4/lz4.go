package lz4

import (
	"encoding/binary"
	"errors"
	"io"
)

const magic = 0x184d2204

// Bits of a frame's flag byte.
const (
	flagContentChecksum = 1 << 2
	flagContentSize     = 1 << 3
	flagBlockChecksum   = 1 << 4
	flagIndependent     = 1 << 5
	flagVersion1        = 1 << 6
	optionalFlags       = flagContentChecksum | flagContentSize | flagBlockChecksum
)

// uncompressedBlock is set in the size of a block that is stored as it is.
const uncompressedBlock = 1 << 31

var (
	errFrame    = errors.New("not one whole lz4 frame")
	errOptions  = errors.New("lz4 frame must be version 1, with independent blocks and no dictionary")
	errBlock    = errors.New("malformed lz4 block")
	errChecksum = errors.New("lz4 checksum does not match")
)

type header struct {
	flags        byte
	maxBlockSize int
	contentSize  uint64 // valid with flagContentSize
}

// Decode writes the content of the frame src to dst and returns its length.
// The error is io.ErrShortBuffer if it does not fit. Decode may overwrite all of dst, and
// does not allocate.
func Decode(dst, src []byte) (n int, err error) {
	h, src, err := parseHeader(src)
	if err != nil {
		return 0, err
	}
	for {
		if len(src) < 4 {
			return 0, errFrame
		}
		word := binary.LittleEndian.Uint32(src)
		if src = src[4:]; word == 0 {
			break
		}
		size := int(word &^ uncompressedBlock)
		if size > len(src) || size > h.maxBlockSize {
			return 0, errFrame
		}
		block := src[:size]
		if src, err = checksum(src[size:], block, h.flags&flagBlockChecksum != 0); err != nil {
			return 0, err
		}
		if word&uncompressedBlock == 0 {
			size, err = decodeBlock(dst[n:], block)
		} else if copy(dst[n:], block) < size {
			err = io.ErrShortBuffer
		}
		if err != nil {
			return 0, err
		}
		if size > h.maxBlockSize {
			return 0, errBlock
		}
		n += size
	}
	if src, err = checksum(src, dst[:n], h.flags&flagContentChecksum != 0); err != nil {
		return 0, err
	}
	if len(src) > 0 || h.flags&flagContentSize != 0 && h.contentSize != uint64(n) {
		return 0, errFrame
	}
	return n, nil
}

// parseHeader reads
//
//	| magic u32 | flags u8 | block size code in bits 4-6 u8 | content size u64, optional | checksum u8 |
func parseHeader(src []byte) (h header, rest []byte, err error) {
	if len(src) < 7 || binary.LittleEndian.Uint32(src) != magic {
		return h, nil, errFrame
	}
	h.flags = src[4]
	if h.flags&^optionalFlags != flagVersion1|flagIndependent || src[5]&^0x30 != 0x40 {
		return h, nil, errOptions
	}
	h.maxBlockSize = 1 << (8 + 2*(src[5]>>4))
	end := 6
	if h.flags&flagContentSize != 0 {
		if end += 8; len(src) <= end {
			return h, nil, errFrame
		}
		h.contentSize = binary.LittleEndian.Uint64(src[6:])
	}
	if src[end] != byte(xxh32(src[4:end])>>8) {
		return h, nil, errChecksum
	}
	return h, src[end+1:], nil
}

// checksum consumes and verifies the checksum of data, if src starts with one.
func checksum(src, data []byte, present bool) (rest []byte, err error) {
	switch {
	case !present:
		return src, nil
	case len(src) < 4:
		return nil, errFrame
	case binary.LittleEndian.Uint32(src) != xxh32(data):
		return nil, errChecksum
	}
	return src[4:], nil
}
