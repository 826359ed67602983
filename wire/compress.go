package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"

	"github.com/teralog/teralog/wire/internal/lz4"
)

// A Codec names how the records section of a batch is compressed.
type Codec uint8

// The codecs. Native producers write neither LZ4 nor Xerial.
const (
	None   Codec = 0
	Gzip   Codec = 1 // one member
	Snappy Codec = 2 // one raw block without S2's extensions
	LZ4    Codec = 3 // one frame of independent blocks
	Zstd   Codec = 4 // one frame, no dictionary, window at most 8 MiB
	Xerial Codec = 5 // Snappy blocks in the framing of the Java library
)

var codecNames = [...]string{None: "none", Gzip: "gzip", Snappy: "snappy", LZ4: "lz4", Zstd: "zstd", Xerial: "xerial"}

// Known reports whether native producers may use the codec. Every release of
// the client can read these.
func (c Codec) Known() bool { return c.Readable() && c != LZ4 && c != Xerial }

// Readable reports whether stored batches may carry the codec.
func (c Codec) Readable() bool { return int(c) < len(codecNames) }

// String returns the codec's name as settings and flags spell it.
func (c Codec) String() string {
	if c.Readable() {
		return codecNames[c]
	}
	return fmt.Sprintf("codec %d", uint8(c))
}

// ParseCodec returns the codec called s: none, gzip, snappy or zstd.
func ParseCodec(s string) (Codec, error) {
	for c, name := range codecNames {
		if name == s && Codec(c).Known() {
			return Codec(c), nil
		}
	}
	return None, fmt.Errorf("unknown codec %.40q: none, gzip, snappy and zstd are known", s)
}

// Compress compresses the records of the verified batch b in place, and returns the shorter
// batch. It returns b unchanged if that has a codec or would not shrink.
func (b Batch) Compress(c Codec) Batch {
	if b.Codec() != None || c == None {
		return b
	}
	withEncoded(c, b[HeaderSize:], func(encoded []byte) {
		if HeaderSize+len(encoded) < len(b) {
			b = append(b[:HeaderSize], encoded...)
			b.setRecords(b.Count(), b.RecordsLength(), b.Attributes()|uint16(c))
		}
	})
	return b
}

// AppendConverted appends the verified batch b, which has records, in the codec c. The result may
// be longer than b, and than MaxBatchBytes.
func (b Batch) AppendConverted(dst []byte, d *Decoder, c Codec) ([]byte, error) {
	records, err := d.Section(b)
	if err != nil {
		return dst, err
	}
	at, count, attr := len(dst), b.Count(), b.Attributes()&^codecMask|uint16(c)
	dst = append(dst, b[:HeaderSize]...)
	if c == None {
		dst = append(dst, records...)
	} else {
		withEncoded(c, records, func(encoded []byte) { dst = append(dst, encoded...) })
	}
	Batch(dst[at:]).setRecords(count, len(records), attr)
	return dst, nil
}

// withEncoded passes f the form of records in the codec c, which is valid only during the call.
func withEncoded(c Codec, records []byte, f func(encoded []byte)) {
	var room []byte
	if n := compressBound(len(records)); n <= MaxRecordsBytes {
		buf := sections.Get(n)
		defer buf.Release()
		room = buf.B
	} else {
		room = make([]byte, n)
	}
	n := c.encode(room, records)
	if n == len(room) {
		panic(fmt.Sprintf("BUG: %s needs %d bytes or more for %d", c, n, len(records)))
	}
	f(room[:n])
}

// compressBound returns the room compress needs for a section of n bytes: the
// longest form of any codec, and what a zstd encoder writes before it finds
// that a block does not shrink and takes it back.
func compressBound(n int) int { return n + n/6 + 64 }

// compress writes the compressed form of src to dst, which has the room that
// compressBound asks for, and returns its length; 0 if it would not be shorter
// than src.
func (c Codec) compress(dst, src []byte) int {
	if n := c.encode(dst, src); n < len(src) {
		return n
	}
	return 0
}

