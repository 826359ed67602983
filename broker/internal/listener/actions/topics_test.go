package actions

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/topicchange"
)

// The commands cannot import coord, so they have a copy of some defaults.
func TestAdviceKnowsTheBuiltInDefaults(t *testing.T) {
	known := 0
	for _, s := range coord.TopicSettings() {
		value := topicchange.BuiltIn(s.Key)
		if value == "" {
			continue
		}
		known++
		if value != s.Default {
			t.Errorf("the default of %s is %s, but the advice assumes %s", s.Key, s.Default, value)
		}
	}
	if known != 9 {
		t.Errorf("the advice knows %d of the brokers' settings, want 9", known)
	}
}
