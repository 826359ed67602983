package main

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/client"
)

// A crash after the save loses what the handler has emitted, and the queue delivers the event again.
func TestCrashBetweenSaveAndWrite(t *testing.T) {
	db := database(t.TempDir())
	f := func(event, want string) {
		t.Helper()
		d := client.Delivery{Key: []byte("order-1"), Value: []byte(event)}
		for _, run := range []string{"before the crash", "after the crash"} {
			emitted, err := client.Handler(service{db}.handle).Call(t.Context(), d)
			got := ""
			for _, r := range emitted {
				got += fmt.Sprintf("%s %s=%s %s", r.Topic, r.Key, r.Value, r.Headers)
			}
			if err != nil || got != want {
				t.Errorf("%s, %s: emitted %q with the error %v, want %q", event, run, got, err, want)
			}
		}
	}

	f("created 30m", "orders-later order-1=timeout [{delay 30m}]")
	f("created 5s", "") // only the first one counts
	f("paid", "orders-later order-1= []")
	f("created 30m", "") // a late duplicate must not start the time-out again
}
