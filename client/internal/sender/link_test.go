package sender

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// claimed adds two records, of which the second closes a batch, and returns its request.
func claimed(t *testing.T, s *Sender, done callbackFunc) *request {
	t.Helper()
	for i := range 2 {
		req, _, err := s.accept(t.Context(), pinned(0, 600), done, acceptWait)
		if err != nil || (req != nil) != (i == 1) {
			t.Fatalf("record %d: request %v, %v", i, req != nil, err)
		}
		if req != nil {
			return req
		}
	}
	return nil
}

func TestRecordAddedDuringClaimIsSent(t *testing.T) {
	f := func(cut bool) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			s := b.sender(t, Config{BatchBytes: 1 << 10, Linger: 30 * time.Millisecond})
			warm(t, s)
			var acked atomic.Int32
			done := func(_ Ack, err error) {
				if err != nil {
					t.Error(err)
				}
				acked.Add(1)
			}
			req := claimed(t, s, done)
			synctest.Wait()
			enqueue(t, s, pinned(1, 1), done)
			if cut {
				b.net.Cut(fakeAddr)
			}
			l := req.link
			req.send()
			synctest.Wait() // the response has arrived, and the goroutine has seen the claim
			if next := l.endSend(true); next != nil {
				t.Fatal("there is nothing to claim yet")
			}
			time.Sleep(time.Second)
			if n := acked.Load(); n != 3 {
				t.Fatalf("%d of 3 records were sent within a second", n)
			}
		})
	}

	f(false)
	f(true)
}

func TestNothingOvertakesClaimedRequest(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 10, BufferBytes: 8 << 10, Linger: time.Hour})
		warm(t, s)
		req := claimed(t, s, nil)
		before := b.count()
		for range 5 {
			enqueue(t, s, pinned(0, 600), nil)
		}
		synctest.Wait()
		if n := b.count() - before; n != 0 {
			t.Errorf("%d requests overtook one", n)
		}
		req.sendClaimed()
		flushAll(t, s)
		if end := len(b.records("t", 0)); end != 7 {
			t.Errorf("%d of 7 records were written", end)
		}
	})
}

func TestRoundTripKeepsOrder(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{})
		warm(t, s)
		req, alone, err := s.accept(t.Context(), pinned(0, 1), nil, acceptDirect)
		if err != nil || !alone {
			t.Fatal(req, alone, err)
		}
		acked := 0
		enqueue(t, s, pinned(0, 1), func(Ack, error) { acked++ })
		time.Sleep(time.Second)
		if n := b.count(); n != 1 {
			t.Errorf("%d requests overtook one", n-1)
		}
		req.roundTrip(t.Context())
		time.Sleep(time.Second)
		synctest.Wait()
		if n := b.count(); n != 3 || acked != 1 {
			t.Errorf("%d requests were sent, want 3; %d records acknowledged", n, acked)
		}

		s.mu.Lock()
		l := s.topics["t"].queues[0].link
		l.sending = true
		s.mu.Unlock()
		if _, alone, err = s.accept(t.Context(), pinned(0, 1), nil, acceptDirect); err != nil || alone {
			t.Errorf("overtakes a request being sent: %v, %v", alone, err)
		}
		l.endSend(false)
		flushAll(t, s)
	})
}

func TestEndSendLeavesRestToGoroutine(t *testing.T) {
	f := func(more bool) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			s := b.sender(t, Config{BatchBytes: 1 << 10, BufferBytes: 8 << 10, Linger: time.Hour})
			warm(t, s)
			req := claimed(t, s, nil)
			l := req.link
			req.send()
			for range 5 {
				enqueue(t, s, pinned(0, 600), nil)
			}
			synctest.Wait()
			next := l.endSend(more)
			if (next != nil) != more {
				t.Fatalf("another request: %v, want %v", next != nil, more)
			}
			if next != nil {
				next.sendClaimed()
			}
			synctest.Wait()
			if n := b.count(); n != 3 {
				t.Errorf("%d requests were sent, want 3", n)
			}
		})
	}

	f(true)
	f(false)
}

// A busyDialer calls meanwhile before each write of sendClaimed.
type busyDialer struct {
	wire.Dialer
	meanwhile func()
}

