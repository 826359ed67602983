package queue

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

func strict(r *Rules) {
	r.ByKey, r.Strict, r.MaxDeliveries, r.MaxParked = true, true, 0, 1000
}

func (r *rig) write(letters []Letter) {
	r.q.Hold(letters, r.written)
	r.q.Moved(letters)
	r.written += wire.Offset(len(letters))
}

func (r *rig) discardBelow(progress wire.Offset) {
	r.q.Waits.Reconcile(max(progress, 0), 0)
	r.q.EndWaits(r.q.Waits.Settled(nil), nil)
}

// checkStored compares the parked keys that a successor would find with those in memory.
func (r *rig) checkStored() {
	describe := func(s state.State) map[uint64][5]int64 {
		keys := map[uint64][5]int64{0: {int64(s.Next)}}
		for _, p := range s.Parked {
			keys[p.Key] = [5]int64{int64(p.From), p.Records, int64(p.Deliveries), int64(p.Origin), int64(p.LetterAt)}
		}
		return keys
	}
	if got, want := describe(r.stored()), describe(r.q.Snapshot(r.now)); !maps.Equal(got, want) {
		r.Fatalf("stored %v, want %v", got, want)
	}
}

func numbered(prefix string, n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprint(prefix, i)
	}
	return keys
}

// drain answers every record that can be handed out, and returns how many that were.
func (r *rig) drain(ackType int8, each func()) (n int) {
	for {
		picks := r.take(member(1), 50)
		if len(picks) == 0 {
			return n
		}
		for _, p := range picks {
			r.ack(member(1), ackType, p.Label(), p.Label())
		}
		for r.q.Dead() > 0 {
			r.write(r.letters())
		}
		each()
		n += len(picks)
	}
}

func TestWaitingKeysCostOtherKeysNothing(t *testing.T) {
	const waiting = 10_000
	r := newRig(t, strict)
	r.append(slices.Concat(numbered("w", waiting), numbered("w", waiting))...)
	if n := r.drain(Reject, func() {}); n != waiting || r.q.Waits.Len() != waiting {
		t.Fatalf("%d records were handed out and %d keys wait, want %d", n, r.q.Waits.Len(), waiting)
	}
	r.failOver()
	r.append(numbered("free", 5000)...)
	_, _, first := r.q.Encode(r.now)
	r.reads = 0
	free := r.drain(Accept, func() {
		if _, head, table := r.q.Encode(r.now); len(head) > 100 || table != first {
			t.Fatalf("a save has %d bytes, or a new table", len(head))
		}
	})
	if free != 5000 || r.reads > 5000/32+1 {
		t.Fatalf("%d other records took %d reads", free, r.reads)
	}
	r.discardBelow(r.written)
	r.reads = 0
	if n := r.drain(Accept, func() {}); n != waiting || r.q.Parked() > 0 || r.reads > waiting/16 {
		t.Fatalf("%d records followed in %d reads, and %d keys are left", n, r.reads, r.q.Parked())
	}
}

func TestFullTableStopsTheScanUntilADiscard(t *testing.T) {
	const n = state.MaxExtendedParked + 500
	r := newRig(t, strict)
	r.append(numbered("", n)...)
	rejected := r.drain(Reject, func() {})
	r.failOver()
	if rejected != state.MaxExtendedParked || r.q.Waits.Len() != rejected || !r.q.Full() {
		t.Fatalf("%d records were rejected, and %d keys wait", rejected, r.q.Waits.Len())
	}
	r.discardBelow(r.written)
	if rest := r.drain(Accept, func() {}); rest != 500 {
		t.Fatalf("%d records followed, want 500", rest)
	}
}

func TestKeyWaitsUntilItsRedrivenLetterIsAccepted(t *testing.T) {
	r, retries := newRig(t, strict), newRig(t, strict)
	r.append("a", "a")
	r.drain(Reject, func() {})
	retries.append("a")
	r.q.Waits.Reconcile(1, 1)
	f := func(want string) {
		t.Helper()
		r.q.EndWaits(r.q.Waits.Settled(retries.q), retries.q)
		r.expect(member(2), 9, want)
	}

	f("") // the retry topic has not been read
	retries.expect(member(1), 9, "0")
	f("")
	retries.failOver()
	f("")
	retries.expect(member(2), 9, "")
	f("")
	retries.ack(member(1), Accept, 0, 0)
	f("1")
}

