package transport

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// SizeLen is the length of the little-endian size that starts a frame and counts
// the bytes after it.
const SizeLen = 4

// Sizes of read buffers, all powers of two. A connection starts with the smallest
// and grows them while reads return many frames. A frame that does not fit gets a
// buffer of its own.
const (
	minChunk  = 4 << 10
	maxChunk  = 256 << 10
	SkipChunk = 64 << 10  // while discarding a frame
	midFrame  = 128 << 10 // frames up to this size share a read
)

// InitialFrameBytes is the memory that a connection's first large frame gets
// before more of it has arrived.
const InitialFrameBytes = 64 << 10

// Low-water mark of the socket inside a large frame: a reader that is woken
// once per 512 KiB instead of once per segment receives at half the cost.
const (
	minLowat = 64 << 10
	maxLowat = 512 << 10
)

// A FrameReader cuts the bytes from a socket into frames. It belongs to the
// connection's reader, which calls FrameLen and then Take if the frame is complete,
// or else Reserve and Fill.
//
// Frames are slices of the read buffer, so many small ones cost one read and no copy.
// The buffer is taken from the pool only when bytes have arrived.
type FrameReader struct {
	sock *Socket
	pool *mem.Pool

	buf        *mem.Buf // nil while waiting between frames
	start, end int      // buf.B[start:end] has been read and not taken
	frames     int      // taken from buf
	chunk      int      // size of the next buffer
	chunkLimit int      // of chunk
	skipping   int      // bytes to discard when they arrive
	proven     bool     // the peer has completed a frame above InitialFrameBytes

	first     [16]byte // takes the place of buf in a blocking net.Conn.Read
	lowat     int      // the socket's SO_RCVLOWAT
	wantLowat int      // its value for the next read

	onRead func(fd uintptr) bool // tryRead, bound once so that reads do not allocate
	noWait bool                  // it is done even if nothing has arrived
	n      int                   // its results
	err    error
}

// Init prepares r, which must not be copied afterwards.
func (r *FrameReader) Init(s *Socket, p *mem.Pool) {
	r.sock, r.pool = s, p
	r.chunk, r.lowat, r.wantLowat = minChunk, 1, 1
	r.onRead = r.tryRead
	r.chunkLimit = maxChunk
}

// LimitBuffers keeps the buffers that frames share within InitialFrameBytes.
func (r *FrameReader) LimitBuffers() { r.chunkLimit = InitialFrameBytes }

// Read consumes buffered bytes, or else reads from the socket straight into p. It is for a
// caller with its own memory for large frames, which then passes none of them to Fill.
func (r *FrameReader) Read(p []byte) (int, error) {
	if n := min(len(p), r.Buffered()); n > 0 {
		copy(p, r.Peek(n))
		r.Skip(n)
		return n, nil
	}
	r.Release()
	r.chunk = minChunk // the start of a large frame is copied
	return readSome(r.sock.Conn, p)
}

// Buffered returns the number of bytes read and not yet taken.
func (r *FrameReader) Buffered() int { return r.end - r.start }

// Skipping returns the number of skipped bytes that have yet to arrive.
func (r *FrameReader) Skipping() int { return r.skipping }

// Buffer returns the buffer of the frame just taken, without retaining it.
func (r *FrameReader) Buffer() *mem.Buf { return r.buf }

// Peek returns the first n buffered bytes without consuming them.
func (r *FrameReader) Peek(n int) []byte { return r.buf.B[r.start : r.start+n] }

// FrameLen returns the length of the frame at the front, its size field
// included; ok is false while that field is incomplete. A size below least or
// above most is an error: such a frame must not get any memory.
func (r *FrameReader) FrameLen(least, most int) (n int, ok bool, err error) {
	if r.skipping > 0 || r.Buffered() < SizeLen {
		return 0, false, nil
	}
	size := binary.LittleEndian.Uint32(r.Peek(SizeLen))
	if uint64(size) < uint64(least) || uint64(size) > uint64(most) {
		return 0, false, fmt.Errorf("%w: frame of %d bytes, must be %d to %d", wire.ErrCorrupt, size, least, most)
	}
	return SizeLen + int(size), true, nil
}

// Take consumes the next frame, whose n bytes must be buffered. It is valid until the
// next Reserve, Fill or Release, unless the caller retains Buffer.
func (r *FrameReader) Take(n int) []byte {
	frame := r.buf.B[r.start : r.start+n : r.start+n]
	r.start += n
	r.frames++
	if n > InitialFrameBytes {
		r.proven = true
	}
	return frame
}

// Skip discards the next n bytes, including those that have not arrived yet.
func (r *FrameReader) Skip(n int) {
	now := min(n, r.Buffered())
	r.start += now
	r.skipping += n - now
}

// Release releases the buffer and discards any bytes left in it. r stays usable.
func (r *FrameReader) Release() {
	if r.buf == nil {
		return
	}
	r.resizeByUse()
	r.buf.Release()
	r.buf, r.start, r.end, r.frames = nil, 0, 0, 0
}

