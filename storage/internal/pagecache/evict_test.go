package pagecache

import "testing"

func TestEvictMark(t *testing.T) {
	var m EvictMark
	f := func(size, keep int64, want Span, wantDone bool) {
		t.Helper()
		if got, done := m.Advance(size, keep); got != want || done != wantDone {
			t.Fatalf("got %v, %v; want %v, %v", got, done, want, wantDone)
		}
	}

	f(3<<20, 4<<20, Span{}, false)
	f(9<<20, 4<<20, Span{0, 4 << 20}, false) // whole folios only
	f(9<<20, 4<<20, Span{}, false)           // never twice
	f(9<<20, 0, Span{4 << 20, 9 << 20}, false)
	f(9<<20, -1, Span{}, true)
}
