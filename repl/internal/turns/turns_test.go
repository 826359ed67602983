package turns

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// A rig runs a replica only when the queue wakes it or its deadline has come.
type rig struct {
	*testing.T
	queue    Queue
	now      time.Duration
	replicas []*replica
}

type replica struct {
	copy           *Copy
	class          Class
	leader         wire.NodeID
	woken, fetches bool
}

func (p *replica) Wake() { p.woken = true }

func (r *rig) add(n int, class Class, leader wire.NodeID) {
	for range n {
		p := &replica{class: class, leader: leader, woken: true}
		p.copy = r.queue.NewCopy(p, new(atomic.Bool))
		r.replicas = append(r.replicas, p)
	}
	r.pass(0)
}

func (r *rig) set(class Class, numbers ...int) {
	for _, n := range numbers {
		r.replicas[n].class, r.replicas[n].woken = class, true
	}
	r.pass(0)
}

func (r *rig) pass(d time.Duration) {
	r.now += d
	for busy := true; busy; {
		busy = false
		for _, p := range r.replicas {
			if at := p.copy.Deadline(); p.woken || at != 0 && at <= r.now {
				p.woken, busy = false, true
				p.fetches = p.copy.Update(p.class, p.leader, r.now)
			}
		}
	}
}

func (r *rig) expect(want string) {
	r.Helper()
	var running []int
	for n, p := range r.replicas {
		if p.fetches && p.class != None {
			running = append(running, n)
		}
	}
	if got := fmt.Sprint(running, r.queue.Waiting()); got != want {
		r.Fatalf("running and waiting: %s, want %s", got, want)
	}
}

func TestRedundancyGoesFirst(t *testing.T) {
	r := &rig{T: t}
	r.add(6, Routine, 1)
	r.expect("[0 1 2 3] 2")
	r.add(4, Urgent, 1)
	r.expect("[0 6 7 8] 6")
	r.set(None, 6, 7, 8)
	r.expect("[0 1 2 9] 3")
	r.add(5, Exempt, 1)
	r.expect("[0 9 10 11 12 13 14] 5")
	r.set(None, 0, 9, 10, 11, 12, 13, 14)
	r.expect("[1 2 3 4] 1")
}

func TestSilentLeaderBlocksNoOther(t *testing.T) {
	r := &rig{T: t}
	r.add(100, Routine, 1)
	r.add(3, Routine, 2)
	r.pass(patience)
	r.expect("[4 5 100 101] 99")
	r.set(None, 100)
	r.expect("[4 5 101 102] 98")
}

func TestOnlyGainsKeepATurn(t *testing.T) {
	r := &rig{T: t}
	r.add(7, Routine, 1)
	r.replicas[3].copy.Failed(time.Second)
	for n := range wire.Offset(10) {
		r.replicas[0].copy.Appended(100-n, r.now)
		r.replicas[1].copy.Appended(100+n, r.now)
		r.pass(time.Second)
		if n == 0 {
			r.expect("[0 1 2 4] 3")
		}
	}
	r.expect("[0 4 5 6] 3")
}

func TestWaitingIsNotStuck(t *testing.T) {
	r := &rig{T: t}
	r.add(5, Routine, 1)
	last := r.replicas[4].copy
	for n := range wire.Offset(600) {
		for _, p := range r.replicas[:Slots] {
			p.copy.Appended(1000-n, r.now)
		}
		r.pass(time.Second)
	}
	r.set(None, 0)
	for range stuckAfter / patience {
		if last.Stuck() {
			t.Fatalf("stuck at %v", r.now)
		}
		r.pass(patience)
	}
	if !last.Stuck() {
		t.Fatal("not stuck after a minute of turns")
	}
	last.Appended(9, r.now)
	last.Appended(8, r.now)
	if last.Stuck() {
		t.Fatal("stuck after a gain")
	}
}

func TestCopiesOnAStalledDiskTakeNoSlot(t *testing.T) {
	r := &rig{T: t}
	r.add(7, Routine, 1)
	stall := func(on bool) {
		r.replicas[0].copy.stalled.Store(on)
		r.replicas[4].copy.stalled.Store(on)
		r.queue.Refresh()
		r.pass(0)
	}
	stall(true)
	r.expect("[0 1 2 3 4 5] 1")
	stall(false)
	r.expect("[0 1 2 3] 3")
}

func TestWaitingCopyLearnsOfRetention(t *testing.T) {
	r := &rig{T: t}
	r.add(Slots+1, Routine, 1)
	var results []time.Duration
	for lag := wire.Offset(1 << 20); r.now < 5*refreshEvery/2; lag-- {
		for i, p := range r.replicas {
			if !p.fetches {
				continue
			}
			p.copy.Appended(lag, r.now)
			p.Wake()
			if i == Slots {
				results = append(results, r.now)
			}
		}
		r.pass(time.Second)
	}
	if got := fmt.Sprint(results); got != "[1h0m0s 2h0m0s]" {
		t.Fatalf("the waiting copy got results at %s, want one an hour", got)
	}
	r.expect("[0 1 2 3] 1")
}

// A copy that is too slow still leaps ahead whenever compaction or retention removes what it lacks.
func TestLeapsDoNotHideAStuckCopy(t *testing.T) {
	for _, period := range []int{3, 15, 25, 45} {
		r := &rig{T: t}
		r.add(1, Routine, 1)
		c := r.replicas[0].copy
		for second := range 90 {
			c.Appended(wire.Offset(1000+100*(second%period)), r.now)
			r.pass(time.Second)
		}
		if !c.Stuck() {
			t.Errorf("not stuck with a leap every %d s", period)
		}
		for second := range wire.Offset(35) { // it gains steadily, though far behind its best
			c.Appended(9000-second, r.now)
			r.pass(time.Second)
		}
		if c.Stuck() {
			t.Errorf("stuck despite steady gains, after a leap every %d s", period)
		}
	}
}

func TestWritesDuringALongWaitDoNotHideGains(t *testing.T) {
	r := &rig{T: t}
	r.add(2, Routine, 1)
	c := r.replicas[1].copy
	c.Appended(1000, r.now)
	r.add(Slots, Exempt, 1)
	r.expect("[0 2 3 4 5] 1")
	for n := range wire.Offset(600) {
		r.replicas[0].copy.Appended(1000-n, r.now)
		r.pass(time.Second)
	}
	r.set(None, 0, 2, 3, 4, 5)
	for second := range wire.Offset(200) { // each burst of writes takes 12 s to make up
		c.Appended(1e6-100*second+(second+12)/25*1200, r.now)
		r.pass(time.Second)
		if c.Stuck() {
			t.Fatalf("stuck after %d s", second)
		}
	}
}

func TestLeapsDoNotHideStuckCopiesInALongQueue(t *testing.T) {
	r := &rig{T: t}
	r.add(10*Slots, Routine, 1)
	results := make([]int, len(r.replicas))
	for range 1800 {
		for i, p := range r.replicas {
			if results[i]++; !p.fetches {
				results[i] = 0
			} else if results[i] == 1 {
				p.copy.Appended(2000, r.now)
			} else { // one leap in each turn
				p.copy.Appended(1000, r.now)
			}
		}
		r.pass(time.Second)
	}
	if !r.replicas[0].copy.Stuck() {
		t.Error("not stuck")
	}
}
