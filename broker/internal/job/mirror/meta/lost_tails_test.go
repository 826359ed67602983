package meta

import (
	"slices"
	"testing"
)

func TestLostTailIsFrozen(t *testing.T) {
	const frozen = "\x0e\x12\x02\x06\x04\x02"
	tail := LostTail{Version: 7, Time: 9, Ranges: []LostRange{{1, 3, 5, 4}}}
	if got := tail.Op(99).Value; string(got) != frozen {
		t.Errorf("encoded as %q", got)
	}
	if got := readLostTail([]byte(frozen)); got.Version != 7 || got.Time != 9 || !slices.Equal(got.Ranges, tail.Ranges) {
		t.Errorf("decoded as %#v", got)
	}
}
