package kafka

import (
	"github.com/teralog/teralog/wire/rpc"
)

// maxRoundBytes bounds the requests of a round. The partitions of a larger request go to
// their followers one by one, so that replication overlaps the remaining appends.
const maxRoundBytes = 1 << 20

// A round is the produce requests that arrived together. They share one append for each
// partition, one response to each follower, and one write of the responses that are ready.
//
// They reach the data plane only when the round ends. From then on the connection owns the event
// loops of their partitions and may wait for nothing, while checking a request may wait for a decoder.
type round struct {
	requests    []*produce
	charged     int64 // to memory, for the requests that wait for a later one
	peerChecked bool  // the client was still connected after these requests had arrived
	partitions  []rpc.Later
}

func (r *round) postpone(partition rpc.Later) { r.partitions = append(r.partitions, partition) }

// enqueue adds p to the round, and reports whether the next request can join it without waiting.
func (h *produceHandler) enqueue(p *produce) (open bool) {
	r := &h.round
	hasSpace := h.pipeline.add(p)
	r.requests = append(r.requests, p)
	if !hasSpace || !h.quota.until.IsZero() || !h.in.produceIsBuffered() {
		return false
	}
	if h.confirmed { // the client may have left while p waited for the controller
		return false
	}
	if r.charged+p.bytes > maxRoundBytes || !h.memory.TryTake(p.bytes) {
		return false
	}
	r.charged += p.bytes
	return true
}

// endRound appends the batches of the round, if there are any.
func (h *produceHandler) endRound() {
	r := &h.round
	r.peerChecked = false
	if len(r.requests) == 0 {
		return
	}
	if r.charged > 0 {
		h.memory.Give(r.charged) // the data plane charges the batches itself
		r.charged = 0
	}
	defer h.runPartitions() // even after a panic, or they would never run again
	for _, p := range r.requests {
		if p.bytes <= maxRoundBytes {
			p.Defer = h.postpone
		}
		if len(p.Batches) == 0 {
			p.Done(nil)
		} else {
			h.data.Produce(&p.Produce)
		}
	}
}

func (h *produceHandler) runPartitions() {
	requests, partitions := h.round.requests, h.round.partitions
	h.round = round{requests: requests[:0], partitions: partitions[:0]}
	for _, partition := range partitions {
		partition.Enter(false)
	}
	h.pipeline.release(requests)
	for _, partition := range partitions {
		partition.Leave()
	}
	clear(requests)
	clear(partitions)
}
