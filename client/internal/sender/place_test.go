package sender

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// The record that closes a batch may join the open batch of another partition.
func TestClosedBatchIsSentAtOnce(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 1 << 10, BufferBytes: 2400, Linger: time.Hour})
		warm(t, s)
		s.mu.Lock()
		s.topics["t"].sticky = sticky{chosen: true}
		s.mu.Unlock()
		var acked atomic.Int32
		for _, r := range []Record{*pinned(1, 10), {Topic: "t", Value: make([]byte, 600)}, {Topic: "t", Value: make([]byte, 600)}} {
			enqueue(t, s, &r, func(a Ack, _ error) {
				if a.Partition == 0 {
					acked.Add(1)
				}
			})
			synctest.Wait() // else one pass might see it all
		}
		if n := acked.Load(); n != 1 {
			t.Errorf("%d records of the complete batch were sent, want 1", n)
		}
	})
}

// Each burst goes to one partition; single records after it get the usual share.
func TestStickyBurst(t *testing.T) {
	bubble(t, map[string]int{"t": 4}, func(t *testing.T, b *fake) {
		s := b.sender(t, Config{BatchBytes: 64 << 10, BufferBytes: 520 << 10, Linger: time.Hour})
		warm(t, s)
		s.mu.Lock()
		s.topics["t"].sticky = sticky{chosen: true}
		s.mu.Unlock()
		var got [4]int
		rs := slices.Repeat([]Record{{Topic: "t", Value: make([]byte, 1000)}}, 250)
		for range 2 {
			_, err := s.EnqueueAll(t.Context(), rs, runFunc(func(from, to int, a Ack, _ error) { got[a.Partition] += to - from }), true)
			if err = errors.Join(err, s.Flush(t.Context())); err != nil {
				t.Fatal(err)
			}
		}
		for _, r := range rs {
			enqueue(t, s, &r, func(a Ack, _ error) { got[a.Partition]++ })
		}
		if err, want := s.Flush(t.Context()), [4]int{250, 250, 192, 58}; err != nil || got != want {
			t.Fatalf("records in the partitions: %v, want %v; %v", got, want, err)
		}
	})
}

// Keyless records fill up to a window of batches in one partition, and leave none half
// empty.
func TestStickyRun(t *testing.T) {
	f := func(o Config, records int, want ...int) {
		t.Helper()
		bubble(t, map[string]int{"t": 4}, func(t *testing.T, b *fake) {
			o.BatchBytes, o.Linger = 1<<10, time.Hour
			s := b.sender(t, o)
			warm(t, s)
			b.net.Stall(fakeAddr, true)
			s.mu.Lock()
			s.topics["t"].sticky = sticky{chosen: true}
			s.mu.Unlock()
			for range records {
				enqueue(t, s, &Record{Topic: "t", Value: make([]byte, 400)}, nil)
			}
			synctest.Wait()
			s.mu.Lock()
			var got []int
			for _, q := range s.topics["t"].queues {
				got = append(got, len(q.batches))
			}
			s.mu.Unlock()
			if !slices.Equal(got, want) {
				t.Errorf("batches in the partitions: %v, want %v", got, want)
			}
			b.net.Stall(fakeAddr, false)
			flushAll(t, s)
		})
	}

	f(Config{}, 2, 1, 0, 0, 0)
	f(Config{}, 4, 2, 0, 0, 0)
	f(Config{}, 10, 5, 0, 0, 0)
	f(Config{}, 11, 5, 1, 0, 0)
	f(Config{}, 21, 5, 5, 1, 0)
	f(Config{BufferBytes: 6 << 10}, 5, 2, 1, 0, 0) // 1.5 KiB are the share of each
	f(Config{NotIdempotent: true}, 5, 1, 1, 1, 0)
}

// A record may find the new producer id before the maintenance does. It must dispatch the
// waiting batches, since the buffer may be too full for another record.
func TestIDArrivesWithARecord(t *testing.T) {
	bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
		b.idGate = make(chan struct{})
		s := b.sender(t, Config{})
		var acked atomic.Int32
		add := func() {
			t.Helper()
			enqueue(t, s, &Record{Topic: "t", Value: []byte("v")}, func(_ Ack, err error) {
				if err == nil {
					acked.Add(1)
				}
			})
		}
		add()
		synctest.Wait()
		s.mu.Lock()
		s.identity.producer, s.identity.epoch = 77, 0 // as fetchID does before its wake-up
		s.mu.Unlock()
		add()
		synctest.Wait()
		if n := acked.Load(); n != 2 {
			t.Errorf("%d of 2 records were sent", n)
		}
		close(b.idGate)
	})
}
