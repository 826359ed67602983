package bench

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/scored"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/teralogtest"
)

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
			if err := scored.CheckCounters(t.Context(), c, "t", []int{3}); (err == nil) != tc.ok {
				t.Errorf("got %v, want success: %v", err, tc.ok)
			}
		})
	}
}
