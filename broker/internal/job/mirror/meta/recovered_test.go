package meta

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestActivationLastsUntilTheTombstonesAreApplied(t *testing.T) {
	for tombstones, want := range []bool{false, true} {
		on := Recovered{Activating: true, Own: 2}
		on.Delays = 5
		on.Count(6, tombstones > 0)
		if on.Activating != want || (on.Own == Counted) != want || on.Delays != 4 || on.Lost != 1 {
			t.Errorf("with %d tombstones: %+v", tombstones, on)
		}
	}
}

func TestRecoveredKeepsHowFarItWasAhead(t *testing.T) {
	for _, ahead := range []int64{0, 40_000} {
		on := Recovered{Ahead: ahead, MirrorCutTopic: wire.MirrorCutTopic{CopyEnds: []wire.Offset{9}, StableEnds: []wire.Offset{7}}}
		got := readRecovered(coord.Item{Value: on.Op(wire.UUID{}, new(coord.Topic)).Value}, new(coord.Topic))
		if got.Ahead != ahead || !slices.Equal(got.StableEnds, on.StableEnds) {
			t.Errorf("got %+v, want %+v", got, on)
		}
	}
}
