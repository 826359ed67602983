package backup

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/wire"
)

// A log that has lost a marker takes the producer's next epoch for an abort.
func TestScanMergesNoTransactionsOfTwoEpochs(t *testing.T) {
	s := newScan(&repo.Partition{Position: repo.Position{Stable: 3, End: 3}, Topic: new(repo.Topic)})
	var batches []wire.Batch
	for epoch := range int16(2) {
		builder := wire.NewBuilder(wire.BuilderOptions{Producer: 7, ProducerEpoch: epoch, Transactional: true, MaxBytes: 256})
		builder.Add(0, nil, nil, nil)
		buf, err := builder.Build()
		if err != nil {
			t.Fatal(err)
		}
		defer buf.Release()
		b := wire.Batch(buf.B)
		b.Stamp(wire.Offset(epoch), 0, 0, false)
		s.addBatch(b)
		batches = append(batches, b)
	}
	s.addHole(&repo.Hole{From: 2, To: 3, NoAborts: true}, "")
	s.endProducers()
	for offset, want := range []int{0, 1} {
		data, err := s.appendDecided(nil, batches[offset])
		if got := wire.Batch(data).Count(); got != want || err != nil {
			t.Errorf("offset %d: got %d records and %v, want %d", offset, got, err, want)
		}
	}
}
