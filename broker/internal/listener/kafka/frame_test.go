package kafka

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/mem"
)

func TestFrameMemoryFollowsReceivedBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, socket := net.Pipe()
		c := NewServer(Config{Memory: mem.NewBudget(1 << 30)}).newConn(new(Listener), socket, new(auth.Conn)).in
		data := make([]byte, 3<<20+1)
		rand.NewChaCha8([32]byte{}).Read(data)
		// f announces size bytes, sends the first of them, and then stalls.
		f := func(size, sent, maxReserved int) {
			t.Helper()
			done := make(chan struct{})
			go func() {
				defer close(done)
				frame, err := c.readFrame(0, 0)
				if complete := sent == size; complete != (err == nil) || complete && !bytes.Equal(frame, data[:size]) {
					t.Errorf("%d of %d bytes: read %d, %v", sent, size, len(frame), err)
				}
			}()
			client.Write(append(binary.BigEndian.AppendUint32(nil, uint32(size)), data[:sent]...))
			synctest.Wait()
			reserved := c.memory.Used()
			<-done
			if c.releaseFrame(); reserved < int64(sent) || reserved > int64(maxReserved) || c.memory.Used() != 0 {
				t.Errorf("%d of %d bytes: %d reserved, %d never released", sent, size, reserved, c.memory.Used())
			}
		}
		f(maxFrameBytes, 0, 0)
		f(maxFrameBytes, 1, 64<<10)
		f(maxFrameBytes, 100_000, 800_000)
		f(0, 0, 0)
		f(len(data), len(data), len(data))
		f(maxFrameBytes, 0, 0)
		f(maxFrameBytes, 1, 2<<20)
	})
}
