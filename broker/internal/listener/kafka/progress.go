package kafka

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"time"
)

const (
	// ioTimeout is how long a request or a response may make no progress.
	ioTimeout = 30 * time.Second
	// progressBytes is the least progress of a request, and of a response over TLS.
	progressBytes = 64 << 10
)

// A progressWriter writes to a socket for as long as the client keeps reading.
type progressWriter struct{ socket net.Conn }

func (w progressWriter) Write(p []byte) (int, error) {
	if err := w.writeAll(net.Buffers{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// writeAll changes the elements of bufs.
func (w progressWriter) writeAll(bufs net.Buffers) error {
	if _, secure := w.socket.(*tls.Conn); !secure {
		return w.persist(func() (int64, error) { return bufs.WriteTo(w.socket) })
	}
	for _, buf := range bufs { // a TLS connection is unusable after a timeout
		for chunk := range slices.Chunk(buf, progressBytes) {
			w.socket.SetWriteDeadline(time.Now().Add(ioTimeout))
			if _, err := w.socket.Write(chunk); err != nil {
				return err
			}
		}
	}
	return nil
}

// persist calls writeRest again after each timeout before which it wrote something.
func (w progressWriter) persist(writeRest func() (int64, error)) error {
	for {
		w.socket.SetWriteDeadline(time.Now().Add(ioTimeout))
		if n, err := writeRest(); n == 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
	}
}