// Reserve makes space to go on reading the next frame, which has at least need bytes.
// Until the peer has completed one large frame the space only doubles as bytes
// arrive, so that a size field alone cannot claim 16 MiB.
func (r *FrameReader) Reserve(need int) {
	if r.Buffered() == 0 {
		return // Fill takes a fresh buffer
	}
	r.resizeForFrame(need)
	room := len(r.buf.B) - r.start
	if need <= room {
		return
	}
	size := max(need, r.chunk)
	if need > InitialFrameBytes && !r.proven {
		switch full := r.Buffered() == room; {
		case full:
			size = min(need, max(InitialFrameBytes, 2*room))
		case room >= InitialFrameBytes:
			return
		default:
			size = InitialFrameBytes
		}
	}
	r.resizeByUse()
	b := r.pool.Get(size)
	n := copy(b.B, r.buf.B[r.start:r.end])
	r.buf.Release()
	r.buf, r.start, r.end, r.frames = b, 0, n, 0
}

// Cost returns how much of the next frame, of n bytes, to charge to a memory budget
// by now: all of it, or what Reserve makes space for.
func (r *FrameReader) Cost(n int) int {
	if n <= InitialFrameBytes || r.proven || r.Buffered() >= n {
		return n
	}
	return min(n, max(InitialFrameBytes, 2*r.Buffered()))
}

// resizeByUse sizes later buffers by how full the current one became.
func (r *FrameReader) resizeByUse() {
	switch size := len(r.buf.B); {
	case size != r.chunk || r.end == 0:
	case r.end == size && r.frames > 1:
		r.chunk = min(r.chunkLimit, 4*r.chunk)
	case r.end < size/8:
		r.chunk = max(minChunk, r.chunk/2)
	}
}

// resizeForFrame sizes later buffers by an incomplete frame. They should hold several
// medium frames, but only the start of a large one, because that start is copied.
func (r *FrameReader) resizeForFrame(need int) {
	switch {
	case need <= r.chunk:
	case need <= midFrame:
		r.chunk = min(r.chunkLimit, 1<<bits.Len(uint(4*need-1)))
	default:
		r.chunk = 4 * minChunk
	}
}

// Fill reads once, and blocks until bytes arrive or the socket's read deadline
// passes. need is the length of the next frame, or 0 if unknown. Reserve comes first.
func (r *FrameReader) Fill(need int) error {
	if r.Buffered() == 0 {
		r.Release()
	}
	r.chooseLowat(need - r.Buffered())
	n, err := r.read()
	if n == 0 {
		if err == io.EOF && r.Buffered() > 0 {
			return io.ErrUnexpectedEOF
		}
		return err
	}
	r.end += n
	if r.skipping > 0 {
		gone := min(r.skipping, r.Buffered())
		r.skipping -= gone
		r.start += gone
	}
	return nil
}

// FillNow is Fill between frames, for a Pollable socket. It does not block, so it may
// read nothing.
func (r *FrameReader) FillNow() error {
	r.noWait = true
	defer func() { r.noWait = false }()
	return r.Fill(0)
}

// read reads into the space after end. It returns either bytes or an error, unless noWait is set.
func (r *FrameReader) read() (int, error) {
	if r.sock.raw != nil {
		r.n, r.err = 0, nil
		if err := r.sock.raw.Read(r.onRead); err != nil {
			return 0, err
		}
		return r.n, r.err
	}
	if r.buf != nil || r.skipping > 0 {
		return readSome(r.sock.Conn, r.space())
	}
	n, err := readSome(r.sock.Conn, r.first[:])
	if n > 0 {
		copy(r.space(), r.first[:n])
	}
	return n, err
}

// readSome reads at least one byte or returns an error.
func readSome(c io.Reader, p []byte) (int, error) {
	for range 100 {
		if n, err := c.Read(p); n > 0 {
			return n, nil // the error comes again with the next read
		} else if err != nil {
			return 0, err
		}
	}
	return 0, io.ErrNoProgress
}

// space returns where to read to, taking a buffer if there is none.
func (r *FrameReader) space() []byte {
	if r.buf == nil {
		size := r.chunk
		if r.skipping > size {
			size = SkipChunk
		}
		r.buf = r.pool.Get(size)
	}
	return r.buf.B[r.end:]
}

// chooseLowat picks the low-water mark for a frame that lacks missing bytes. The mark
// must not exceed what is certain to arrive. It is kept as long as that holds,
// because changing it is a system call.
func (r *FrameReader) chooseLowat(missing int) {
	switch {
	case missing <= minLowat:
		r.wantLowat = 1
	case r.lowat == 1 || r.lowat > missing:
		r.wantLowat = min(missing, maxLowat)
	default:
		r.wantLowat = r.lowat
	}
}
