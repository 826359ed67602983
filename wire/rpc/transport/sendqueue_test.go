package transport

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestResponsesOfOneRoundShareAWrite(t *testing.T) {
	c := &sinkConn{space: 100}
	q := newTestQueue(t, c)
	if !q.TryAcquire() || q.TryAcquire() {
		t.Fatal("want exactly one writer")
	}
	for _, s := range []string{"a", "b", "c"} {
		if acquired, _ := q.Push(Message{Head: q.buf(s), Responses: 1}); acquired {
			t.Fatal("a second writer")
		}
	}
	q.Flush()
	if string(c.got) != "abc" || c.writes != 1 || q.responses != 3 || q.stats.Writers.Load() != 0 {
		t.Errorf("%q in %d writes, %d responses, %d goroutines", c.got, c.writes, q.responses, q.stats.Writers.Load())
	}
	if !q.TryAcquire() {
		t.Error("Flush kept the writer role")
	}
}

// TestBackgroundWriterResumes fills the socket at each byte.
func TestBackgroundWriterResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for space := range 7 {
			c, done := &sinkConn{space: space}, 0
			q := newTestQueue(t, c)
			q.Push(Message{Head: q.buf("ab")})
			q.Push(Message{Head: q.buf("cd"), Files: []wire.FileRange{{R: strings.NewReader("-ef-"), Off: 1, Len: 2, Done: func() { done++ }}}})
			q.Push(Message{Head: q.buf("g")})
			q.Flush()
			synctest.Wait()
			if string(c.got) != "abcdefg" || done != 1 || q.stats.Writers.Load() != 1 || !q.TryAcquire() {
				t.Errorf("space for %d: %q, Done ran %d times, %d goroutines", space, c.got, done, q.stats.Writers.Load())
			}
		}
	})
}

// TestTicketsAfterFailure breaks the connection at each byte of three requests.
func TestTicketsAfterFailure(t *testing.T) {
	for sent := range 9 {
		q := newTestQueue(t, &sinkConn{space: sent, err: io.ErrClosedPipe})
		var tickets [3]Ticket
		for i := range tickets {
			q.Push(Message{Head: q.buf("ab"), Tail: []*mem.Buf{q.buf("c")}, Ticket: &tickets[i]})
		}
		q.Flush()
		for i := range tickets {
			if got := tickets[i].Started(); got != (sent > 3*i) {
				t.Errorf("%d bytes sent: request %d started: %v", sent, i, got)
			}
		}
		if _, err := q.Push(Message{Head: q.buf("late")}); err != io.ErrClosedPipe || len(q.failures) != 1 {
			t.Errorf("%d bytes sent: push: %v, failures %v", sent, err, q.failures)
		}
	}
}

// TestHasRange covers the choice of MSG_MORE. If it were set with nothing to follow,
// the socket would hold the response back.
func TestHasRange(t *testing.T) {
	f := func(want bool, lens ...int64) {
		t.Helper()
		p := Message{}
		for _, n := range lens {
			p.Files = append(p.Files, wire.FileRange{Len: n})
		}
		if p.hasRange() != want {
			t.Errorf("ranges of %v bytes: %v", lens, !want)
		}
	}

	f(false)
	f(false, 0)
	f(false, 0, 0)
	f(true, 1)
	f(true, 0, 0, 7)
	f(true, 7, 0)
}

func TestCoalesce(t *testing.T) {
	pool := mem.NewPool("join")
	response := func(n int) Message { return Message{Head: pool.Get(n), Responses: 1} }
	first := func(n, room int) Message {
		p := response(room)
		p.Head.B = p.Head.B[:n]
		return p
	}
	f := func(last, next Message, want bool) {
		t.Helper()
		o := SendQueue{queue: []Message{last}}
		n := len(last.Head.B) + len(next.Head.B)
		if o.coalesce(&next) != want {
			t.Errorf("joined: %v", !want)
		}
		if p := o.queue[0]; want && (len(p.Head.B) != n || p.Responses != 2) {
			t.Errorf("%d bytes, %d calls after a join", len(p.Head.B), p.Responses)
		}
		if !want {
			next.Head.Release()
		}
		o.queue[0].Head.Release()
		if s := pool.Stats(); s.Live != 0 {
			t.Errorf("%d buffers out", s.Live)
		}
	}

	f(first(50, maxCoalesce), response(50), true)
	f(first(maxCoalesce-50, maxCoalesce), response(50), true)
	f(first(maxCoalesce-50, maxCoalesce), response(51), false)
	f(first(50, 4*maxCoalesce), response(maxCoalesce), true)
	f(first(50, 4*maxCoalesce), response(maxCoalesce+1), false)
	with := first(50, maxCoalesce)
	with.Files = []wire.FileRange{{Len: 1}}
	f(with, response(50), false) // its ranges come first
	with = response(50)
	with.Files = []wire.FileRange{{Len: 1}}
	f(first(50, maxCoalesce), with, false)
	with = response(50)
	with.Ticket = &Ticket{}
	f(first(50, maxCoalesce), with, false) // a request is counted by itself
}

func TestGateHoldsResponsesAndDropsThemIfItFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &sinkConn{space: 100}
		q := newTestQueue(t, c)
		q.Gate = new(Gate)
		var latches []*Latch
		for _, s := range []string{"a", "b"} {
			latches = append(latches, NewLatch())
			q.Gate.Hold(latches[len(latches)-1])
			if acquired, _ := q.Push(Message{Head: q.buf(s)}); acquired {
				q.Flush()
			}
		}
		want := func(sent string) {
			t.Helper()
			synctest.Wait()
			if string(c.got) != sent {
				t.Fatalf("%q is sent, want %q", c.got, sent)
			}
		}
		want("")
		latches[0].Release()
		want("a")
		q.Gate.Fail(io.ErrClosedPipe)
		latches[1].Release()
		want("a")
		if _, err := q.Push(Message{Head: q.buf("c")}); err != io.ErrClosedPipe {
			t.Fatalf("a later push returns %v", err)
		}
	})
}
