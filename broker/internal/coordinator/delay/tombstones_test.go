package delay

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestTombstoneScanContinuesAndIsBounded(t *testing.T) {
	r, next := newRig(t), 0
	var scan TombstoneScan
	read := func() (Untaken, error) {
		return scan.Read(Backlog{From: 1, MaxBatchBytes: 1 << 20}, func() (data []byte, _ error) {
			if next < len(r.topic.batches) {
				data, next = r.topic.batches[next], next+1
			}
			return data, nil
		})
	}
	for _, want := range []int{1, 3} { // the first has been taken
		r.produce(tombstone("a"), timeout("b", "v", 0), tombstone("b"))
		if u, err := read(); err != nil || len(u.Cancelled[0]) != want {
			t.Fatalf("got %v, %v; want %d tombstones", u, err, want)
		}
	}
	for range 8 {
		r.produce(wire.Record{Key: make([]byte, maxBacklogBytes/8)})
	}
	if _, err := read(); err != ErrTombstones {
		t.Errorf("got %v, want %v", err, ErrTombstones)
	}
}
