package orders

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
)

func TestLedger(t *testing.T) {
	// Each of written and handled lists the steps of one order. The step t is its time-out, and x a record of another run.
	f := func(written, handled, want string) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			l := newLedger(0, time.Second, 10)
			for range written {
				l.open(t.Context())
			}
			time.Sleep(2 * time.Millisecond)
			var batch []client.Delivery
			for _, step := range []byte(handled) {
				d := client.Delivery{Key: l.key(7), Value: event{order: 7, step: step - '0'}.encode(eventHeader)}
				switch step {
				case 't':
					d.Value = []byte("timeout")
				case 'x':
					d.Key = []byte("other-7")
				}
				batch = append(batch, d)
			}
			done := make(chan struct{})
			close(done)
			err := l.handled(batch)
			if err == nil {
				err = l.drain(t.Context(), done)
			}
			r := l.result()
			if got := fmt.Sprintf("%d events, %d repeats, %.0f ms: %v", r.Events, r.Repeats, r.Max, err); !strings.Contains(got, want) {
				t.Errorf("%s: got %q, want %q", handled, got, want)
			}
		})
	}

	f("0123", "0123", "4 events, 0 repeats, 2 ms: <nil>")
	f("0123", "x011233", "4 events, 2 repeats, 2 ms: <nil>")
	f("0123", "02", "came before event 1")
	f("0123", "012", "1 events were never handled")
	f("01", "01t", "has fired")
}