// encode is compress, but also returns the length of a form that is no shorter than src.
func (c Codec) encode(dst, src []byte) int {
	switch c {
	case Gzip:
		return gzipEncode(dst, src)
	case Snappy:
		return inPlace(dst, s2.EncodeSnappy(dst, src))
	case LZ4:
		return inPlace(dst, lz4.Append(dst[:0], src))
	case Zstd:
		e := zstdEncoders.Get().(*zstd.Encoder)
		defer zstdEncoders.Put(e)
		return inPlace(dst, e.EncodeAll(src, dst[:0]))
	case Xerial:
		return xerialEncode(dst, src)
	}
	panic(fmt.Sprintf("BUG: compress with %s", c))
}

// inPlace returns the length of out, a codec's result that was to go to dst, and
// sees to it that it stands there. A codec that runs out of room on the way
// moves to a larger array, even if the result is short enough in the end; what
// stands in dst is then a fragment. The room given keeps that rare, but no
// codec promises that it is never.
func inPlace(dst, out []byte) int {
	if len(out) > 0 && &out[0] != &dst[0] {
		return copy(dst, out)
	}
	return len(out)
}

// decompress fills dst with the uncompressed form of src, which must have
// exactly that length. The memory it takes beyond dst does not depend on what
// src claims or holds, provided that dst has the capacity decompressRoom asks
// for; content beyond the length is lost.
func (c Codec) decompress(dst, src []byte) error {
	if c == Zstd {
		return zstdDecode(dst, src)
	}
	n, err := c.decompressUnsized(dst, src)
	if err == io.ErrShortBuffer || err == nil && n != len(dst) {
		return errLength
	}
	return err
}

// decompressUnsized writes the uncompressed form of src to dst and returns its
// length. The error is io.ErrShortBuffer if it does not fit.
func (c Codec) decompressUnsized(dst, src []byte) (int, error) {
	switch c {
	case Gzip:
		return gzipDecode(dst, src)
	case Snappy:
		return snappyDecode(dst, src)
	case LZ4:
		return lz4.Decode(dst, src)
	case Zstd:
		return zstdDecodeUnsized(dst, src)
	case Xerial:
		return xerialDecode(dst, src)
	}
	return 0, fmt.Errorf("unknown %s", c)
}

// decompressRoom returns the capacity decompress needs for a section of n
// bytes. A zstd decoder notices a block too many when it has written it, and
// would move all to a larger buffer if there was no room.
func (c Codec) decompressRoom(n int) int {
	if c == Zstd {
		return n + min(n, maxZstdBlock)
	}
	return n
}

// errLength is any difference between recordsLength and what comes out.
var errLength = errors.New("uncompressed length differs from recordsLength")

// A gzipReader is a pooled decoder with the source it reads. A bytes.Reader is
// read byte by byte, never beyond the member, so that what is left shows
// whether more follows.
type gzipReader struct {
	src  bytes.Reader
	z    gzip.Reader
	more [1]byte
}

var gzipReaders = sync.Pool{New: func() any { return new(gzipReader) }}

func gzipDecode(dst, src []byte) (int, error) {
	r := gzipReaders.Get().(*gzipReader)
	n, err := r.decode(dst, src)
	r.src.Reset(nil)
	gzipReaders.Put(r)
	return n, err
}

func (r *gzipReader) decode(dst, src []byte) (n int, err error) {
	r.src.Reset(src)
	if err := r.z.Reset(&r.src); err != nil {
		return 0, err
	}
	r.z.Multistream(false)
	// The read that finds the end also checks the member's CRC.
	for err == nil && n <= len(dst) {
		into := dst[n:]
		if len(into) == 0 {
			into = r.more[:]
		}
		var read int
		read, err = r.z.Read(into)
		n += read
	}
	switch {
	case n > len(dst):
		return 0, io.ErrShortBuffer
	case err != io.EOF:
		return 0, err
	case r.src.Len() > 0:
		return 0, fmt.Errorf("%d trailing bytes after the gzip member", r.src.Len())
	}
	return n, nil
}

