package transport

import (
	"errors"
	"io"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Message is one outgoing frame: Head, then Tail, then Files. A SendQueue may
// coalesce several small responses into one Message.
type Message struct {
	Head  *mem.Buf
	Tail  []*mem.Buf       // only in a request
	Files []wire.FileRange // only in a response

	// Set in a response.
	Responses  int           // frames in the message
	ReadyAt    time.Duration // when the first timed one was ready, by the server's clock; 0: none is timed
	FilesOwner Releaser      // owns the array of Files; may be nil

	// Set in a request.
	Ticket *Ticket
	ID     uint32 // differs from Ticket.ID once the ticket serves a later request
	OneWay bool   // no response will come
}

// A Releaser is a reference that a Message holds until it is sent or dropped.
type Releaser interface{ Release() }

// Release frees what m holds. After a push the queue does that.
func (m *Message) Release() {
	m.Head.Release()
	for _, b := range m.Tail {
		b.Release()
	}
	for i := range m.Files {
		m.Files[i].Release()
	}
	if m.FilesOwner != nil {
		m.FilesOwner.Release()
	}
	*m = Message{}
}

// buffer returns the i-th buffer, counting Head as 0.
func (m *Message) buffer(i int) []byte {
	if i == 0 {
		return m.Head.B
	}
	return m.Tail[i-1].B
}

// hasRange reports whether any file bytes follow the buffers.
func (m *Message) hasRange() bool {
	for i := range m.Files {
		if m.Files[i].Len > 0 {
			return true
		}
	}
	return false
}

// A Ticket records whether a request may have reached the peer, which decides if it
// is safe to retry. The connection's mutex guards it.
type Ticket struct {
	id      uint32
	started bool
}

// Reset assigns the ticket to a new request.
func (t *Ticket) Reset(id uint32) { *t = Ticket{id: id} }

// ID returns the id given to Reset.
func (t *Ticket) ID() uint32 { return t.id }

// Started reports whether any byte of the request may have been sent.
func (t *Ticket) Started() bool { return t.started }

// errShortRange says that a file range ended before its length. The frame has
// promised that length already, so the connection must end: padding would be
// taken for data.
var errShortRange = errors.New("file range ends early")

// readRange fills p from position off within f.
func readRange(f *wire.FileRange, off int64, p []byte) error {
	n, err := f.R.ReadAt(p, f.Off+off)
	switch {
	case n == len(p):
		return nil
	case err == nil || err == io.EOF:
		return errShortRange
	}
	return err
}
