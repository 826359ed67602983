package kafka

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/ops"
)

func TestEveryAPIHasAnAccessRule(t *testing.T) {
	for key := range newRoutes() {
		if ops.ForKafka(key) == nil {
			t.Errorf("API %d has no access rule", key)
		}
	}
}
