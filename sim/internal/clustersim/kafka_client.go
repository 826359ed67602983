package clustersim

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// listenForKafka gives every broker that starts later a Kafka listener.
func (c *cluster) listenForKafka() {
	c.configure = append(c.configure, func(config *broker.Config, env *broker.Env) {
		config.KafkaListen = address(config.Node, kafkaPort)
		if p, alone := env.Dial.(*process); alone {
			env.Dial = kafkaHost{process: p}
		}
	})
}

// A kafkaConn is a client's connection to a Kafka listener.
type kafkaConn struct {
	c        *cluster
	far      *conn
	server   *socket
	written  []byte        // by the server, of the next response
	calls    []*kafkaCall  // in flight, oldest first
	answered int           // leading calls whose responses the server has written
	closed   bool          // the client knows
	vanished bool          // with the client's machine, so the broker sees no end
	endedAt  time.Duration // when a running broker could first see its end, or never
}

// A kafkaCall is one request. decode runs when the broker writes the response, even if that
// never arrives. done runs at most once.
type kafkaCall struct {
	decode func(*kafkaReader)
	done   func(arrived bool)
}

// dialKafka returns nil if the broker refuses the connection.
func (c *cluster) dialKafka(to wire.NodeID) *kafkaConn {
	if to == wire.NoNode {
		return nil
	}
	far := c.net.newConn(nil, dial{clientHost, to, kafkaPort})
	if !far.accept() {
		return nil
	}
	k := &kafkaConn{c: c, far: far, server: &socket{owner: far.server}, endedAt: never}
	far.calls = append(far.calls, &exchange{done: func(*mem.Buf, error) { // after a reset
		k.hangUp()
		k.fail()
	}})
	far.server.Go(func() {
		end := kafkaServerEnd{k.server, k}
		far.server.serveKafka(end)
		end.Close()
	})
	return k
}

// send writes a request in a flexible version. call is nil if it gets no response.
func (k *kafkaConn) send(key, version int16, body kafkaWriter, call *kafkaCall) {
	frame := kafkaWriter{}.int32(0).int16(key).int16(version).int32(0).int16(-1).end()
	frame = append(frame, body...)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	if call != nil {
		k.calls = append(k.calls, call)
	}
	k.far.up.send(0, func() {
		if !k.far.broken && !k.server.ended {
			k.server.unread.Write(frame)
			k.server.owner.wake()
		}
	})
	k.c.After(kafkaTimeout, func() {
		if slices.Contains(k.calls, call) && !k.vanished {
			k.close()
		}
	})
}

func (k *kafkaConn) close() {
	k.far.up.send(0, k.far.Close)
	k.fail()
}

func (k *kafkaConn) fail() {
	if !k.closed {
		k.closed = true
		for _, call := range k.calls {
			call.done(false)
		}
	}
}

func (k *kafkaConn) hangUp() {
	if !k.server.owner.dead {
		k.endedAt = min(k.endedAt, k.c.Now.Mono)
		k.server.hangUp()
	}
}

// A kafkaServerEnd is the broker's socket of a kafkaConn.
type kafkaServerEnd struct {
	*socket
	k *kafkaConn
}

func (s kafkaServerEnd) Write(p []byte) (int, error) {
	k := s.k
	if s.closed || s.owner.dead || s.owner.diskStopped() {
		return 0, net.ErrClosed
	}
	k.written = append(k.written, p...)
	for len(k.written) >= 4 {
		size := 4 + int(binary.BigEndian.Uint32(k.written))
		if len(k.written) < size {
			break
		}
		k.respond(&kafkaReader{rest: k.written[:size]})
		k.written = k.written[size:]
	}
	return len(p), nil
}

// TryWrite lets the broker send without a background writer, unless the socket seems full.
func (s kafkaServerEnd) TryWrite(p []byte) (int, error) {
	if s.k.c.OneIn("full socket", 8) {
		return 0, nil
	}
	return s.Write(p)
}

// respond passes a response that the broker has written to the oldest call without one.
func (k *kafkaConn) respond(r *kafkaReader) {
	call := k.calls[k.answered]
	k.answered++
	r.take(8) // the length and the correlation id
	r.end()
	call.decode(r)
	if r.failed || len(r.rest) > 0 {
		k.c.Violate("node %d sent a malformed Kafka response", k.server.owner.id)
	}
	if !k.far.broken {
		k.far.down.send(0, func() {
			if !k.closed {
				k.calls = k.calls[1:]
				k.answered--
				call.done(true)
			}
		})
	}
}

