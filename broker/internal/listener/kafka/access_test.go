package kafka

import "testing"

func TestEveryAPIHasAnAccessRule(t *testing.T) {
	for key := range newRoutes() {
		if rules[key] == nil {
			t.Errorf("API %d has no access rule", key)
		}
	}
}
