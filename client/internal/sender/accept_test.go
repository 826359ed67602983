package sender

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestEventsThatEndWaitForSpace(t *testing.T) {
	f := func(what string, end func(b *fake, s *Sender, cancel func()), want error) {
		t.Helper()
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			s := b.sender(t, Config{BufferBytes: 8 << 10, BatchBytes: 1 << 10})
			fill := func() {
				for {
					if err := s.Enqueue(t.Context(), pinned(0, 300), nil, false); err == ErrBufferFull {
						return
					} else if err != nil {
						t.Fatal(err)
					}
				}
			}
			warm(t, s)
			fill()
			for range 50 {
				enqueue(t, s, pinned(0, 300), nil)
			}
			b.net.Stall(fakeAddr, true)
			synctest.Wait() // responses that arrived before the stall still free buffer space
			fill()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			const after = time.Second
			from := time.Now()
			time.AfterFunc(after, func() { end(b, s, cancel) })
			err := s.Enqueue(ctx, pinned(0, 300), nil, true)
			if took := time.Since(from); took != after || !errors.Is(err, want) {
				t.Errorf("%s: %v after %v, want %v after %v", what, err, took, want, after)
			}
			b.net.Stall(fakeAddr, false)
			synctest.Wait()
		})
	}

	f("context", func(_ *fake, _ *Sender, cancel func()) { cancel() }, context.Canceled)
	f("closed", func(_ *fake, s *Sender, _ func()) { go s.Close() }, ErrClosed)
	f("responses", func(b *fake, _ *Sender, _ func()) { b.net.Stall(fakeAddr, false) }, nil)
	f("others", func(_ *fake, s *Sender, _ func()) { // records that were not on this connection have their outcome
		s.mu.Lock()
		defer s.mu.Unlock()
		s.buffer.used += 1000
		s.finished = append(s.finished, &batch{queue: s.recent.queues[1], state: acked, cost: 2000})
		s.deliver()
	}, nil)
}
