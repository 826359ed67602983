package testenv

import (
	"net"
	"slices"
	"time"
)

// SlowBytesPerSecond is the bandwidth of a SlowConn in each direction.
const SlowBytesPerSecond = 16 << 10

// A SlowConn is a connection with little bandwidth, for tests in a synctest bubble.
type SlowConn struct{ net.Conn }

func (c SlowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), SlowBytesPerSecond)])
	travel(n)
	return n, err
}

func (c SlowConn) Write(p []byte) (written int, _ error) {
	for chunk := range slices.Chunk(p, SlowBytesPerSecond) {
		travel(len(chunk))
		n, err := c.Conn.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func travel(bytes int) { time.Sleep(time.Duration(bytes) * time.Second / SlowBytesPerSecond) }
