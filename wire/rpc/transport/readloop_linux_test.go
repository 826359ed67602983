package transport

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

type stepFunc func(Phase) bool

func (f stepFunc) Step(p Phase) bool { return f(p) }

// manualLoop returns a loop whose rounds and checks the test runs, with a member
// for each reader, and their peers.
func manualLoop(t *testing.T, readers ...stepFunc) (l *readLoop, members []*member, peers []net.Conn) {
	l, err := newReadLoop()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.poller.close)
	for _, r := range readers {
		near, far := tcpPair(t)
		m := &member{sock: NewSocket(near, time.Minute), reader: r, released: make(chan struct{})}
		if !l.add(m) {
			t.Fatal("the loop refused a member")
		}
		members, peers = append(members, m), append(peers, far)
	}
	return l, members, peers
}

func stay(Phase) bool { return true }

func TestRoundFinishesEachPhaseFirst(t *testing.T) {
	var steps string
	reader := func(name string) stepFunc {
		return func(p Phase) bool {
			steps += fmt.Sprint(name, p, " ")
			return name != "b"
		}
	}
	l, members, _ := manualLoop(t, reader("a"), reader("b"), reader("c"))
	l.round([]int32{1, 2, 3, 99}, nil)
	<-members[1].released
	if want := "a0 b0 c0 a1 c1 a2 c2 "; steps != want {
		t.Errorf("steps %q, want %q", steps, want)
	}
}

func TestLoopReadsOncePerRequest(t *testing.T) {
	var r FrameReader
	reads, received := 0, 0
	l, members, peers := manualLoop(t, func(p Phase) bool {
		if p != Receive {
			return true
		}
		err := r.FillNow()
		received += len(r.Take(r.Buffered()))
		return err == nil
	})
	r.Init(members[0].sock, mem.NewPool("test"))
	r.onRead = func(fd uintptr) bool {
		reads++
		return r.tryRead(fd)
	}
	for range 100 {
		peers[0].Write([]byte{1})
		ids, err := l.poller.wait(nil)
		if err != nil {
			t.Fatal(err)
		}
		l.round(ids, nil)
	}
	if reads != 100 || received != 100 {
		t.Errorf("%d reads for %d requests", reads, received)
	}
}

func TestBlockedMemberEndsItsLoop(t *testing.T) {
	for blocked := Receive; blocked <= Send; blocked++ {
		var l *readLoop
		var members []*member
		other := func(Phase) bool {
			if l.closed {
				t.Error("a released member was served")
			}
			return true
		}
		l, members, _ = manualLoop(t, other, func(p Phase) bool {
			for i := 0; p == blocked && i <= stalledChecks; i++ {
				if open := l.check(); open != (i < stalledChecks) || members[0].gone == open || members[2].gone == open || members[1].gone {
					t.Errorf("phase %d, check %d: open %t, %d members", p, i, open, len(l.members))
				}
			}
			return true
		}, other)
		l.round([]int32{1, 2, 3}, nil)
		if !members[1].gone || l.add(&member{sock: members[0].sock}) {
			t.Errorf("phase %d: the ended loop has members", blocked)
		}
	}
}

func TestIdleMembersLeave(t *testing.T) {
	l, members, _ := manualLoop(t, stay, stay, stay)
	members[2].sock.Close()
	for range 2 * idleChecks {
		l.round([]int32{1}, nil)
		l.check()
	}
	if members[0].gone || len(l.members) != 1 {
		t.Fatalf("members %v, want only the busy one", l.members)
	}
	for range 2 * idleChecks {
		l.check()
	}
	if _, err := l.poller.wait(nil); err == nil || !members[0].gone {
		t.Error("an idle loop goes on")
	}
}
