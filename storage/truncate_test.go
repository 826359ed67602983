package storage

import (
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Replicas compact on their own, so the offset at which they part can lie inside a batch.
func TestCutInsideABatchVouchesForNothingBeyondTheEnd(t *testing.T) {
	for to := range wire.Offset(9) {
		l := newTestLog(t, vfs.NewMemFS(1), Options{})
		for range 3 {
			mustAppend(t, l, 1, maker{times: []int64{1, 2, 3}}.batch(t))
		}
		if _, err := l.Flush(); err != nil {
			t.Fatal(err)
		}
		if err := l.Truncate(to); err != nil {
			t.Fatal(err)
		}
		if want := to / 3 * 3; l.View().End() != want || l.Flushed() != want {
			t.Errorf("cut at %d: the log ends at %d and is flushed to %d, want %d", to, l.View().End(), l.Flushed(), want)
		}
	}
}
