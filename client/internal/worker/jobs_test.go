package worker

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

// An idleHost's handlers never finish by themselves.
type idleHost struct{ Host }

func (idleHost) Handle(context.Context, *Record, func(error)) {}

func (idleHost) Failed(*Record, brokerapi.QueueRules, error) (uint8, string) {
	return brokerapi.AckRelease, ""
}

// withRunningJob returns a worker of an ordered queue that has started offset 0.
func withRunningJob(t *testing.T) (*worker, *job) {
	w := &worker{Config: Config{Host: idleHost{}, Workers: 4}, ctx: t.Context(), pace: maxBuffered, sessions: map[wire.NodeID]*session{},
		jobs: map[position]*job{}, running: map[position]*job{}, runningKeys: map[recordKey]int{}}
	w.view.Rules.ByKey = true
	return w, deliver(w, 0, false)
}

// deliver passes on a record. All have the same key.
func deliver(w *worker, offset wire.Offset, inherited bool) *job {
	w.receive(w.sessionOn(1), Record{QueueRecord: brokerapi.QueueRecord{Offset: offset, Inherited: inherited}}, 1000)
	w.startJobs()
	return w.jobs[position{offset: offset}]
}

func TestRepeatedDelivery(t *testing.T) {
	f := func(released, inherited, wantNewAttempt bool) {
		t.Helper()
		w, j := withRunningJob(t)
		if released {
			w.attempted(j, wire.CodeBusy, false)
			j.sent = true
		}
		w.endSession(j.session)
		if got := deliver(w, 0, inherited) != j; got != wantNewAttempt {
			t.Errorf("new attempt: got %t, want %t", got, wantNewAttempt)
		}
	}

	f(false, true, false)  // the handler runs through a failover
	f(false, false, false) // the lock was lost and came back
	f(true, true, false)   // the release never arrived
	f(true, false, true)   // it did
}

func TestKeyWaitsForAHandlerWithoutALock(t *testing.T) {
	w, first := withRunningJob(t)
	w.drop(first)
	second := deliver(w, 1, false)
	if second.cancel != nil {
		t.Fatal("two records of a key run at once")
	}
	w.attempted(first, nil, true)
	w.startJobs()
	if second.cancel == nil {
		t.Fatal("the key has not moved on")
	}
}

func TestCapacityFollowsThePace(t *testing.T) {
	w, _ := withRunningJob(t)
	for pace, want := range map[time.Duration]int{time.Second: 3, 5 * time.Millisecond: 23, 0: 3 + maxAhead} {
		w.pace = pace
		if got := w.capacity(); got != want {
			t.Errorf("at %v a job: got %d, want %d", pace, got, want)
		}
	}
}
