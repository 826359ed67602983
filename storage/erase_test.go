package storage

import (
	"fmt"
	"slices"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestOlderValues(t *testing.T) {
	l := newTestLog(t, vfs.NewMemFS(1), Options{})
	write := func(epoch int16, record string) {
		mustAppend(t, l, 1, keyedBatch(t, wire.BuilderOptions{Producer: 7, ProducerEpoch: epoch, Transactional: true}, record))
	}
	end := func(epoch int16, commit bool) {
		mustAppend(t, l, 1, wire.Marker{Producer: 7, Epoch: epoch + 1, Commit: commit, Number: int64(epoch) + 1}.Batch(orders3, 1))
	}
	appendKeyed(t, l, "a=0", "b=1", "=2", "a=3")
	mustAppend(t, l, 1, malformed(t))
	noError(t, l.Roll())
	appendKeyed(t, l, "a=5", "=6", "a=7")
	write(0, "b=8")
	end(0, false)
	write(1, "b=10")
	end(1, true)
	write(2, "b=12")
	appendKeyed(t, l, "a=13")

	v, positions := l.View(), map[wire.Offset]wire.ErasedRecord{}
	var d wire.Decoder
	defer d.Release()
	for b := range wire.Batches(mustContents(t, v)) {
		_ = b.Records(&d, func(r *wire.Record) error { // one is malformed
			positions[r.Offset] = b.Position(r)
			return nil
		})
	}
	f := func(want string, erased ...wire.ErasedRecord) {
		t.Helper()
		older, err := v.OlderValues(erased, l.Stable(v.End()), 4, func(int) {})
		noError(t, err)
		var offsets []wire.Offset
		for _, r := range older {
			offsets = append(offsets, r.Offset)
		}
		if fmt.Sprint(offsets) != want || slices.ContainsFunc(older, func(r wire.ErasedRecord) bool { return r != positions[r.Offset] }) {
			t.Errorf("the older values of %v are %v, want those at %s", erased, older, want)
		}
	}
	f("[]", positions[0])
	f("[0 3]", positions[5]) // the later value stays
	f("[]", positions[6])    // no key
	f("[]", positions[8])    // aborted
	f("[1 8]", positions[10])
	f("[]", positions[12]) // open
	f("[0 3 5 7]", positions[3], positions[12], positions[13])
	f("[0 1 3 5]", positions[10], positions[13])                                  // up to the limit
	f("[]", wire.ErasedRecord{Offset: 5, Time: 1}, wire.ErasedRecord{Offset: 99}) // those of another history
}
