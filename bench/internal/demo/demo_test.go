package demo

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A passing demo does not show that its checks can fail. These tests do.

func TestOneMismatchFailsTheDemo(t *testing.T) {
	for _, format := range []string{"table", "json"} {
		d := &demo{progress: io.Discard}
		d.add(step{Name: "flights"}, "9 records", "9 records")
		if err := d.report(io.Discard, format); err != nil {
			t.Fatal(err)
		}
		d.add(step{Name: "orders"}, "7 records", "6 records")
		var out strings.Builder
		if err := d.report(&out, format); err == nil || !strings.Contains(out.String(), "6 records") {
			t.Errorf("%s: %v after\n%s", format, err, &out)
		}
	}
}

func TestServiceAllowsRepeatsButNoGaps(t *testing.T) {
	f := func(stages []int, events int64, outOfOrder int) {
		t.Helper()
		s := &service{reached: map[string]int{}}
		for _, stage := range stages {
			r := orderEvent(1, stage)
			s.apply(&client.Message{Record: wire.Record{Key: r.Key, Headers: r.Headers}})
		}
		if s.events.Load() != events || s.outOfOrder != outOfOrder {
			t.Errorf("%v: %d events, %d out of order", stages, s.events.Load(), s.outOfOrder)
		}
	}

	f([]int{0, 1, 2}, 3, 0)
	f([]int{0, 1, 0, 1, 2}, 3, 0)
	f([]int{0, 2, 1}, 2, 1)
}

func TestParseFlight(t *testing.T) {
	f, err := parseFlight("02031405,-7,300,SFO,LAX")
	if err != nil || f.origin != "SFO" || f.delay != -7 || !f.time.Equal(time.Date(2001, 2, 3, 14, 5, 0, 0, time.UTC)) {
		t.Errorf("%+v, %v", f, err)
	}
	for _, line := range []string{"", "02031405,-7,300,SFO", "02301405,0,300,SFO,LAX", "02031405,late,300,SFO,LAX"} {
		if _, err := parseFlight(line); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}
