package group

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestSnapshotIsKeptUntilAChange(t *testing.T) {
	r := newRig(t, 2)
	take := func(want string) (offsets []wire.GroupOffset) {
		t.Helper()
		r.do(func(done func(error)) {
			r.c.Snapshot(0, func(string) bool { return true }, func(_ string, all []wire.GroupOffset) { offsets = all }, done)
		}).ok()
		var got []wire.Offset
		for _, o := range offsets {
			got = append(got, o.Offset)
		}
		equal(t, "offsets", fmt.Sprint(got), want)
		return offsets
	}
	r.commit(nobody, at(1, 5)).ok()
	first := take("[5]")
	equal(t, "an unchanged snapshot is shared", &take("[5]")[0], &first[0])
	r.stage(nobody, 1, 1, 7).ok()
	take("[5]")
	r.endTxn(1, 1, true)
	take("[7 5]")
	r.commit(nobody, at(1, 6)).ok()
	take("[7 6]")
	call(r, func(done func([]wire.Code, error)) {
		r.c.DeleteOffsets("g", []wire.PartitionID{{Topic: ordersID}}, done)
	}).ok()
	take("[6]")
	equal(t, "the offset in the first snapshot", first[0].Offset, 5)
}
