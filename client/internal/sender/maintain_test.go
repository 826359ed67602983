package sender

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
)

func TestMaintenanceIsRareButTimely(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		const timeout = 10 * time.Second
		s := b.sender(t, Config{DeliveryTimeout: timeout})
		warm(t, s)
		planned := func() time.Duration {
			synctest.Wait()
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.maintainAt
		}
		produce := func(partition int32) {
			if _, _, err := s.Produce(t.Context(), pinned(partition, 10)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(retry.OverdueAfter / 100)
		}
		// The warm-up's last pass may or may not have seen a request in flight. This one moves it forward.
		produce(0)
		at := planned()
		for i := range 50 {
			produce(int32(i % 2))
			if now := planned(); now != at {
				t.Fatalf("record %d: the next maintenance moved from %v to %v", i, at, now)
			}
		}

		expires := func() {
			t.Helper()
			b.net.Stall(fakeAddr, true)
			defer b.net.Stall(fakeAddr, false)
			added := time.Now()
			_, _, err := s.Produce(t.Context(), pinned(0, 10))
			if took := time.Since(added); err == nil || took != timeout {
				t.Errorf("%v after %v, want an error after %v", err, took, timeout)
			}
		}
		expires()
		time.Sleep(3 * timeout)
		if at := planned(); at != 0 {
			t.Errorf("with nothing to do the next maintenance is planned for %v", at)
		}
		expires()
	})
}
