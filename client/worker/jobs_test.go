package worker

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// An idleHost's handlers and requests never finish by themselves.
type idleHost struct {
	Host
	Driver
	started []*Call
}

func (h *idleHost) Start(c *Call) { h.started = append(h.started, c) }

func (*idleHost) Send(wire.NodeID, Conn, wire.Message, wire.Message, time.Duration, func(Conn, error)) {
}

func (*idleHost) Failed(*Record, wire.QueueRules, error) (uint8, string) {
	return wire.AckRelease, ""
}

func newIdleWorker(t *testing.T, workers, maxBatch int) *Worker {
	h := new(idleHost)
	return New(t.Context(), Config{Workers: workers, MaxBatch: maxBatch}, h, h, time.Time{})
}

// withRunningJob returns a worker of an ordered queue that has started offset 0.
func withRunningJob(t *testing.T) (*Worker, *job) {
	w := newIdleWorker(t, 4, 1)
	w.view.Rules.ByKey = true
	return w, deliver(w, 0, false)
}

// deliver passes on a record. All have the same key.
func deliver(w *Worker, offset wire.Offset, inherited bool) *job {
	w.receive(w.sessionOn(1), Record{QueueRecord: wire.QueueRecord{Offset: offset, Inherited: inherited}}, 1000)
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
	if second.call != nil {
		t.Fatal("two records of a key run at once")
	}
	w.attempted(first, nil, true)
	w.startJobs()
	if second.call == nil {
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

// A few quick calls among slow ones must not make it fetch what it would have to give back.
func TestPaceAveragesUnevenCalls(t *testing.T) {
	w := newIdleWorker(t, 8, 1)
	for n := range 2000 {
		w.calls++
		took := time.Duration(n/20%2) * 4 * time.Millisecond
		w.Returned(&Call{started: w.now.Add(-took)}, nil, nil, false)
		if wait := time.Duration(w.callsAhead()) * 2 * time.Millisecond / 8; n > 100 && wait > maxBuffered/2 {
			t.Fatalf("after %d calls it fetches %v ahead", n, wait)
		}
	}
}

// Each response lists its records as KEY or KEY*DELIVERIES. The key - is null, ! is an omitted record, and ^ an inherited one.
func TestFormingOfCalls(t *testing.T) {
	f := func(workers, maxBatch int, want string, responses ...string) {
		t.Helper()
		w, offset := newIdleWorker(t, workers, maxBatch), wire.Offset(0)
		for _, response := range responses {
			w.responses++
			for text := range strings.FieldsSeq(response) {
				r := wire.QueueRecord{Offset: offset, Deliveries: 1, Omitted: text == "!", Inherited: text[0] == '^'}
				r.Key = wire.NullableBytes{Null: text == "-", Bytes: []byte(text[:1])}
				fmt.Sscanf(text[1:], "*%d", &r.Deliveries)
				w.receive(w.sessionOn(1), Record{QueueRecord: r}, 1000)
				offset++
			}
		}
		w.startJobs()
		var calls [][]wire.Offset
		for _, c := range w.driver.(*idleHost).started {
			var offsets []wire.Offset
			for _, r := range c.Records {
				offsets = append(offsets, r.Offset)
			}
			calls = append(calls, offsets)
		}
		if got := fmt.Sprint(calls, len(w.waiting)); got != want {
			t.Errorf("calls and waiting jobs: got %s, want %s", got, want)
		}
	}

	f(2, 2, "[[0 1] [2 3]] 1", "a b c", "d e")
	f(1, 9, "[[0 2 3 4]] 2", "a a b - - b")
	f(9, 9, "[[0 2] [1 3]] 0", "a a b b")
	f(9, 9, "[[0] [1 2] [3] [4 5]] 0", "a", "b*3 c", "d*5", "e", "f")
	f(9, 9, "[[0] [1] [2]] 0", "a ! b")
	f(9, 9, "[[0] [1] [2 3]] 0", "a*5 ^*5 b*5 c*5")
}

// The acknowledgements of a failing partition stay due, and may fill a whole request.
func TestEveryDueJobGetsItsTurn(t *testing.T) {
	w := newIdleWorker(t, 1, 1)
	s := w.sessionOn(1)
	for offset := range wire.Offset(wire.MaxQueueRecords + 1) {
		w.receive(s, Record{QueueRecord: wire.QueueRecord{Offset: offset}}, 1000)
		w.jobs[position{offset: offset}].finish(wire.AckAccept, "")
	}
	w.acknowledge(s)
	w.acknowledge(s)
	for at, j := range w.jobs {
		if !j.sent {
			t.Errorf("offset %d was not sent", at.offset)
		}
	}
}
