package seek

import (
	"testing"
	"time"
)

func TestParseWindow(t *testing.T) {
	const ms = 1_000_000_000_000 // 2001-09-09T01:46:40Z
	now := time.UnixMilli(ms)
	f := func(s string, from, to Place) {
		t.Helper()
		w, err := ParseWindow(s, now)
		if err != nil || w != (Window{from, to}) {
			t.Fatalf("ParseWindow(%q) = %v, %v, want %v %v", s, w, err, from, to)
		}
	}
	open := Place{Kind: Never}

	f("start", Place{Kind: AtStart}, open)
	f("end", Place{Kind: AtEnd}, open)
	f("+3", Place{AtStart, 3}, open)
	f("-3", Place{AtEnd, 3}, open)
	f("42", Place{AtOffset, 42}, open)
	f("42:", Place{AtOffset, 42}, open)
	f(":42", Place{Kind: AtStart}, Place{AtOffset, 42})
	f("7:42", Place{AtOffset, 7}, Place{AtOffset, 42})
	f(":end", Place{Kind: AtStart}, Place{Kind: AtEnd})
	f("start:end", Place{Kind: AtStart}, Place{Kind: AtEnd})
	f("-15m", Place{AtTime, ms - 15*60_000}, open)
	f("@-15m", Place{AtTime, ms - 15*60_000}, open)
	f("@978307260", Place{AtTime, 978307260000}, open)
	f("@978307260000:", Place{AtTime, 978307260000}, open)
	f("@:978307260000", Place{Kind: AtStart}, Place{AtTime, 978307260000})
	f("@978307260000:978307260001", Place{AtTime, 978307260000}, Place{AtTime, 978307260001})
	f("@2001-01-10", Place{AtTime, 979084800000}, open)
	f("@2001-01-10:2001-01-11", Place{AtTime, 979084800000}, Place{AtTime, 979171200000})
	f("@2001-01-10T10:00Z", Place{AtTime, 979120800000}, open)
	f("@2001-01-10T10:00:00Z:2001-01-10T10:15:00Z", Place{AtTime, 979120800000}, Place{AtTime, 979121700000})
	f("@2001-01-10T10:00Z:@2001-01-10T10:15Z", Place{AtTime, 979120800000}, Place{AtTime, 979121700000})
	f("@2001-01-10T10:00Z:+15m", Place{AtTime, 979120800000}, Place{AtTime, 979121700000})
	f("@-1h:end", Place{AtTime, ms - 3600_000}, Place{Kind: AtEnd})
	f("@-2h:-1h", Place{AtTime, ms - 7200_000}, Place{AtTime, ms - 3600_000})

	bad := func(s string) {
		t.Helper()
		if w, err := ParseWindow(s, now); err == nil {
			t.Fatalf("ParseWindow(%q) = %v, want an error", s, w)
		}
	}
	bad("")
	bad("begin")
	bad("--3")
	bad("+-3")
	bad("1:2:3")
	bad("9:3")
	bad("@")
	bad("@noon")
	bad("@2001-01-11:2001-01-10")
	bad("99999999999999999999")
}
