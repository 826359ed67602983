package transport

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

// A scriptConn delivers script, at most step bytes per read.
type scriptConn struct {
	net.Conn
	script []byte
	step   int
}

func (c *scriptConn) Read(p []byte) (int, error) {
	if len(c.script) == 0 {
		return 0, io.EOF
	}
	n := copy(p, c.script[:min(c.step, len(c.script))])
	c.script = c.script[n:]
	return n, nil
}

// A sinkConn accepts space bytes without blocking. After that it fails with err or,
// without one, takes only blocking writes.
type sinkConn struct {
	net.Conn
	space  int
	err    error
	got    []byte
	writes int
}

func (c *sinkConn) TryWrite(p []byte) (int, error) {
	if c.space == 0 {
		return 0, c.err
	}
	n := min(len(p), c.space)
	c.space -= n
	return c.Write(p[:n])
}

func (c *sinkConn) Write(p []byte) (int, error) {
	c.got = append(c.got, p...)
	c.writes++
	return len(p), nil
}

func (c *sinkConn) SetWriteDeadline(time.Time) error { return nil }

// A testQueue is a SendQueue and its Observer.
type testQueue struct {
	SendQueue
	pool      *mem.Pool
	stats     Stats
	responses int
	failures  []error
}

// newTestQueue returns a queue on c, and checks for leaked buffers at the test's end.
func newTestQueue(t *testing.T, c net.Conn) *testQueue {
	q := &testQueue{pool: mem.NewPool("test")}
	q.Init(NewSocket(c, time.Minute), new(sync.Mutex), q.pool, q, &q.stats)
	t.Cleanup(func() {
		if n := q.pool.Stats().Live; n != 0 {
			t.Errorf("%d buffers were not released", n)
		}
	})
	return q
}

func (q *testQueue) Sent(m *Message)      { q.responses += m.Responses }
func (q *testQueue) SendFailed(err error) { q.failures = append(q.failures, err) }

func (q *testQueue) buf(s string) *mem.Buf {
	b := q.pool.Get(100)
	b.B = append(b.B[:0], s...)
	return b
}