// A gzipWriter is a pooled encoder with the room it writes to.
type gzipWriter struct {
	z   *gzip.Writer
	dst []byte
	n   int
}

var gzipWriters = sync.Pool{New: func() any { return &gzipWriter{z: gzip.NewWriter(nil)} }}

// Write takes what fits and fails on the rest: a form that long is not wanted.
func (w *gzipWriter) Write(p []byte) (int, error) {
	n := copy(w.dst[w.n:], p)
	w.n += n
	if n < len(p) {
		return n, io.ErrShortWrite
	}
	return n, nil
}

func gzipEncode(dst, src []byte) int {
	w := gzipWriters.Get().(*gzipWriter)
	w.dst, w.n = dst, 0
	w.z.Reset(w)
	_, err := w.z.Write(src)
	if err == nil {
		err = w.z.Close()
	}
	n := w.n
	w.dst = nil
	gzipWriters.Put(w)
	if err != nil {
		return len(dst)
	}
	return n
}

// snappyDecode asks for the length first: the decoder would make room for
// whatever seven bytes claim. The strict decoder refuses S2's extensions,
// which other snappy decoders do not know.
func snappyDecode(dst, src []byte) (int, error) {
	n, err := snappy.DecodedLen(src)
	if err != nil {
		return 0, err
	}
	if n > len(dst) {
		return 0, io.ErrShortBuffer
	}
	out, err := snappy.DecodeStrict(dst[:n], src)
	if err != nil {
		return 0, err
	}
	return inPlace(dst, out), nil
}

const (
	xerialMagic      = "\x82SNAPPY\x00"
	xerialVersions   = "\x00\x00\x00\x01\x00\x00\x00\x01"
	xerialBlockBytes = 32 << 10 // before compression, as the Java library writes them
)

var errXerial = errors.New("malformed xerial snappy framing")

// xerialEncode writes what xerialDecode reads.
func xerialEncode(dst, src []byte) int {
	n := copy(dst, xerialMagic+xerialVersions)
	for block := range slices.Chunk(src, xerialBlockBytes) {
		size := Snappy.encode(dst[n+4:], block)
		binary.BigEndian.PutUint32(dst[n:], uint32(size))
		n += 4 + size
	}
	return n
}

// xerialDecode reads, with big-endian integers,
//
//	| magic 8 | version u32 | oldest compatible version u32 | { length u32 | snappy block } … |
func xerialDecode(dst, src []byte) (n int, err error) {
	const headerSize = len(xerialMagic) + 8
	if len(src) < headerSize || !bytes.HasPrefix(src, []byte(xerialMagic)) {
		return 0, errXerial
	}
	for src = src[headerSize:]; len(src) > 0; {
		if len(src) < 4 || binary.BigEndian.Uint32(src) > uint32(len(src)-4) {
			return 0, errXerial
		}
		end := 4 + binary.BigEndian.Uint32(src)
		size, err := snappyDecode(dst[n:], src[4:end])
		if err != nil {
			return 0, err
		}
		n, src = n+size, src[end:]
	}
	return n, nil
}

const (
	maxZstdWindow = 8 << 20   // greatest window of a frame, in bytes, inclusive
	maxZstdBlock  = 128 << 10 // greatest content of a block, by the format
)

var zstdEncoders = sync.Pool{New: func() any {
	e, err := zstd.NewWriter(nil,
		zstd.WithEncoderConcurrency(1),
		zstd.WithEncoderLevel(zstd.SpeedFastest),
		zstd.WithWindowSize(1<<20), // a default batch; a larger one costs each encoder its memory
		zstd.WithEncoderCRC(false)) // recordsCRC covers the frame
	if err != nil {
		panic("BUG: zstd encoder options: " + err.Error())
	}
	return e
}}

