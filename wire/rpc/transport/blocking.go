package transport

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/teralog/teralog/wire"
)

// These writes are for a goroutine that sends a response itself, while the socket's
// SendQueue is empty. They wait for as long as the peer keeps reading.

// maxIovecs is the system's limit on the buffers of one write.
const maxIovecs = 1024

// Write sends all of p.
func (s *Socket) Write(p []byte) (int, error) {
	if err := s.WriteAll([][]byte{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteAll sends bufs, and changes their elements.
func (s *Socket) WriteAll(bufs [][]byte) error {
	for bufs = skipBytes(bufs, 0); len(bufs) > 0; {
		n, err := s.persist(func(block bool) (int, error) {
			return s.write(bufs[:min(len(bufs), maxIovecs)], false, block)
		})
		if err != nil {
			return err
		}
		bufs = skipBytes(bufs, n)
	}
	return nil
}

// skipBytes removes n bytes from the front of bufs, and then any empty buffers.
func skipBytes(bufs [][]byte, n int) [][]byte {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if n > 0 {
		bufs[0] = bufs[0][n:]
	}
	return bufs
}

// CanSendfile reports whether WriteFile can avoid a copy.
func (s *Socket) CanSendfile() bool { return s.raw != nil }

// WriteFile sends f. It does not call f.Done.
func (s *Socket) WriteFile(f wire.FileRange) error {
	for sent, supported := int64(0), true; sent < f.Len; {
		left := f.Len - sent
		n, err := s.persist(func(block bool) (n int, err error) {
			n, supported, _, err = s.sendFile(&f, sent, int(left), block)
			return n, err
		})
		switch {
		case err != nil:
			return err
		case !supported:
			_, err = io.CopyN(s, io.NewSectionReader(f.R, f.Off+sent, left), left)
			return err
		case n == 0:
			return errShortRange
		}
		sent += int64(n)
	}
	return nil
}

// persist makes a blocking write, whose timeout counts only if the peer has taken nothing.
// The system wakes a writer once a third of the buffer is free, which takes a slow peer longer.
func (s *Socket) persist(write func(block bool) (int, error)) (int, error) {
	n, err := write(true)
	if s.tls != nil || !errors.Is(err, os.ErrDeadlineExceeded) { // TLS has dropped its ciphertext
		return n, err
	}
	s.SetWriteDeadline(time.Time{})
	if n == 0 {
		n, _ = write(false) // if this fails too, the timeout is the cause to report
	}
	if n == 0 {
		return 0, err
	}
	return n, nil
}