type busyConn struct {
	net.Conn
	d *busyDialer
}

func (d *busyDialer) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	c, err := d.Dialer.DialContext(ctx, network, addr)
	return &busyConn{c, d}, err
}

func (c *busyConn) TryWrite(p []byte) (int, error) {
	if onStack("sendClaimed") {
		c.d.meanwhile()
	}
	return c.Conn.(interface{ TryWrite([]byte) (int, error) }).TryWrite(p)
}

func TestSendClaimedIsBounded(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		d := &busyDialer{Dialer: b.net}
		b.dialer = d
		s := b.sender(t, Config{BatchBytes: 1 << 10, Linger: time.Hour})
		warm(t, s)
		sent := 0
		d.meanwhile = func() {
			if sent++; sent > 3*MaxInFlight {
				return
			}
			for range 3 {
				if err := s.Enqueue(t.Context(), pinned(0, 600), nil, false); err != nil {
					t.Error(err)
				}
			}
			synctest.Wait()
		}
		claimed(t, s, nil).sendClaimed()
		if sent != MaxInFlight {
			t.Errorf("%d requests were sent, want %d", sent, MaxInFlight)
		}
		flushAll(t, s)
	})
}

func TestLeaderMovesDuringRequest(t *testing.T) {
	f := func(o Config, code wire.Code) {
		t.Helper()
		bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
			s := b.sender(t, o)
			add := func(done callbackFunc) {
				t.Helper()
				enqueue(t, s, pinned(0, 1), done)
				synctest.Wait()
			}
			add(nil)
			var held *rpc.Call
			b.intercept(func(c *rpc.Call) bool {
				if held == nil {
					held = c
					return true
				}
				return false
			})
			var acked atomic.Int32
			done := func(_ Ack, err error) {
				if err != nil {
					t.Error(err)
				}
				acked.Add(1)
			}
			add(done)
			b.mu.Lock()
			b.leader = 2
			b.mu.Unlock()
			s.mu.Lock()
			s.metadata.wanted = true
			s.mu.Unlock()
			s.wakeUp()
			synctest.Wait()
			add(done)
			if code == wire.CodeOK {
				b.ServeCall(held)
			} else {
				held.Reply(&wire.ProduceResponse{Results: []wire.ProduceResult{{Code: code}}})
			}
			time.Sleep(time.Second)
			if n := acked.Load(); n != 2 {
				t.Fatalf("%d of 2 records were sent within a second", n)
			}
		})
	}

	f(Config{}, wire.CodeNotLeader)
	f(Config{NotIdempotent: true}, wire.CodeNotLeader)
	f(Config{NotIdempotent: true}, wire.CodeOK)
}

// A dialSpy counts the dials inside sendClaimed.
type dialSpy struct {
	wire.Dialer
	sent atomic.Int32
}

func (d *dialSpy) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	if onStack("sendClaimed") {
		d.sent.Add(1)
	}
	return d.Dialer.DialContext(ctx, network, addr)
}

func TestSendClaimedNeverDials(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		d := &dialSpy{Dialer: b.net}
		b.dialer = d
		s := b.sender(t, Config{BatchBytes: 1 << 10, Linger: time.Hour})
		warm(t, s)
		req := claimed(t, s, nil)
		req.link.conn().Close()
		req.sendClaimed()
		if n := d.sent.Load(); n != 0 {
			t.Errorf("%d dials inside sendClaimed", n)
		}
		flushAll(t, s)
	})
}

func TestCloseWaitsForClaimedRequest(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 10, Linger: time.Hour})
		warm(t, s)
		reported := 0
		req := claimed(t, s, func(_ Ack, err error) {
			if reported++; err == nil || onStack("sendClaimed") {
				t.Errorf("%v; inside sendClaimed: %v", err, onStack("sendClaimed"))
			}
		})
		closed := make(chan struct{})
		go func() { defer close(closed); s.Close() }()
		synctest.Wait()
		select {
		case <-closed:
			t.Fatal("closed with a request in a caller's hands")
		default:
		}
		req.sendClaimed()
		<-closed
		if reported != 2 {
			t.Errorf("%d of 2 records were reported", reported)
		}
	})
}
