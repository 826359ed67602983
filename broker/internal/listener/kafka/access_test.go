package kafka

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/ops"
)

func TestEveryAPIHasAnAccessRule(t *testing.T) {
	for key := range newRoutes() {
		if _, ok := ops.ForKafka(key); !ok {
			t.Errorf("API %d has no access rule", key)
		}
	}
}
