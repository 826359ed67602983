package kafka

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

const (
	maxFrameBytes = 100 << 20 // Kafka's default, up to which sarama and franz-go fill a request

	// maxSharedFrame is the largest frame that shares the read buffer, and so a round, with others.
	// Its batches are copied from there.
	maxSharedFrame = 32 << 10
	sizeBytes      = 4 // of the prefix of a frame

	// ioTimeout is how long a request or a response may make no progress.
	ioTimeout = 30 * time.Second
	// progressBytes is the least progress of a request.
	progressBytes = 64 << 10

	// A frame gets memory for frameGrowth times the bytes that have arrived, or the
	// connection's credit, which earlier frames earn. So a steady producer's
	// requests are not copied.
	frameGrowth    = 8
	minFrameCredit = 64 << 10
	maxFrameCredit = 2 << 20
	// growthTimeout is short because partial frames may be waiting for each other's memory.
	growthTimeout = 2 * time.Second

	// headerGrowth is how much longer our batch header is than Kafka's.
	headerGrowth = wire.HeaderSize - wire.KafkaHeaderSize
)

// A frameReader reads a connection's frames, one at a time, within the broker's memory budget.
type frameReader struct {
	*lifetime
	refused     func() // counts a refusal for lack of memory
	beforeWait  func() // precedes a wait for memory
	idleTimeout time.Duration
	memory      *mem.Budget
	buffers     *mem.Pool
	largeFrames *mem.Budget

	socket   net.Conn
	reader   transport.FrameReader
	deadline time.Time // of the current read; zero: none
	armed    time.Time // the socket's deadline, which may be earlier
	size     int       // of the frame
	credit   int       // bytes; see frameGrowth
	frame    buffer    // headerGrowth spare bytes and the frame; empty if that is in reader
	charged  int64     // to memory
}

// readFrame returns the next frame, which is valid until releaseFrame. The connection does not
// count as idle before busyFor has passed. loginBytes is the limit while a login is owed, and else 0.
func (fr *frameReader) readFrame(loginBytes int64, busyFor time.Duration) ([]byte, error) {
	timeout := fr.idleTimeout
	if timeout > 0 {
		timeout = max(timeout, busyFor)
	}
	if err := fr.readWithin(timeout); err != nil {
		return nil, err
	}
	if err := fr.fill(sizeBytes); err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(fr.reader.Peek(sizeBytes)))
	fr.reader.Skip(sizeBytes)
	limit := min(maxFrameBytes, fr.memory.Max()/2)
	if loginBytes > 0 {
		limit = loginBytes
	}
	if size > limit && size <= maxFrameBytes && loginBytes == 0 {
		return nil, fmt.Errorf("%w: a request of %d bytes exceeds the limit of %d, half of the setting memory; "+
			"raise that, or lower the client's request size", errProtocol, size, limit)
	}
	if size > limit {
		return nil, fmt.Errorf("%w: a request of %d bytes exceeds the limit of %d; the client may expect TLS or another protocol", errProtocol, size, limit)
	}
	if int(size) > fr.reader.Buffered() {
		if err := fr.readWithin(ioTimeout); err != nil {
			return nil, err
		}
		if err := fr.fill(1); err != nil {
			return nil, err
		}
	}
	fr.size = int(size)
	if size > maxSharedFrame {
		return fr.readBody(fr.size)
	}
	if err := fr.charge(size, ioTimeout); err != nil {
		return nil, err
	}
	if err := fr.fill(fr.size); err != nil {
		return nil, err
	}
	return fr.reader.Take(fr.size), nil
}

// fill reads until n bytes are buffered.
func (fr *frameReader) fill(n int) error {
	for fr.reader.Buffered() < n {
		fr.reader.Reserve(n)
		if err := fr.unlessEarly(fr.reader.Fill(n)); err != nil {
			return err
		}
	}
	return nil
}

// produceIsBuffered reports whether the next frame is a produce request that has arrived whole.
func (fr *frameReader) produceIsBuffered() bool {
	const throughKey = sizeBytes + 2
	if fr.reader.Buffered() < throughKey {
		return false
	}
	start := fr.reader.Peek(throughKey)
	whole := int64(binary.BigEndian.Uint32(start)) <= int64(fr.reader.Buffered()-sizeBytes)
	return whole && protocol.Key(binary.BigEndian.Uint16(start[sizeBytes:])) == protocol.Produce
}

