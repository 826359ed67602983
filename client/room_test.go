package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// Callbacks run in order, and never inside a call that waits for buffer space.
func TestCallbacksWithFullBuffer(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		b.net.SetDelay(100 * time.Microsecond)
		p := newProducer(t, b.client(t), ProducerOptions{BufferBytes: 8 << 10, BatchBytes: 1 << 10})
		const records = 1000
		told, here := 0, 0
		rs := []Record{*pinned(0, 300), *pinned(0, 300), *pinned(0, 300)}
		for range records / len(rs) {
			n, err := p.ProduceAll(t.Context(), rs, func(from, to int, a Ack, err error) {
				if err != nil || a.Offset >= 0 && int(a.Offset) != told {
					t.Errorf("offset %d after %d records: %v", a.Offset, told, err)
				}
				told += to - from
				if onStack("ProduceAll") {
					here += to - from
				}
			})
			if n != len(rs) || err != nil {
				t.Fatal(n, err)
			}
		}
		before := time.Now()
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(before); took > time.Millisecond {
			t.Errorf("Flush took %v", took)
		}
		if told != records/len(rs)*len(rs) || here > 0 {
			t.Errorf("%d records told, %d of them inside ProduceAll", told, here)
		}
	})
}

// TestRoomOtherwise: each of these events ends a wait for buffer space at once.
func TestRoomOtherwise(t *testing.T) {
	f := func(what string, end func(b *fake, p *Producer, cancel func()), want error) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			p := newProducer(t, b.client(t), ProducerOptions{BufferBytes: 8 << 10, BatchBytes: 1 << 10})
			fill := func() {
				for {
					if err := p.TryProduce(t.Context(), *pinned(0, 300), nil); err == ErrBufferFull {
						return
					} else if err != nil {
						t.Fatal(err)
					}
				}
			}
			warm(t, p)
			fill()
			for range 50 {
				if err := p.ProduceAsync(t.Context(), *pinned(0, 300), nil); err != nil {
					t.Fatal(err)
				}
			}
			b.net.Stall(fakeAddr, true)
			synctest.Wait() // responses that arrived before the stall still free buffer space
			fill()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			const after = time.Second
			from := time.Now()
			time.AfterFunc(after, func() { end(b, p, cancel) })
			err := p.ProduceAsync(ctx, *pinned(0, 300), nil)
			if took := time.Since(from); took != after || !errors.Is(err, want) {
				t.Errorf("%s: %v after %v, want %v after %v", what, err, took, want, after)
			}
			b.net.Stall(fakeAddr, false)
			synctest.Wait()
		})
	}

	f("context", func(_ *fake, _ *Producer, cancel func()) { cancel() }, context.Canceled)
	f("closed", func(_ *fake, p *Producer, _ func()) { go p.Close() }, ErrClosed)
	f("answers", func(b *fake, _ *Producer, _ func()) { b.net.Stall(fakeAddr, false) }, nil)
	f("others", func(_ *fake, p *Producer, _ func()) { // records that were not on this connection have their outcome
		p.mu.Lock()
		defer p.mu.Unlock()
		p.used += 1000
		p.finished = append(p.finished, &batch{lane: p.recent.lanes[1], state: acked, cost: 2000})
		p.deliver()
	}, nil)
}
