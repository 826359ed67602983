package kafka

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

const (
	// The memory for decoding and encoding is reused only up to these sizes of a message.
	maxKeptBytes      = 64 << 10
	maxKeptPartitions = 1024

	// maxJoinedBytes is the size up to which the many parts of a response are copied into one.
	maxJoinedBytes = 64 << 10
)

// A frameWriter sends the responses to all requests but Produce. It belongs to the
// connection's goroutine, which uses it only while the pipeline is empty.
type frameWriter struct {
	socket  *transport.Socket
	gate    *transport.Gate
	buffers *mem.Pool
	errors  *errorCounts
	encoder protocol.Encoder
	parts   [][]byte // of the next write
	bytes   int      // in parts
	failed  bool     // a response could not be sent
}

// respond sends a response. records fill its Spliced fields, in order.
func (fw *frameWriter) respond(h protocol.Header, resp any, records ...*recordSet) error {
	if err := fw.gate.Wait(); err != nil {
		return err
	}
	fw.encoder.Response(h, resp)
	fw.errors.add(h.Key, fw.encoder.Errors...)
	defer trimEncoder(&fw.encoder)
	err := fw.send(records)
	fw.failed = err != nil
	return err
}

func trimEncoder(e *protocol.Encoder) {
	if cap(e.Bytes) > maxKeptBytes {
		*e = protocol.Encoder{}
	}
}

// send writes the encoder's frame with a record set at each splice.
func (fw *frameWriter) send(sets []*recordSet) error {
	if slices.ContainsFunc(sets, func(s *recordSet) bool { return len(s.large) > 0 }) {
		fw.socket.Cork(true)
		defer fw.socket.Cork(false)
	}
	from := 0
	for i, at := range fw.encoder.Splices {
		fw.add(fw.encoder.Bytes[from:at])
		from = at
		if err := fw.addRecords(sets[i]); err != nil {
			return err
		}
	}
	fw.add(fw.encoder.Bytes[from:])
	return fw.flush()
}

// addRecords writes only if some of s is not in memory.
func (fw *frameWriter) addRecords(s *recordSet) error {
	if s.streamed {
		if err := fw.flush(); err != nil {
			return err
		}
		return s.sendStreamed(fw.socket)
	}
	from := 0
	for i := range s.large {
		b := &s.large[i]
		fw.add(s.converted[from:b.after])
		from = b.after
		fw.add(b.header[:])
		if err := fw.flush(); err != nil {
			return err
		}
		if err := fw.socket.WriteFile(wire.FileRange{R: s.file.R, Off: b.off, Len: b.len}); err != nil {
			return err
		}
	}
	fw.add(s.converted[from:])
	return nil
}

func (fw *frameWriter) add(part []byte) {
	if len(part) > 0 {
		fw.parts = append(fw.parts, part)
		fw.bytes += len(part)
	}
}

func (fw *frameWriter) flush() error {
	parts := fw.parts
	if len(parts) > transport.MaxParts && fw.bytes <= maxJoinedBytes {
		joined := fw.buffers.Get(fw.bytes)
		defer joined.Release()
		at := 0
		for _, part := range parts {
			at += copy(joined.B[at:], part)
		}
		parts = append(parts[:0], joined.B)
	}
	err := fw.socket.WriteAll(parts)
	clear(fw.parts)
	fw.parts, fw.bytes = fw.parts[:0], 0
	if cap(fw.parts) > 2*maxKeptPartitions {
		fw.parts = nil
	}
	return err
}