func TestDeletedRecordHoldsItsKey(t *testing.T) {
	r := newRig(t, strict)
	r.append("a", "a", "b")
	r.expect(member(1), 1, "0")
	r.ack(member(1), Release, 0, 0)
	r.failOver()
	r.q.DropBelow(1)
	r.expect(member(1), 9, "2")
	r.write(r.letters())
	r.expect(member(1), 9, "")
	r.discardBelow(1)
	r.expect(member(1), 9, "1")
}

func TestGapBehindAFullWindowLeavesOneNotice(t *testing.T) {
	r := newRig(t, func(r *Rules) {
		strict(r)
		r.MaxRecords, r.NoticeGaps = 2, true
	})
	r.append("a", "b", "c", "d", "e")
	r.expect(member(1), 9, "0 1")
	r.q.DropBelow(4)
	r.ack(member(1), Accept, 0, 1)
	r.expect(member(1), 9, "4")
	r.failOver()
	r.q.DropBelow(4)
	if got := r.letters(); len(got) != 1 || got[0].Offset != 2 || !strings.Contains(got[0].Reason, "up to offset 3") {
		t.Fatalf("got %+v", got)
	}
}

func TestReasonSurvivesAFailover(t *testing.T) {
	r := newRig(t, anyOrder)
	r.append("a", "b")
	r.expect(member(1), 9, "0 1")
	r.q.Apply([]Ack{{Types: []int8{Reject}, Reason: "no such card"}}, r.now.Mono)
	r.ack(member(1), Reject, 1, 1)
	r.failOver()
	if got := r.letters(); len(got) != 2 || got[0].Reason != "no such card" || got[1].Reason != "" {
		t.Fatalf("got %+v", got)
	}
}

func TestOrderAcrossAddedPartitions(t *testing.T) {
	old, added := newRig(t, strict), newRig(t, strict)
	old.append("dead", "locked", "done")
	added.eras = []state.Fence{{Era: 1}}
	added.append("dead", "locked", "done", "new")
	f := func(want string) {
		t.Helper()
		added.failOver()
		added.expect(member(2), 9, "")
		if !added.q.Growth.NeedsOthers() {
			t.Fatal("it does not ask for the other partitions")
		}
		old.failOver()
		stored, others := old.stored(), Others{Earlier: map[uint64]state.Era{}}
		others.Open = others.Add(&stored)
		added.q.SetOthers(others)
		added.expect(member(2), 9, want)
	}

	f("")
	old.expect(member(1), 9, "0 1 2")
	old.ack(member(1), Reject, 0, 0)
	old.write(old.letters())
	old.ack(member(1), Accept, 2, 2)
	old.q.Reach(1)
	f("2 3")
	old.ack(member(1), Accept, 1, 1)
	f("1")
	old.discardBelow(1)
	f("0")
	added.failOver()
	added.append("later")
	added.expect(member(2), 9, "4")
}

func TestKeyDoesNotWaitForItselfAcrossAFence(t *testing.T) {
	r := newRig(t, strict)
	r.eras = []state.Fence{{Era: 1, From: 3}}
	r.append("a", "a", "")
	r.append(append(make([]string, 80), "a", "a")...)
	survey := func() {
		stored, others := r.stored(), Others{Earlier: map[uint64]state.Era{}}
		others.Open = others.Add(&stored)
		r.q.SetOthers(others)
		r.q.Cache.Clear()
	}
	r.drain(Reject, survey)
	r.drain(Accept, survey)
	r.discardBelow(1)
	var n int
	for range 3 {
		survey()
		n += r.drain(Accept, survey)
	}
	if n != 3 {
		t.Fatalf("%d records followed the letter, want 3", n)
	}
}

func TestNoticesWithoutStrictOrderHoldNoKey(t *testing.T) {
	r := newRig(t, func(r *Rules) {
		r.ByKey, r.Notices, r.NoticeGaps, r.MaxRecords, r.MaxParked = true, true, true, 4, 10
	})
	r.append("a", "a", "a", "a", "a", "a", "b", "a")
	r.expect(member(1), 9, "0")
	r.pass(stuckAfter)
	r.expect(member(2), 9, "6")
	r.ack(member(1), Release, 0, 0)
	r.q.DropBelow(6)
	r.q.SetRules(r.q.rules) // as when the window changes
	letters := r.letters()
	if !slices.ContainsFunc(letters, func(l Letter) bool { return l.Offset == 0 }) || !letters[len(letters)-1].Range {
		t.Fatalf("got %+v, want notices of the released record and of the parked ones", letters)
	}
	if slices.ContainsFunc(letters, func(l Letter) bool { return l.Kind != state.Deleted || l.Key != 0 }) {
		t.Fatalf("got %+v, want notices that hold no key", letters)
	}
	r.write(letters)
	r.expect(member(1), 9, "7")
}
