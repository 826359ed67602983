package group

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestNoCommitEscapesTheLossCheck(t *testing.T) {
	offline := &coord.Partition{Leader: wire.NoNode, LeaderEpoch: 6, LossEpoch: 5}
	online := &coord.Partition{Leader: 1, LeaderEpoch: 7, LossEpoch: 5}
	f := func(name string, old, next offset, want bool) {
		t.Helper()
		equal(t, name, next.replacing(old, offline).suspectIn(online), want)
	}
	f("suspect after an unchecked offset", offset{asOf: 4}, offset{asOf: 6, epoch: wire.NoEpoch}, true)
	f("suspect after a checked offset", offset{asOf: 5}, offset{asOf: 6, epoch: wire.NoEpoch}, false)
	f("suspect with records from after the loss", offset{asOf: 4}, offset{asOf: 6, epoch: 5}, false)

	equal(t, "a foreign epoch is replaced", offset{asOf: 1000}.undatedIn(online), true)
	equal(t, "the current epoch is replaced", offset{asOf: 7}.undatedIn(online), false)
}
