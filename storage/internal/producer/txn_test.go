package producer

import (
	"bytes"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

// interleaved returns a log in which producer 7 aborts offsets 0 to 2, producer 8
// commits 1 to 3, and producer 9 leaves 4 open.
func interleaved(t *testing.T) []wire.Batch {
	write := func(id wire.ProducerID) wire.Batch {
		return build(t, wire.BuilderOptions{Producer: id, Transactional: true}, 1, 0)
	}
	end := func(id wire.ProducerID, commit bool) wire.Batch {
		return wire.Marker{Producer: id, Number: 1, Commit: commit}.Batch(orders3, 1)
	}
	return []wire.Batch{write(7), write(8), end(7, false), end(8, true), write(9)}
}

func TestStableWaitsForReplicatedMarkers(t *testing.T) {
	p := replay(interleaved(t))
	for hw, want := range []wire.Offset{0, 0, 0, 1, 4, 4} {
		if got := p.Stable(0, wire.Offset(hw)); got != want {
			t.Errorf("high watermark %d: stable %d, want %d", hw, got, want)
		}
	}
}

func TestTxnViewIsImmutable(t *testing.T) {
	p := replay(interleaved(t))
	old := p.Txns()
	if !p.ForgetAborted(3) || len(p.Txns().Aborted(nil, 0, 4)) != 0 {
		t.Error("the aborted transaction is still reported")
	}
	if len(old.Aborted(nil, 0, 4)) != 1 {
		t.Error("an earlier view changed")
	}
}

type chunkMap map[wire.Offset][]byte

func (m chunkMap) ReadChunk(first wire.Offset) ([]byte, error) { return m[first], nil }

func (m chunkMap) WriteChunk(first wire.Offset, body []byte) error {
	m[first] = body
	return nil
}

func TestSnapshotRestoresTransactions(t *testing.T) {
	log := interleaved(t)
	p, saved := replay(log), chunkMap{}
	if _, err := p.AbortedIndex().Save(saved, orders3); err != nil {
		t.Fatal(err)
	}
	snapshot := p.Encode(orders3, 5)
	for _, store := range []chunkMap{saved, nil} {
		restored, _, _, err := Decode(snapshot, testLimits)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := restored.LoadAborted(store, orders3, 0); (err != nil) != (store == nil) {
			t.Fatalf("%d chunks: %v", len(store), err)
		}
		if store == nil {
			scan := NewAbortedScan(5)
			for _, b := range log {
				scan.Add(b)
			}
			restored.SetAborted(scan)
		}
		got, want := restored.Txns().Aborted(nil, 0, 4), []wire.AbortedTxn{{Producer: 7, First: 0, Last: 2}}
		if !slices.Equal(got, want) || !bytes.Equal(restored.Encode(orders3, 5), snapshot) {
			t.Errorf("%d chunks: the state differs; aborted %v", len(store), got)
		}
	}
}
