package clustersim

import (
	"testing"
	"time"
)

func TestAckThatCrossesADelivery(t *testing.T) {
	f := func(kind ackType, nextCount int16, wantCarried bool, wantConfirms string) {
		t.Helper()
		first, next := &delivery{count: 1}, &delivery{count: nextCount}
		a := &queueAck{attempt: &attempt{kind: kind, confirmedAt: never}, delivery: first}
		first.attempts = []*attempt{a.attempt}
		s := &queueSession{latest: map[queuePosition]*delivery{}, acks: []*queueAck{a}}
		s.add(next)
		confirms := map[*delivery]string{first: "first", next: "next", nil: "neither"}[a.delivery]
		if carried := next.tried(kind) != nil; carried != wantCarried || confirms != wantConfirms {
			t.Errorf("%v: carried over %t and confirms %s, want %t and %s", kind, carried, confirms, wantCarried, wantConfirms)
		}
	}

	f(ackGiveBack, 1, false, "first")  // the repeated count shows that it has counted
	f(ackGiveBack, 2, true, "neither") // the lock had ended before
	f(ackRelease, 2, true, "neither")
	f(ackAccept, 2, true, "next")
	f(ackReject, 2, true, "next")
}

func TestCloseEndsOnlyTheLocksOfItsBroker(t *testing.T) {
	leader, other := new(process), new(process)
	m := &shareMember{closedAt: never, worker: &shareWorker{closes: []queueClose{{1, leader}, {3, other}, {4, leader}}}}
	on := func(server *process) *shareSession {
		return &shareSession{member: m, native: &queueConn{conn: &conn{server: server}}}
	}
	f := func(next *delivery, want time.Duration) {
		t.Helper()
		d := &delivery{session: on(leader), askedAt: 2, prompt: true}
		if got := d.closedAt(next); got != want {
			t.Errorf("closed at %v, want %v", got, want)
		}
	}

	f(&delivery{session: on(leader)}, 4)
	f(&delivery{session: on(leader), leaderEpoch: 2}, 3) // the other broker may have led in between
	f(&delivery{session: on(other), leaderEpoch: 1}, 3)
	f(nil, 3)
}
