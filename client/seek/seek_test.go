package seek

import (
	"testing"
	"time"
)

// The command and the HTTP API were released with different grammars. Both stay valid.
func TestParseTarget(t *testing.T) {
	now := time.UnixMilli(1e12)
	for text, want := range map[string]Place{
		"1700000000": {AtOffset, 17e8}, "@1700000000": {AtTime, 17e11}, "-1s": {AtTime, 1e12 - 1000},
		" End ": {AtEnd, 0}, "NOW": {AtTime, 1e12}, "2001-01-10t10:00z": {AtTime, 979120800000},
		"earliest": {AtStart, 0}, "-10": {AtEnd, 10}, "+10": {AtStart, 10}, "42:": {AtOffset, 42},
	} {
		if got, err := ParseTarget(text, now); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "1.5", "1,000", "soon", "1:2"} {
		if got, err := ParseTarget(text, now); err == nil {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}