func (s kafkaServerEnd) Close() error {
	if !s.closed {
		s.closed = true
		s.k.hangUp()
		s.k.far.reset()
	}
	return nil
}

// PeerClosed is for transport.PeerClosed.
func (s kafkaServerEnd) PeerClosed() bool { return s.ended }

// A kafkaWriter encodes the fields of a flexible version. It shares no code with the broker's codec.
type kafkaWriter []byte

func (w kafkaWriter) int8(n int8) kafkaWriter   { return append(w, byte(n)) }
func (w kafkaWriter) int16(n int16) kafkaWriter { return binary.BigEndian.AppendUint16(w, uint16(n)) }
func (w kafkaWriter) int32(n int32) kafkaWriter { return binary.BigEndian.AppendUint32(w, uint32(n)) }
func (w kafkaWriter) int64(n int64) kafkaWriter { return binary.BigEndian.AppendUint64(w, uint64(n)) }
func (w kafkaWriter) count(n int) kafkaWriter   { return binary.AppendUvarint(w, uint64(n+1)) }
func (w kafkaWriter) text(s string) kafkaWriter { return append(w.count(len(s)), s...) }
func (w kafkaWriter) null() kafkaWriter         { return w.count(-1) }

func (w kafkaWriter) uuid(id [16]byte) kafkaWriter { return append(w, id[:]...) }

// end closes a structure that has no tagged fields.
func (w kafkaWriter) end() kafkaWriter { return append(w, 0) }

func (w kafkaWriter) flag(on bool) kafkaWriter {
	if on {
		return w.int8(1)
	}
	return w.int8(0)
}

// A kafkaReader undoes kafkaWriter. After a failure it returns zeros.
type kafkaReader struct {
	rest   []byte
	failed bool
}

func (r *kafkaReader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.rest, r.failed = nil, true
		return make([]byte, 16)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *kafkaReader) int8() int8     { return int8(r.take(1)[0]) }
func (r *kafkaReader) int16() int16   { return int16(binary.BigEndian.Uint16(r.take(2))) }
func (r *kafkaReader) int32() int32   { return int32(binary.BigEndian.Uint32(r.take(4))) }
func (r *kafkaReader) int64() int64   { return int64(binary.BigEndian.Uint64(r.take(8))) }
func (r *kafkaReader) uuid() [16]byte { return [16]byte(r.take(16)) }
func (r *kafkaReader) count() int     { return max(r.uvarint()-1, 0) }
func (r *kafkaReader) bytes() []byte  { return r.take(r.count()) }

func (r *kafkaReader) uvarint() int {
	n, size := binary.Uvarint(r.rest)
	r.failed = r.failed || size == 0
	r.take(size)
	return int(n)
}

func (r *kafkaReader) varint() int {
	n := r.uvarint()
	return n>>1 ^ -(n & 1)
}

// end skips the tagged fields.
func (r *kafkaReader) end() {
	for range r.uvarint() {
		r.uvarint()
		r.take(r.uvarint())
	}
}

// A kafkaError is an error code with its message.
type kafkaError struct {
	code    int16
	message string
}

func (r *kafkaReader) error() kafkaError { return kafkaError{r.int16(), string(r.bytes())} }

// kafkaValues returns the values in uncompressed batches by offset, without those of markers.
func kafkaValues(data []byte) (map[wire.Offset]string, error) {
	const control = 1 << 5
	values, all := map[wire.Offset]string{}, kafkaReader{rest: data}
	for len(all.rest) > 0 {
		base := all.int64()
		b := kafkaReader{rest: all.take(int(all.int32()))}
		b.take(5) // the leader epoch and the magic
		if sum := uint32(b.int32()); sum != crc32.Checksum(b.rest, crc32.MakeTable(crc32.Castagnoli)) {
			return nil, errors.New("a Kafka batch has a wrong checksum")
		}
		attributes := b.int16()
		b.take(34) // up to the count
		for range b.int32() {
			r := kafkaReader{rest: b.take(b.varint())}
			r.int8()
			r.varint() // the time
			offset := wire.Offset(base) + wire.Offset(r.varint())
			r.take(max(r.varint(), 0)) // the key
			if value := r.take(max(r.varint(), 0)); attributes&control == 0 {
				values[offset] = string(value)
			}
			b.failed = b.failed || r.failed
		}
		if all.failed || b.failed || len(b.rest) > 0 {
			return nil, errors.New("a Kafka batch is malformed")
		}
	}
	return values, nil
}
