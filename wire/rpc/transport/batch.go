package transport

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// MaxParts bounds the buffers that one write gathers.
	MaxParts = 8
	// maxSendfile bounds the bytes of one sendfile call, so that a bulk reader does
	// not hold a CPU for long.
	maxSendfile = 1 << 20
	// CopyBytes is the same bound for a file range that is copied through memory.
	CopyBytes = 256 << 10
	// MaxInline is the largest file range that Flush sends itself, which delays its
	// caller no longer than a copy would. Responders ensure that ranges are cached.
	MaxInline = 64 << 10
	// SlowTransfer is how long a transfer must have lasted for its link to count as slow.
	SlowTransfer = time.Second
)

// A batch holds the messages that the writer has taken from a SendQueue, and turns
// them into writes. It can stop at any byte and resume on another goroutine. Only
// the writer uses it, so it has no lock.
type batch struct {
	sock     *Socket
	pool     *mem.Pool
	observer Observer
	stats    *Stats

	messages []Message
	next     int   // the first message not completely sent
	buffer   int   // its buffers that are sent
	off      int   // bytes sent of the next buffer
	file     int   // its file ranges that are sent
	fileOff  int64 // bytes sent of the next range

	one     [1][]byte // scratch for a write of one buffer
	several [][]byte  // for a write of more; allocated on first use

	progressed atomic.Pointer[time.Time] // see SendQueue.Progressed
}

// swap starts on new messages, and returns the array of the sent ones for reuse.
func (b *batch) swap(messages []Message) (empty []Message) {
	empty = b.messages[:0]
	b.messages, b.next = messages, 0
	return empty
}

// unsent returns the messages that are not completely sent.
func (b *batch) unsent() []Message { return b.messages[b.next:] }

// untouched returns the messages of which certainly no byte was sent.
func (b *batch) untouched() []Message {
	switch {
	case b.sock.tls != nil && b.sock.tls.partlySent:
		return nil // more was sent than TLS has reported
	case b.buffer > 0 || b.off > 0:
		return b.unsent()[1:]
	}
	return b.unsent()
}

// send sends all messages. Without block it may stop early, with ok false.
func (b *batch) send(block bool) (ok bool, err error) {
	var began time.Time
	if block {
		began = time.Now()
	}
	for b.next < len(b.messages) {
		m := &b.messages[b.next]
		switch {
		case b.buffer <= len(m.Tail):
			n, err := b.sendBuffers(block)
			if err != nil || n == 0 {
				return false, err
			}
			if block && time.Since(began) >= SlowTransfer {
				b.progressed.Store(new(time.Now()))
			}
		case b.file < len(m.Files):
			if ok, err := b.sendRange(&m.Files[b.file], block); err != nil || !ok {
				return false, err
			}
		default:
			b.finish(m)
		}
	}
	return true, nil
}

// sendBuffers makes one write of buffers, up to the first message with file ranges.
func (b *batch) sendBuffers(block bool) (int, error) {
	parts, more := b.one[:0], false
	if len(b.messages)-b.next > 1 || b.buffer < len(b.messages[b.next].Tail) {
		if b.several == nil {
			b.several = make([][]byte, 0, MaxParts)
		}
		parts = b.several
	}
	buffer, off := b.buffer, b.off
	for i := b.next; i < len(b.messages) && !more; i++ {
		m := &b.messages[i]
		for ; buffer <= len(m.Tail) && len(parts) < MaxParts; buffer++ {
			parts = append(parts, m.buffer(buffer)[off:])
			off = 0
		}
		if len(parts) == MaxParts {
			break
		}
		buffer, more = 0, m.hasRange()
		if len(m.Files) > 0 && !more {
			break // its ranges are empty; finish them in order
		}
	}
	sent, err := b.sock.write(parts, more, block)
	clear(parts)
	b.stats.BufferBytes.Add(int64(sent))
	b.advance(sent)
	return sent, err
}

// advance moves past n bytes of buffers, and finishes the messages that they complete.
func (b *batch) advance(n int) {
	for n > 0 {
		m := &b.messages[b.next]
		step := min(n, len(m.buffer(b.buffer))-b.off)
		b.off += step
		n -= step
		if b.off < len(m.buffer(b.buffer)) {
			return
		}
		b.buffer, b.off = b.buffer+1, 0
		if b.buffer > len(m.Tail) && len(m.Files) == 0 {
			b.finish(m)
		}
	}
}

// sendRange sends the next part of f, or moves past f if it is sent. ok is false if
// that would block and block is false.
func (b *batch) sendRange(f *wire.FileRange, block bool) (ok bool, err error) {
	left := f.Len - b.fileOff
	if left <= 0 {
		b.file, b.fileOff = b.file+1, 0
		f.Release()
		return true, nil
	}
	if !block && left > MaxInline {
		return false, nil
	}
	n, ok, wait, err := b.sock.sendFile(f, b.fileOff, int(min(left, maxSendfile)), block)
	switch {
	case ok:
		b.stats.SendfileBytes.Add(int64(n))
	case b.sock.tls != nil:
		n, err = b.sock.tls.writeRange(f, b.fileOff, left, block)
		b.stats.CopiedBytes.Add(int64(n))
		wait = n == 0 && err == nil
	case block:
		n, err = b.copyRange(f, int(min(left, CopyBytes)))
	default:
		wait = true
	}
	if wait {
		return false, nil
	}
	if n == 0 && err == nil {
		err = errShortRange
	}
	if err != nil {
		return false, fmt.Errorf("%d bytes at offset %d, %d sent: %w", f.Len, f.Off, b.fileOff, err)
	}
	b.fileOff += int64(n)
	return true, nil
}

// copyRange sends the next n bytes of f through memory.
func (b *batch) copyRange(f *wire.FileRange, n int) (int, error) {
	buf := b.pool.Get(n)
	defer buf.Release()
	if err := readRange(f, b.fileOff, buf.B); err != nil {
		return 0, err
	}
	for sent := 0; sent < n; {
		b.one[0] = buf.B[sent:]
		written, err := b.sock.write(b.one[:], false, true)
		b.one[0] = nil
		b.stats.CopiedBytes.Add(int64(written))
		if err != nil {
			return 0, err
		}
		sent += written
	}
	return n, nil
}

// finish reports and releases the first unsent message, which is now sent.
func (b *batch) finish(m *Message) {
	b.observer.Sent(m)
	m.Release()
	b.next++
	b.buffer, b.off, b.file, b.fileOff = 0, 0, 0, 0
}

// release drops the unsent messages.
func (b *batch) release() {
	for i := range b.messages[b.next:] {
		b.messages[b.next+i].Release()
	}
	b.messages, b.next = nil, 0
}