// readBody reads size bytes. Its memory follows what the client has sent, not
// what it has announced.
func (fr *frameReader) readBody(size int) (frame []byte, err error) {
	for wait := ioTimeout; len(frame) < size; wait = growthTimeout {
		step := size
		for step > max(minFrameCredit, fr.credit, frameGrowth*len(frame)) {
			step = (step + frameGrowth - 1) / frameGrowth
		}
		if err := fr.charge(int64(step-len(frame)), wait); err != nil {
			return nil, err
		}
		larger := newBuffer(fr.buffers, headerGrowth+step)
		received := copy(larger.B[headerGrowth:], frame)
		fr.frame.release()
		fr.frame, frame = larger, larger.B[headerGrowth:]
		if err := fr.readFull(frame[received:]); err != nil {
			return nil, err
		}
	}
	fr.credit = min(max(fr.credit, frameGrowth*size), maxFrameCredit)
	return frame, nil
}

// readFull fills p for as long as the client keeps sending.
func (fr *frameReader) readFull(p []byte) error {
	for progress := 0; len(p) > 0; {
		n, err := fr.reader.Read(p)
		p = p[n:]
		if progress += n; progress >= progressBytes {
			progress = 0
			err = fr.readWithin(ioTimeout)
		}
		if err := fr.unlessEarly(err); err != nil {
			return err
		}
	}
	return nil
}

// readWithin sets the read deadline; 0 means none. A later deadline reaches the socket only when
// the earlier one expires, which saves each request a timer change.
func (fr *frameReader) readWithin(d time.Duration) error {
	fr.deadline = time.Time{}
	if d > 0 {
		fr.deadline = time.Now().Add(d)
		if fr.armed.IsZero() || fr.deadline.Before(fr.armed) {
			return fr.arm()
		}
	}
	return fr.draining.Err()
}

// arm checks for shutdown last, since it may just have replaced the deadline that shutdown set.
func (fr *frameReader) arm() error {
	fr.armed = fr.deadline
	fr.socket.SetReadDeadline(fr.armed)
	return fr.draining.Err()
}

// unlessEarly returns the error of a read, or nil if it is the timeout of an outdated deadline.
// The simulator's sockets have timeouts of their own.
func (fr *frameReader) unlessEarly(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) && !fr.armed.Equal(fr.deadline) && fr.simulator == nil {
		return fr.arm()
	}
	return err
}

var errMemory error = &wire.Error{Code: wire.CodeBusy, Message: "no memory for the request", RetryAfter: 20 * time.Millisecond, Limit: wire.LimitMemory}

// charge waits until the memory budget has space for a frame.
func (fr *frameReader) charge(bytes int64, timeout time.Duration) error {
	for waited, step := time.Duration(0), admission.RetryAfter(errMemory); !fr.tryCharge(bytes); waited += step {
		fr.beforeWait()
		if waited > timeout || !fr.pause(step) {
			return errMemory
		}
	}
	return nil
}

// tryCharge takes bytes from the memory budget until the request ends.
func (fr *frameReader) tryCharge(bytes int64) bool {
	large := largeBytes(fr.charged+bytes) - largeBytes(fr.charged)
	if large > 0 && !fr.largeFrames.TryTake(large) {
		fr.refused()
		return false
	}
	if !fr.memory.TryTake(bytes) {
		fr.largeFrames.Give(large)
		fr.refused()
		return false
	}
	fr.charged += bytes
	return true
}

// largeBytes returns what a frame that holds so much memory takes of Server.largeFrames.
func largeBytes(held int64) int64 {
	if held <= maxFrameCredit {
		return 0
	}
	return held
}

func (fr *frameReader) releaseFrame() {
	fr.frame.release()
	if fr.reader.Buffered() == 0 {
		fr.reader.Release()
	}
	if fr.charged == 0 {
		return
	}
	fr.memory.Give(fr.charged)
	if large := largeBytes(fr.charged); large > 0 {
		fr.largeFrames.Give(large)
	}
	fr.charged = 0
}
