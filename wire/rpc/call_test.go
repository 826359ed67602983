package rpc

import (
	"testing"
)

// TestReplySize expects buffers as large as responses have been of late.
func TestReplySize(t *testing.T) {
	var s replySize
	f := func(saw, want int) {
		t.Helper()
		s.saw(saw)
		if n := s.next(); n != want {
			t.Errorf("next buffer of %d bytes, want %d", n, want)
		}
	}

	f(100, replyBuf)
	f(80_000, 80_000)
	f(100, 70_000)
	f(100, 61_250)
	f(5<<20, maxReplyBuf)
	for range 100 {
		s.saw(100)
	}
	f(100, replyBuf)
}
