package timeline

import (
	"strings"
	"testing"
	"time"
)

func TestPage(t *testing.T) {
	var l Timeline
	l.Add("Heap", "node 1", 0, 0)
	l.Begin("restart", time.Minute)
	l.Add("Heap", "node 1", 2*time.Minute, 50)
	for n := range 1000 {
		l.Observe("Latency", time.Duration(999-n)*time.Millisecond)
	}
	if got := l.CloseWindow(time.Minute)["Latency"]; got != 990*time.Millisecond {
		t.Errorf("P99 is %v", got)
	}
	if got := l.CloseWindow(2 * time.Minute); len(got) > 0 {
		t.Errorf("an empty window has %v", got)
	}
	page := string(l.Page("Run", "1 < 2"))
	for _, want := range []string{"1 &lt; 2", `points="60.0,224.0 970.0,34.0 "`, `<rect x="515.0" y="34" width="455.0"`, ">restart<", ">1000<"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s:\n%s", want, page)
		}
	}
	if strings.Contains(page, "%!") || strings.Contains(page, "NaN") {
		t.Errorf("a value is malformed:\n%s", page)
	}
}
