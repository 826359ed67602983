package pending

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var at, want = logtest.At, logtest.Want

// TestAcks pushes writes named a, b, … and checks which are acknowledged.
func TestAcks(t *testing.T) {
	type write struct {
		end     wire.Offset
		written int64
		all     bool
	}
	f := func(s flush.Policy, flushed, committed wire.Offset, ws []write, want string) {
		t.Helper()
		state := flush.NewState(s, 0, flushed)
		got := ""
		q := NewAcks(8, nil)
		for i, w := range ws {
			q.Push(Ack{End: w.end, Written: w.written, All: w.all, Done: func(storage.Appended, error) { got += string(rune('a' + i)) }})
		}
		q.Complete(&state, committed, at(0))
		if got != want {
			t.Fatalf("completed %q, want %q", got, want)
		}
		q.Fail(errors.New("gone"))
		if len(got) != len(ws) {
			t.Fatalf("completed %q in the end, want all %d", got, len(ws))
		}
	}

	async, sync := flush.Policy{}, flush.Policy{Mode: flush.Sync}
	f(async, 0, 3, []write{{1, 10, false}, {2, 20, true}, {3, 30, false}}, "abc")
	f(async, 0, 1, []write{{1, 10, true}, {2, 20, true}, {3, 30, false}}, "a") // the order is kept
	f(sync, 0, 0, []write{{1, 10, false}, {2, 20, true}}, "")
	f(sync, 3, 3, []write{{1, 10, false}, {2, 20, true}, {3, 30, true}}, "abc")
	f(sync, 0, 0, []write{{3, 30, false}, {1, 10, false}}, "") // a duplicate of an old batch keeps its place
	f(flush.Policy{Mode: flush.Interval, Bytes: 20}, 0, 3, []write{{1, 10, false}, {2, 20, true}, {3, 30, true}}, "ab")
}

// TestAcksStayAscending pushes a duplicate whose original is far below.
func TestAcksStayAscending(t *testing.T) {
	q := NewAcks(8, nil)
	for _, end := range []wire.Offset{5, 9, 2, 9, 12} {
		q.Push(Ack{End: end, Written: int64(end) * 10})
	}
	var ends []wire.Offset
	for i := range q.ring.Len() {
		a := q.ring.At(i)
		if a.Written != int64(a.End)*10 {
			t.Fatalf("ack %d: offset %d with byte %d", i, a.End, a.Written)
		}
		ends = append(ends, a.End)
	}
	if want := []wire.Offset{5, 9, 9, 9, 12}; !slices.Equal(ends, want) {
		t.Fatalf("ends %v, want %v", ends, want)
	}
}

// TestAcksPanicOnce lets a callback panic: it is not called again.
func TestAcksPanicOnce(t *testing.T) {
	got := ""
	q := NewAcks(8, nil)
	q.Push(Ack{Done: func(storage.Appended, error) { got += "a"; panic("in the callback") }})
	q.Push(Ack{Done: func(_ storage.Appended, err error) { got += fmt.Sprint("b", err) }})
	f := func(do func()) {
		defer func() { recover() }()
		do()
	}
	f(func() { q.Fail(errors.New("!")) })
	f(func() { q.Fail(errors.New("!")) })
	if got != "ab!" {
		t.Fatalf("completed %q", got)
	}
}

func TestExpiredAckKeepsItsPlace(t *testing.T) {
	var codes []wire.Code
	done := func(_ storage.Appended, err error) { codes = append(codes, wire.CodeOf(err)) }
	q := NewAcks(8, nil)
	q.Push(Ack{End: 1, Deadline: 2 * time.Second, Done: done})
	q.Push(Ack{End: 2, Deadline: time.Second, Done: done})
	q.Expire(at(1000))
	want(t, "queued", q.Len(), 2)
	want(t, "deadline", q.Deadline(), "2s")
	q.Complete(new(flush.State), 2, at(1000))
	want(t, "results", codes, "[TIMEOUT OK]")
}
