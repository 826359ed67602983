package backlog

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestTombstonesWaitForASilentCoordinator(t *testing.T) {
	st := status{named: []wire.Offset{7}, groups: []groupStatus{{named: true}, {named: true}, {err: errNoResponse}}}
	if got := st.needed(0); got != 7 {
		t.Fatalf("with the responses of the named groups: got %d, want 7", got)
	}
	st.groups[1].err = errNoResponse
	if got := st.needed(0); got != 0 {
		t.Fatalf("with one missing: got %d, want 0", got)
	}
}