var zstdDecoders = sync.Pool{New: func() any {
	d, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(MaxRecordsBytes),
		zstd.WithDecoderMaxWindow(maxZstdWindow),
		zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic("BUG: zstd decoder options: " + err.Error())
	}
	return d
}}

// zstdDecode trusts neither the header nor the decoder to stop in time: the
// frame is looked at first, and tells the decoder how much content it has.
func zstdDecode(dst, src []byte) error {
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return err
	}
	if err := checkZstdFrame(&h, src, len(dst)); err != nil {
		return err
	}
	if !h.HasFCS {
		sized := sections.Get(len(src) + 8)
		defer sized.Release()
		src = withContentSize(sized.B[:0], &h, src, len(dst))
	}
	d := zstdDecoders.Get().(*zstd.Decoder)
	out, err := d.DecodeAll(src, dst[:0])
	zstdDecoders.Put(d)
	if err != nil {
		return err
	}
	if len(out) != len(dst) {
		return errLength
	}
	inPlace(dst, out)
	return nil
}

// zstdDecodeUnsized relies on the decoder's capacity limit, which stops it at
// most one block beyond dst.
func zstdDecodeUnsized(dst, src []byte) (int, error) {
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return 0, err
	}
	if h.FrameContentSize > uint64(len(dst)) {
		return 0, io.ErrShortBuffer
	}
	if err := checkZstdFrame(&h, src, int(h.FrameContentSize)); err != nil {
		return 0, err
	}
	d := zstdDecoders.Get().(*zstd.Decoder)
	out, err := d.DecodeAll(src, dst[:0:len(dst)])
	zstdDecoders.Put(d)
	if len(out) > len(dst) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return 0, io.ErrShortBuffer
	}
	return inPlace(dst, out), err
}

// checkZstdFrame checks that src is one frame of the permitted kind for n
// bytes of content, from its start to its end. The decoder itself would go on
// through any number of frames.
func checkZstdFrame(h *zstd.Header, src []byte, n int) error {
	window := h.WindowSize
	if h.SingleSegment {
		window = h.FrameContentSize
	}
	switch {
	case h.Skippable:
		return errors.New("zstd frame is skippable")
	case h.DictionaryID != 0:
		return errors.New("zstd frame needs a dictionary")
	case window > maxZstdWindow:
		return fmt.Errorf("zstd window of %d bytes, the limit is %d", window, maxZstdWindow)
	case h.HasFCS && h.FrameContentSize != uint64(n):
		return errLength
	}
	end := zstdBlocksEnd(src, h.HeaderSize)
	if h.HasCheckSum && end >= 0 {
		end += 4
	}
	if end != len(src) {
		return errors.New("not one whole zstd frame")
	}
	return nil
}

// withContentSize appends the frame src, which does not tell its content size,
// with n as that size. Without one the decoder would go on as far as the
// capacity of its output and then grow it. The field ends the header:
//
//	| magic 4 | descriptor 1: size of the content size in bits 6-7 | window 1 | dictionary 0-4 | content size 0-8 |
func withContentSize(dst []byte, h *zstd.Header, src []byte, n int) []byte {
	const descriptor, eightBytes = 4, 3 << 6
	dst = append(dst, src[:h.HeaderSize]...)
	dst[descriptor] |= eightBytes
	dst = binary.LittleEndian.AppendUint64(dst, uint64(n))
	return append(dst, src[h.HeaderSize:]...)
}

// zstdBlocksEnd walks the block headers from byte at and returns where the
// last block ends; -1 if src ends before.
//
//	| last 1 bit | type 2 bits | size 21 bits | content: size bytes, 1 byte if type is RLE |
func zstdBlocksEnd(src []byte, at int) int {
	const rle = 1
	for {
		if len(src)-at < 3 {
			return -1
		}
		h := int(binary.LittleEndian.Uint16(src[at:])) | int(src[at+2])<<16
		size := h >> 3
		if h>>1&3 == rle {
			size = 1
		}
		at += 3 + size
		if at > len(src) {
			return -1
		}
		if h&1 != 0 {
			return at
		}
	}
}
