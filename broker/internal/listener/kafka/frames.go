package kafka

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxFrameBytes = 100 << 20 // Kafka's default, up to which sarama and franz-go fill a request
	maxPipelined  = 64        // unanswered produce requests of a connection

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
	idleTimeout time.Duration
	memory      *mem.Budget
	buffers     *mem.Pool
	largeFrames *mem.Budget

	socket  net.Conn
	reader  *bufio.Reader
	credit  int    // bytes; see frameGrowth
	frame   buffer // begins with headerGrowth spare bytes
	charged int64  // to memory
}

// readFrame returns the next frame, which is valid until releaseFrame.
func (fr *frameReader) readFrame(loggingIn bool) ([]byte, error) {
	if err := fr.readWithin(fr.idleTimeout); err != nil {
		return nil, err
	}
	prefix, err := fr.reader.Peek(4)
	if err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(prefix))
	fr.reader.Discard(4)
	limit := min(maxFrameBytes, fr.memory.Max()/2)
	if loggingIn {
		limit = maxLoginBytes
	}
	if size > limit && size <= maxFrameBytes && !loggingIn {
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
		if _, err := fr.reader.Peek(1); err != nil {
			return nil, err
		}
	}
	return fr.readBody(int(size))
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
	for len(p) > 0 {
		n, err := io.ReadAtLeast(fr.reader, p, min(len(p), progressBytes))
		if err == nil && n >= progressBytes {
			err = fr.readWithin(ioTimeout)
		}
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// readWithin sets the read deadline; 0 means none. It checks for shutdown last,
// since it may just have replaced the deadline that shutdown set.
func (fr *frameReader) readWithin(d time.Duration) error {
	var deadline time.Time
	if d > 0 {
		deadline = time.Now().Add(d)
	}
	fr.socket.SetReadDeadline(deadline)
	return fr.draining.Err()
}

var errMemory error = &wire.Error{Code: wire.CodeBusy, Message: "no memory for the request", RetryAfter: 20 * time.Millisecond, Limit: wire.LimitMemory}

// charge waits until the memory budget has space for a frame.
func (fr *frameReader) charge(bytes int64, timeout time.Duration) error {
	for waited, step := time.Duration(0), admission.RetryAfter(errMemory); !fr.tryCharge(bytes); waited += step {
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
	fr.memory.Give(fr.charged)
	if large := largeBytes(fr.charged); large > 0 {
		fr.largeFrames.Give(large)
	}
	fr.charged = 0
}

// A frameWriter sends a connection's responses. The goroutine that reads requests lends it
// to respondToProduces while produce requests are unanswered.
type frameWriter struct {
	socket    net.Conn
	files     *fileSender // nil: no sendfile
	encoder   protocol.Encoder
	sentAhead int // zero bytes of the next response
}

// respond sends a response. records fill its Spliced fields, in order.
func (fw *frameWriter) respond(h protocol.Header, resp any, records ...*recordSet) error {
	const maxKeptBytes = 64 << 10
	fw.encoder.Response(h, resp)
	if fw.sentAhead > 0 && fw.encoder.Bytes[0] != 0 {
		return errBadProbe
	}
	err := fw.send(records)
	if cap(fw.encoder.Bytes) > maxKeptBytes {
		fw.encoder = protocol.Encoder{}
	}
	return err
}

// send writes the encoder's frame with a record set at each splice.
func (fw *frameWriter) send(sets []*recordSet) error {
	if slices.ContainsFunc(sets, func(s *recordSet) bool { return len(s.large) > 0 }) {
		fw.files.cork(true)
		defer fw.files.cork(false)
	}
	var queued net.Buffers
	out, from := progressWriter{fw.socket}, fw.sentAhead
	fw.sentAhead = 0
	for i, at := range fw.encoder.Splices {
		s := sets[i]
		queued, from = append(queued, fw.encoder.Bytes[from:at]), at
		if s.streamed {
			if err := out.writeAll(queued); err != nil {
				return err
			}
			queued = queued[:0]
			if err := s.sendStreamed(out); err != nil {
				return err
			}
		}
		sent := 0
		for i := range s.large {
			b := &s.large[i]
			if b.after > sent {
				queued, sent = append(queued, s.rest.B[sent:b.after]), b.after
			}
			queued = append(queued, b.header[:])
			if err := out.writeAll(queued); err != nil {
				return err
			}
			queued = queued[:0]
			if err := fw.sendFile(s.file.R, b.off, b.len); err != nil {
				return err
			}
		}
		if s.converted() > sent {
			queued = append(queued, s.rest.B[sent:])
		}
	}
	if from < len(fw.encoder.Bytes) {
		queued = append(queued, fw.encoder.Bytes[from:])
	}
	return out.writeAll(queued)
}

func (fw *frameWriter) sendFile(r io.ReaderAt, off, n int64) error {
	out := progressWriter{fw.socket}
	err := out.persist(func() (int64, error) {
		sent, err := fw.files.send(r.(systemFile).SysFd(), off, n)
		off, n = off+sent, n-sent
		return sent, err
	})
	runtime.KeepAlive(r)
	if err == nil && n > 0 {
		_, err = io.CopyN(out, io.NewSectionReader(r, off, n), n)
	}
	return err
}
