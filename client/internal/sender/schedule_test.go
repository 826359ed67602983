package sender

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// Behind a request in flight, a small one waits up to holdBack, and a large one not at
// all.
func TestHoldBack(t *testing.T) {
	f := func(o Config, age time.Duration, part int32, records int, flush bool, wait time.Duration) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			o.BatchBytes, o.BufferBytes = 1<<10, 16<<10 // 2 records fill a batch, 5 batches are worth a request
			s := b.sender(t, o)
			if _, _, err := s.Produce(t.Context(), &Record{Topic: "t"}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			var held *rpc.Call
			var arrived []time.Time
			b.intercept(func(c *rpc.Call) bool {
				arrived = append(arrived, time.Now())
				if held == nil {
					held = c // the first response is late
					return true
				}
				return false
			})
			done := make(chan error)
			go func() { // mayClaim its request itself, so that nobody else looks at the time
				_, _, err := s.Produce(t.Context(), &Record{Topic: "t", Pinned: true})
				done <- err
			}()
			synctest.Wait()
			flushing, end := context.WithCancel(t.Context())
			defer end()
			for range 2 { // the second round has no pending wake-up
				time.Sleep(age)
				before, began := len(arrived), time.Now()
				for range records {
					enqueue(t, s, pinned(part, 400), nil)
				}
				if flush {
					go s.Flush(flushing)
				}
				synctest.Wait()
				time.Sleep(time.Second)
				synctest.Wait()
				if len(arrived) == before || arrived[before].Sub(began) != wait {
					t.Fatalf("%d records behind a request at %v: requests arrived at %v, want one after %v", records, began, arrived, wait)
				}
				if age == 0 || part == 0 {
					break
				}
			}
			b.intercept(nil)
			b.ServeCall(held)
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			flushAll(t, s)
		})
	}

	var o Config
	f(o, 0, 1, 1, false, holdBack)
	f(o, 0, 1, 2, false, holdBack)
	f(o, 0, 1, 3, false, holdBack) // a batch is complete
	f(o, 5*time.Second, 1, 1, false, holdBack)
	f(o, 5*time.Second, 1, 3, false, 0) // the response is too late to wait for
	f(o, 0, 1, 12, false, 0)            // more than a quarter of the buffer in complete batches
	f(Config{Codec: wire.Gzip}, 0, 1, 12, false, 0)
	f(o, 0, 0, 3, false, holdBack)
	f(o, 0, 0, 5, false, 0) // half of what a partition may have in flight
	f(o, 0, 1, 1, true, 0)
}

// Each partition's batch in a request of its own would use up the requests in flight.
func TestOpenBatchesShareAHeldRequest(t *testing.T) {
	const parts, records, roundTrip = 12, 120, 9 * time.Millisecond
	bubble(t, map[string]int{"t": parts}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{})
		warm(t, s)
		var delayed sync.Map
		b.intercept(func(c *rpc.Call) bool {
			_, again := delayed.LoadAndDelete(c)
			if !again {
				delayed.Store(c, true)
				time.AfterFunc(roundTrip, func() { b.ServeCall(c) })
			}
			return !again
		})
		var producers sync.WaitGroup
		for n := range int32(records) {
			producers.Go(func() {
				began := time.Now()
				if _, _, err := s.Produce(t.Context(), pinned(n%parts, 10)); err != nil || time.Since(began) > roundTrip+2*holdBack {
					t.Errorf("record %d took %v: %v", n, time.Since(began), err)
				}
			})
			time.Sleep(700 * time.Microsecond)
		}
		producers.Wait()
	})
}

func TestOpenBatchStaysBehindClosedOne(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 10})
		warm(t, s)
		s.mu.Lock()
		l := s.topics["t"].queues[0].link
		l.sending = true // keeps the goroutine from claiming
		s.mu.Unlock()
		if _, _, err := s.accept(t.Context(), pinned(0, 600), nil, acceptWait); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		s.mu.Lock()
		l.sending = false
		s.mu.Unlock()
		req, _, err := s.accept(t.Context(), pinned(0, 600), nil, acceptWait)
		if err != nil || req == nil || len(req.batches) != 1 {
			t.Fatalf("request %+v, %v, want one with the complete batch", req, err)
		}
		req.sendClaimed()
		flushAll(t, s)
	})
}

func TestRestOfFullRequestIsNotHeldBack(t *testing.T) {
	const parts = 40
	bubble(t, map[string]int{"t": parts}, func(t *testing.T, b *fake) {
		var produces []*rpc.Call
		var arrived []time.Time
		b.idGate = make(chan struct{})
		s := b.sender(t, Config{})
		for i := range int32(parts) {
			enqueue(t, s, pinned(i, 130<<10), nil) // a batch of its own
		}
		synctest.Wait()
		b.intercept(func(c *rpc.Call) bool {
			produces, arrived = append(produces, c), append(arrived, time.Now())
			return true
		})
		close(b.idGate)
		time.Sleep(time.Second)
		synctest.Wait()
		if len(arrived) != 2 || arrived[1] != arrived[0] {
			t.Errorf("requests arrived at %v, want 2 at once", arrived)
		}
		b.intercept(nil)
		for _, c := range produces {
			b.ServeCall(c)
		}
		flushAll(t, s)
	})
}

func TestFullLinkIsNotWoken(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 10, InFlight: 1, Linger: 10 * time.Millisecond})
		warm(t, s)
		b.net.Stall(fakeAddr, true)
		req := claimed(t, s, nil)
		l := req.link
		req.send()
		synctest.Wait()
		s.mu.Lock()
		l.readyBytes = s.requestBytes
		wake := l.wake
		l.wake = make(chan struct{}, 1) // the goroutine does not read this one
		l.schedule()
		if len(l.wake) > 0 || l.holdArmed {
			t.Error("the goroutine was woken, though it can do nothing")
		}
		l.wake = wake
		s.mu.Unlock()
		b.net.Stall(fakeAddr, false)
		if next := l.endSend(true); next != nil {
			t.Error("a second request is in flight")
		}
		time.Sleep(time.Second)
		if n := s.Buffered(); n != 0 {
			t.Errorf("%d bytes are still there", n)
		}
	})
}
