package scored

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/teralogtest"
)

func TestScoresSayWhetherTheTargetIsMet(t *testing.T) {
	f := func(s Score, want string) {
		t.Helper()
		var out strings.Builder
		if err := writeScores(&out, "text", t.TempDir(), []Score{s}); err != nil {
			t.Fatal(err)
		}
		row := strings.Fields(strings.Split(out.String(), "\n")[1])
		if got := row[len(row)-1]; got != want {
			t.Errorf("%+v: got %s, want %s", s, got, want)
		}
	}

	f(AtMost("stall", 1, 1, "s", ""), "met")
	f(AtMost("stall", 2, 1, "s", ""), "missed")
	f(AtLeast("rate", 2, 1, "MB/s", ""), "met")
	f(AtLeast("rate", 1, 2, "MB/s", ""), "missed")
}

// A failover counts only if the three acknowledged records are there, once and in order.
func TestCheckCounters(t *testing.T) {
	for _, tc := range []struct {
		name, stored string
		ok           bool
	}{
		{"whole", "0 1 2", true},
		{"lost tail", "0 1", false},
		{"duplicate", "0 1 1 2", false},
		{"reordered", "0 2 1", false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := teralogtest.Start(t, teralogtest.Brokers(1), teralogtest.Topic("t", 1)).Client()
			p, err := c.NewProducer(client.ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			for value := range strings.FieldsSeq(tc.stored) {
				if _, err := p.Produce(t.Context(), client.Record{Topic: "t", Value: []byte(value)}); err != nil {
					t.Fatal(err)
				}
			}
			if err := CheckCounters(t.Context(), c, "t", []int{3}); (err == nil) != tc.ok {
				t.Errorf("got %v, want success: %v", err, tc.ok)
			}
		})
	}
}
