package storage

import (
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/wire"
)

// A ProducerReplay follows the producers of committed batches outside their log, so that
// tiered storage can restart a log after them. It belongs to one goroutine.
type ProducerReplay struct {
	id    wire.PartitionID
	state *producer.State
}

// ReplayProducers continues from an earlier Snapshot. It starts without producers if that
// is empty, invalid or of another partition.
func ReplayProducers(id wire.PartitionID, snapshot []byte, o Options) *ProducerReplay {
	limits := o.filled().producerLimits()
	state, owner, _, err := producer.Decode(snapshot, limits)
	if err != nil || owner != id {
		state = producer.New(limits)
	}
	return &ProducerReplay{id, state}
}

// Add takes the next batch.
func (r *ProducerReplay) Add(b wire.Batch) { r.state.Replay(b) }

// Snapshot returns the state for Dir.RestartLog at the end of the batches, or nil if it is
// empty. It has the sequences, epochs and marker numbers, but no open transaction.
func (r *ProducerReplay) Snapshot(end wire.Offset) []byte {
	r.state.Stable(0, end) // all markers are replicated
	state := r.state.Before(end)
	if state.InheritMarkers(r.state); state.Empty() {
		return nil
	}
	return state.Encode(r.id, end)
}
