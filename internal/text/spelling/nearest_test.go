package spelling

import "testing"

func TestNearest(t *testing.T) {
	f := func(s, want string) {
		t.Helper()
		if got := Nearest(s, []string{"data-dir", "listen", "flush.bytes"}); got != want {
			t.Fatalf("Nearest(%q) = %q, want %q", s, got, want)
		}
	}

	f("datadir", "data-dir")
	f("lisen", "listen")
	f("flush_bytes", "flush.bytes")
	f("zebra", "")
	if got := Nearest("x", []string{"p", "at"}); got != "" {
		t.Fatalf("a single letter is corrected to %q", got)
	}
}
