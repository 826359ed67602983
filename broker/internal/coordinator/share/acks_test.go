package share

import (
	"testing"
	"time"
)

// newNativeRig has a member m that holds the first records and waits for more, as a native worker does.
func newNativeRig(t *testing.T, want string, records ...string) (_ *rig, waiting *outcome) {
	r := newRig(t)
	r.concurrent = true
	r.setOrder("key")
	r.Append(r.p, records...)
	r.expect(r.send("m", 9), want)
	waiting = r.send("m", 9)
	r.saves = 0
	return r, waiting
}

func (r *rig) expectSaves(want int) {
	r.t.Helper()
	if r.saves != want {
		r.t.Fatalf("got %d saves, want %d", r.saves, want)
	}
}

func TestAcknowledgementSharesTheNextSave(t *testing.T) {
	r, waiting := newNativeRig(t, "got 0:1", "a=1")
	ack := r.send("m", 0, 0)
	r.Step(maxLinger / 2)
	r.expect(ack, "")
	r.Append(r.p, "b=1")
	r.Settle()
	r.expect(waiting, "got 1:1")
	r.expect(ack, "got")
	r.expectSaves(1)
}

func TestLingerEnds(t *testing.T) {
	r, _ := newNativeRig(t, "got 0:1", "a=1")
	ack := r.send("m", 0, 0)
	r.Step(maxLinger + 10*time.Millisecond)
	r.expect(ack, "got")
	if r.stored.Offset != 1 {
		t.Errorf("the confirmed acknowledgement is not stored: %+v", r.stored)
	}
}

func TestKeyGoesOnWithoutALinger(t *testing.T) {
	r, waiting := newNativeRig(t, "got 0:1", "a=1", "a=2")
	r.expect(r.send("m", 0, 0), "got")
	r.expect(waiting, "got 1:1")
	r.expectSaves(1)
}

// The member cannot acknowledge b before the acknowledgement of a is confirmed.
func TestLingerHoldsUpNoOtherKey(t *testing.T) {
	r, _ := newNativeRig(t, "got 0:1 1:1", "a=1", "b=1", "b=2")
	r.expect(r.send("m", 0, 0), "got")

	r, _ = newNativeRig(t, "got 0:1 1:1", "a=1", "b=1")
	ack := r.send("m", 0, 0)
	r.expect(ack, "")
	r.Append(r.p, "b=2")
	r.Step(maxLinger / 4)
	r.expect(ack, "got")
}

func TestKafkaAcknowledgements(t *testing.T) {
	r := newRig(t)
	r.Append(r.p, "a=1", "b=1")
	r.expect(r.send("m", 2), "got 0:1 1:1")
	r.expect(r.send("m", 0, 0), "got") // commitSync waits for it

	r.saves = 0
	fetch := r.send("m", 2, 1)
	r.expectSaves(0)
	r.Append(r.p, "c=1")
	r.Settle()
	r.expect(fetch, "got 2:1")
	r.expectSaves(1)

	fetch = r.send("m", 2, 2)
	r.Step(maxLinger + 10*time.Millisecond)
	r.expect(fetch, "")
	r.expectSaves(2)
}
