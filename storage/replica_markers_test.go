package storage

import (
	"testing"

	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A replica that starts after a transaction still recognizes its marker, unless
// that marker could yet be truncated.
func TestNewReplicaInheritsMarkers(t *testing.T) {
	f := func(highWatermark wire.Offset, b wire.Batch, want string) {
		t.Helper()
		leader, replica := newTestLog(t, vfs.NewMemFS(1), Options{}), newTestLog(t, vfs.NewMemFS(2), Options{})
		lead(t, leader, 1, txnBatch(t, 7, 0, 0), Rules{Txn: 1})
		lead(t, leader, 1, wire.Marker{Producer: 7, Epoch: 1, Number: 1}.Batch(orders3, 1), Rules{})
		if snapshot := leader.ProducersBefore(leader.Stable(highWatermark)); snapshot != nil {
			state, _, _, err := producer.Decode(snapshot, replica.o.producerLimits())
			if err != nil {
				t.Fatal(err)
			}
			replica.producers.Replace(state)
		}
		if got := lead(t, replica, 1, b, Rules{Txn: 1}); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	marker := wire.Marker{Producer: 7, Epoch: 1, Number: 1}.Batch(orders3, 1)
	f(2, marker, "duplicate")
	f(2, txnBatch(t, 7, 0, 0), "FENCED_PRODUCER")
	f(1, marker, "OK")
}
